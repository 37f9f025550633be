"""Records as Debezium's outbox event router writes them."""

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from bridge.core.model.rows import JournalRow
from bridge.records.formats.avro.framing import CONTENT_TYPE, SCHEMA_HEADER, datum_of
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import (
    Payload,
    RecordFormat,
    UnencodableError,
    Written,
    last_raw_headers,
)
from bridge.records.formats.debezium_avro import AVRO_CONVERTERS, AvroConverter, PartSchemaId
from bridge.records.formats.debezium_columns import ColumnType
from bridge.records.formats.debezium_converters import (
    ConnectSchema,
    ConnectValue,
    Converter,
    convert,
    java_string,
)
from bridge.records.formats.debezium_expansion import JsonExpander
from bridge.records.formats.placed_headers import HeaderPlacement
from bridge.records.headers import WRAPPING_HEADER, Header
from bridge.records.outbound import OutboundRecord
from bridge.records.user_headers import header_name

__all__ = ["PAYLOAD_FIELD", "DebeziumFormat", "PlacedColumn", "decode_debezium"]

PAYLOAD_FIELD: Final = "payload"
"""The payload's field in the router's envelope, and the value's in JsonConverter's."""

_BLANK: Final = bytes(range(0x21))  # what Java's String.trim removes


class PlacedColumn(NamedTuple):
    """A column that is published as a header or as a field of the envelope, under `name`.

    Attributes:
        converter: writes the header.
    """

    column: str
    name: str
    type: ColumnType
    converter: Converter = "string"


