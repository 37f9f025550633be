"""Records as Debezium's outbox event router writes them."""

import json
from base64 import b64decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from bridge.core.model.rows import JournalRow
from bridge.envelope.formats.base import Payload, UnencodableError
from bridge.envelope.formats.debezium_columns import ColumnType
from bridge.envelope.formats.debezium_converters import (
    ConnectSchema,
    ConnectValue,
    Converter,
    convert,
    java_string,
)
from bridge.envelope.formats.debezium_expansion import JsonExpander
from bridge.envelope.headers import Header
from bridge.envelope.outbound import OutboundRecord

__all__ = ["PAYLOAD_FIELD", "DebeziumFormat", "PlacedColumn", "decode_debezium"]

PAYLOAD_FIELD: Final = "payload"
"""The payload's field in the router's envelope, and the value's in JsonConverter's."""

_WRAPPING_HEADER: Final = "bridge_wrapping"
"""Lists the layers around the payload, outermost first, so that decoding needs no settings."""

_BLANK: Final = bytes(range(0x21))  # what Java's String.trim removes


class PlacedColumn(NamedTuple):
    """A column that is published as a header or as a field of the envelope, under `name`."""

    column: str
    name: str
    type: ColumnType


@dataclass(kw_only=True)
class DebeziumFormat:
    """Implements `RecordFormat`. Placed columns are taken from the row's metadata.

    Attributes:
        expander: None leaves a JSON payload a string.
        tombstones: a NULL or blank payload gives a null value.
        schema_name: the start of the name of the envelope's schema.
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

    name = "debezium"
    publishes_null = True

    def __post_init__(self) -> None:
        self._binary = self.payload_type.name == "bytea"
        self._writes_json = self.value_converter in ("json", "json-schemas")
        self._unchanged = not (self._writes_json or self.expander or self.envelope)
        self._replaced = {placed.column for placed in (*self.headers, *self.envelope)}
        self._replaced |= {placed.name for placed in self.headers}
        layers = {
            "json": True,
            "schema": self.value_converter == "json-schemas",
            "envelope": bool(self.envelope),
            "base64": self._binary,
        }
        wrapping = ",".join(layer for layer, present in layers.items() if present)
        self._wrapping = [(_WRAPPING_HEADER, wrapping)] if self._writes_json else []

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        columns = dict(row.metadata)
        headers = [header for header in record.headers if header[0] not in self._replaced]
        headers += [_header(placed, columns) for placed in self.headers]
        headers += self._wrapping
        key = record.key if self.key_converter == "string" else self.json_key(row.persistence_id)
        return record._replace(key=key, value=self._value(row, columns), headers=headers)

    def json_key(self, persistence_id: str) -> bytes:
        """Return the key that JsonConverter writes. Raises UnencodableError."""
        typed = _typed(self.key_type, persistence_id, "its key", "key_type")
        return convert(self.key_converter, self.key_type.schema, typed) or b""

    def _value(self, row: JournalRow, columns: Mapping[str, str]) -> bytes | None:
        stored = row.payload
        if self.tombstones and (stored is None or not (self._binary or stored.strip(_BLANK))):
            return None
        if self._unchanged:
            return stored
        schema, value = self._payload(stored)
        if self.envelope:
            fields = [(placed.name, placed.type.schema) for placed in self.envelope]
            name = ".".join(filter(None, (self.schema_name, *row.tags[:1], "Value")))
            schema = ConnectSchema("struct", False, name, None, ((PAYLOAD_FIELD, schema), *fields))
            placed_values = {placed.name: _column(placed, columns) for placed in self.envelope}
            value = {PAYLOAD_FIELD: value} | placed_values
        return convert(self.value_converter, schema, value)

    def _payload(self, stored: bytes | None) -> tuple[ConnectSchema, ConnectValue]:
        if stored is None or self._binary:
            return self.payload_type.schema, stored
        try:
            text = stored.decode()
        except UnicodeDecodeError:
            why = "its payload is not UTF-8; for bytes, set records.debezium.payload_type: bytea"
            raise UnencodableError(why) from None
        return (self.expander and self.expander.expand(text)) or (self.payload_type.schema, text)


def _header(placed: PlacedColumn, columns: Mapping[str, str]) -> Header:
    value = _column(placed, columns)
    if value is None:
        return placed.name, None
    text = java_string(value)
    return placed.name, text.encode() if "\0" in text else text  # see `encode_nul_values`


def _column(placed: PlacedColumn, columns: Mapping[str, str]) -> ConnectValue:
    return _typed(placed.type, columns.get(placed.column), placed.column, "column_types")


def _typed(column_type: ColumnType, text: str | None, what: str, setting: str) -> ConnectValue:
    try:
        return column_type.value(text)
    except (ValueError, OverflowError):
        why = f"{what} is not of type {column_type.name} (records.debezium.{setting})"
        raise UnencodableError(why) from None


def decode_debezium(value: bytes | None, headers: Mapping[str, str]) -> Payload:
    """Return the payload in a record of this format. Raises ValueError if it is malformed.

    A NULL payload and a tombstone are empty. An expanded payload is as the router changed it.
    """
    content_type = headers.get("content-type")
    if value is None or _WRAPPING_HEADER not in headers:
        return Payload(value or b"", content_type)
    layers = headers[_WRAPPING_HEADER].split(",")
    found = json.loads(value)
    for layer in ("schema", "envelope"):
        if layer in layers:
            if not isinstance(found, dict) or PAYLOAD_FIELD not in found:
                raise ValueError(f"its value has no field {PAYLOAD_FIELD}")
            found = found[PAYLOAD_FIELD]
    if isinstance(found, str):
        data = b64decode(found, validate=True) if "base64" in layers else found.encode()
    else:
        text = "" if found is None else json.dumps(found, ensure_ascii=False, separators=(",", ":"))
        data = text.encode(errors="backslashreplace")  # a lone surrogate stays a JSON escape
    return Payload(data, content_type)