@dataclass(kw_only=True)
class DebeziumFormat(RecordFormat):
    """Placed columns are taken from the row's metadata.

    Attributes:
        expander: None leaves a JSON payload a string.
        tombstones: a NULL or blank payload gives a null value.
        schema_name: the start of the name of the envelope's schema.
        schema_id: required for an Avro converter.
    """

    key_converter: Converter
    key_type: ColumnType
    value_converter: Converter
    payload_type: ColumnType
    expander: JsonExpander | None
    tombstones: bool
    headers: Sequence[PlacedColumn]
    envelope: Sequence[PlacedColumn]
    schema_name: str | None
    schema_id: PartSchemaId | None = None

    name = "debezium"
    publishes_null = True

    def __post_init__(self) -> None:
        self._binary = self.payload_type.name == "bytea"
        self._avro_key = self._avro(self.key_converter, "key")
        self._avro_value = avro = self._avro(self.value_converter, "value")
        writes_json = self.value_converter in ("json", "json-schemas")
        reprints = self.payload_type.name == "mysql-json"
        self._unchanged = not (writes_json or avro or self.expander or self.envelope or reprints)
        names = [placed.name for placed in self.headers]
        self._added: list[Header] = []
        if avro and "content-type" not in names:
            names.append("content-type")
            self._added.append(("content-type", CONTENT_TYPE))
        sources = [header_name(placed.column) for placed in (*self.headers, *self.envelope)]
        self._placement = HeaderPlacement(names, sources)
        is_bare = avro and not self.envelope and avro.has_bare_bytes(self.payload_type.schema)
        layers = {
            "json": writes_json,
            "avro-bytes" if is_bare else "avro": avro,
            "schema": self.value_converter == "json-schemas",
            "envelope": self.envelope,
            "base64": self._binary and writes_json,
        }
        if writes_json or avro:  # the layers around the payload, outermost first
            wrapping = ",".join(layer for layer, present in layers.items() if present)
            self._added.append((WRAPPING_HEADER, wrapping))
        self.varies_by_topic = avro is not None
        self.keeps_envelope = self.key_converter == "string" and self._placement.keeps_own

    def write(self, row: JournalRow, topic: str) -> Written:
        return self._with_value(row, topic, self._headers(row, last_raw_headers(row)))

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        key, headers = self._key_and_headers(row, record)
        value, headers = self._with_value(row, record.topic, headers)
        return record._replace(key=key, value=value, headers=headers)

    def tombstone(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        key, headers = self._key_and_headers(row, record)
        return record._replace(key=key, headers=headers)

    def _key_and_headers(self, row: JournalRow, raw: OutboundRecord) -> tuple[bytes, list[Header]]:
        headers = self._headers(row, raw.headers)
        is_id = self.key_converter == "string"
        return raw.key if is_id else self.key(raw.topic, row.persistence_id), headers

    def key(self, topic: str, persistence_id: str) -> bytes:
        """Return the key that the converter writes. Raises as `rewrite` does."""
        typed = _typed(self.key_type, persistence_id, "its key", "key_type")
        if self._avro_key:
            return self._avro_key.convert(topic, self.key_type.schema, typed)[0]
        return convert(self.key_converter, self.key_type.schema, typed) or b""

    def _headers(self, row: JournalRow, raw: Sequence[Header]) -> list[Header]:
        columns = _columns(row)
        headers = self._placement.others(raw)
        return [*headers, *[_header(placed, columns) for placed in self.headers], *self._added]

    def _with_value(self, row: JournalRow, topic: str, headers: list[Header]) -> Written:
        if self._is_tombstone(row.payload):
            return None, headers
        if self._unchanged:
            return row.payload, headers
        schema, typed = self._value(row, _columns(row))
        if self._avro_value is None:
            return convert(self.value_converter, schema, typed), headers
        if typed is None:
            return None, headers
        value, written = self._avro_value.convert(topic, schema, typed)
        return value, [*headers, (SCHEMA_HEADER, written.fingerprint)]

    def _avro(self, converter: Converter, part: Literal["key", "value"]) -> AvroConverter | None:
        if converter not in AVRO_CONVERTERS:
            return None
        if self.schema_id is None:
            raise TypeError(f"converter {converter} needs schema_id")
        return AvroConverter(converter, part, self.schema_id)

    def _is_tombstone(self, stored: bytes | None) -> bool:
        return self.tombstones and (stored is None or not (self._binary or stored.strip(_BLANK)))

    def _value(
        self, row: JournalRow, columns: Mapping[str, str]
    ) -> tuple[ConnectSchema, ConnectValue]:
        schema, value = self._payload(row.payload)
        if self.envelope:
            fields = [(placed.name, placed.type.schema) for placed in self.envelope]
            name = ".".join(filter(None, (self.schema_name, *row.tags[:1], "Value")))
            schema = ConnectSchema("struct", False, name, None, ((PAYLOAD_FIELD, schema), *fields))
            placed_values = {placed.name: _column(placed, columns) for placed in self.envelope}
            value = {PAYLOAD_FIELD: value} | placed_values
        return schema, value

    def _payload(self, stored: bytes | None) -> tuple[ConnectSchema, ConnectValue]:
        if stored is None or self._binary:
            return self.payload_type.schema, stored
        try:
            text = stored.decode()
        except UnicodeDecodeError:
            why = "its payload is not UTF-8; for bytes, set records.debezium.payload_type: bytea"
            raise UnencodableError(why) from None
        text = str(self.payload_type.value(text))
        return (self.expander and self.expander.expand(text)) or (self.payload_type.schema, text)


def _header(placed: PlacedColumn, columns: Mapping[str, str]) -> Header:
    value = _column(placed, columns)
    if placed.converter != "string":
        return placed.name, (convert(placed.converter, placed.type.schema, value) or b"").decode()
    if value is None:
        return placed.name, None
    text = b64encode(value).decode() if isinstance(value, bytes) else java_string(value)
    return placed.name, text.encode() if "\0" in text else text  # see `encode_nul_values`


def _columns(row: JournalRow) -> dict[str, str]:
    """Return the values that can be placed, by the names that `with_user_headers` gave them."""
    return dict(row.metadata) | ({"content-type": row.content_type} if row.content_type else {})


def _column(placed: PlacedColumn, columns: Mapping[str, str]) -> ConnectValue:
    text = columns.get(header_name(placed.column))
    return _typed(placed.type, text, placed.column, "column_types")


def _typed(column_type: ColumnType, text: str | None, what: str, setting: str) -> ConnectValue:
    try:
        return column_type.value(text)
    except ValueError, OverflowError:
        why = f"{what} is not of type {column_type.name} (records.debezium.{setting})"
        raise UnencodableError(why) from None


def decode_debezium(
    value: bytes | None, headers: Mapping[str, str], schemas: Mapping[str, AvroSchema] | None = None
) -> Payload:
    """Return the payload in a record of this format. Raises ValueError if it is malformed.

    A NULL payload and a tombstone are empty. An expanded payload is as the router changed it.

    Args:
        schemas: by fingerprint; an Avro value needs its own.
    """
    content_type = headers.get("content-type")
    if value is None or WRAPPING_HEADER not in headers:
        return Payload(value or b"", content_type)
    layers = headers[WRAPPING_HEADER].split(",")
    if "avro-bytes" in layers:
        return Payload(datum_of(value), content_type)
    if "avro" in layers:
        found = (schemas or {})[headers[SCHEMA_HEADER]].read(datum_of(value))
    else:
        found = json.loads(value)
    for layer in ("schema", "envelope"):
        if layer in layers:
            if not isinstance(found, dict) or PAYLOAD_FIELD not in found:
                raise ValueError(f"its value has no field {PAYLOAD_FIELD}")
            found = found[PAYLOAD_FIELD]
    if isinstance(found, bytes):
        data = found
    elif isinstance(found, str):
        data = b64decode(found, validate=True) if "base64" in layers else found.encode()
    else:
        text = "" if found is None else json.dumps(found, ensure_ascii=False, separators=(",", ":"))
        data = text.encode(errors="backslashreplace")  # a lone surrogate stays a JSON escape
    return Payload(data, content_type)
