"""The `records.debezium` section: the options of Debezium's outbox event router."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from bridge.config.section import Section, Violation, refuse
from bridge.config.values import Identifier, OneOrMany, problem
from bridge.layouts import Layout, reference
from bridge.records.formats.debezium import PAYLOAD_FIELD, PlacedColumn
from bridge.records.formats.debezium_avro import AVRO_CONVERTERS
from bridge.records.formats.debezium_columns import (
    COLUMN_TYPES,
    KEY_TYPES,
    NOT_NULL,
    PAYLOAD_TYPES,
    ColumnType,
)
from bridge.records.formats.debezium_converters import Converter
from bridge.records.headers import is_reserved

__all__ = ["Debezium"]


def _one_of(types: Sequence[str]) -> Callable[[str], str]:
    def validate(declared: str) -> str:
        if declared.removesuffix(NOT_NULL) not in types:
            raise problem(f"expected one of {', '.join(types)}, optionally followed by not null")
        return declared

    return validate


def _placement(item: str) -> str:
    parts = item.split(":")
    if len(parts) > 2 or not all(part and part == part.strip() for part in parts):
        raise problem("expected COLUMN or COLUMN:NAME")
    if not item.isprintable():
        raise problem("holds a character that is not printable")
    return item


Placements = Annotated[
    tuple[Annotated[str, AfterValidator(_placement)], ...], Field(strict=False), OneOrMany
]


class Debezium(Section):
    """How `records.format: debezium` writes keys, values and headers.

    Attributes:
        key_converter, value_converter: the Kafka Connect converter whose output is written.
        header_converter: the same for the header ``id`` and for `headers`.
        key_type, payload_type: the SQL types of the key's and the payload's column.
        expand_json: publish a JSON payload as a structure instead of a string.
        keep_nulls, keep_empty_arrays: keep such members of an expanded payload.
        tombstones: a NULL or blank payload gives a null value.
        id_column: the column of the header ``id``.
        headers, envelope: further columns to publish there, as ``COLUMN`` or ``COLUMN:NAME``.
        column_types: the SQL types of those columns; ``text`` unless listed.
        schema_name: the start of the name of the envelope's schema.
    """

    key_converter: Literal["string", "json", "json-schemas", "avro", "apicurio-avro"] = "string"
    key_type: Annotated[str, AfterValidator(_one_of(KEY_TYPES))] = "text not null"
    value_converter: Converter = "string"
    payload_type: Annotated[str, AfterValidator(_one_of(PAYLOAD_TYPES))] = "json"
    header_converter: Literal["string", "json", "json-schemas"] = "string"
    expand_json: bool = False
    keep_nulls: bool = False
    keep_empty_arrays: bool = False
    tombstones: bool = False
    id_column: Identifier = "id"
    headers: Placements = ()
    envelope: Placements = ()
    column_types: Mapping[str, Annotated[str, AfterValidator(_one_of(COLUMN_TYPES))]] = {}
    schema_name: str | None = None

    @model_validator(mode="after")
    def _keys_fit_together(self) -> Self:
        refuse(self._own_violations())
        return self

    def _own_violations(self) -> Iterator[Violation]:
        for key in ("keep_nulls", "keep_empty_arrays"):
            if getattr(self, key) and not self.expand_json:
                yield (key,), "needs expand_json: true"
        binary = ColumnType(self.payload_type).name == "bytea"
        if self.value_converter == "bytes" and not binary:
            yield ("value_converter",), "bytes needs payload_type: bytea"
        if binary and self.envelope and self.value_converter in ("string", "bytes"):
            what = "needs value_converter json, json-schemas or avro for a payload of bytes"
            yield ("envelope",), what
        if self.key_converter == "string" and self.key_type.startswith("binary"):
            yield ("key_type",), "binary(16) needs another key_converter than string"
        if self._names_envelope and not self.schema_name:
            yield ("schema_name",), "is required for an envelope with schemas: PREFIX.SCHEMA.TABLE"
        fields = [PAYLOAD_FIELD, *(placed.name for placed in self.placed_in_envelope)]
        if len(set(fields)) < len(fields):
            yield ("envelope",), f"repeats a field's name, or uses {PAYLOAD_FIELD}"
        for placed in self.placed_in_headers:
            name = placed.name.lower()
            if (
                name == "ce_tags"
                or name.startswith("bridge_")
                or (is_reserved(name) and "," in name)
            ):
                yield ("headers",), f"the header {placed.name} is reserved; choose another name"
        for column in self.column_types.keys() - self._columns:
            yield ("column_types", column), "is not in headers or envelope"

    def violations(self, layout: Layout, shards: int) -> Iterator[Violation]:
        """Yield the conflicts with a journal's layout and with `relay.shards`."""
        if shards > 1 and self.key_converter != "string":
            what = "needs relay.shards: 1, or several shards would write to one partition"
            yield ("key_converter",), f"{self.key_converter} {what}"
        if not layout.is_own and self.id_column != reference(layout.event_id or "id").header:
            yield ("id_column",), "must equal columns.event_id, by which a cut-over matches events"
        if layout.metadata:  # each event has its own names
            return
        read = [reference(name).header for name in layout.headers]
        for key, columns in (
            ("id_column", self.placed_in_headers[:1]),
            ("headers", self.placed_in_headers[1:]),
            ("envelope", self.placed_in_envelope),
        ):
            for column, *_ in columns:
                if column not in read:
                    yield (key,), f"column {column} is not read: add it to columns.headers"

    @property
    def placed_in_headers(self) -> list[PlacedColumn]:
        """The header ``id``, and the others."""
        return [self._placed(self.id_column, "id"), *self._parsed(self.headers)]

    @property
    def placed_in_envelope(self) -> list[PlacedColumn]:
        """The envelope's fields after the payload."""
        return self._parsed(self.envelope)

    @property
    def description(self) -> str:
        """The settings that change keys or values. Cursors hold it: never change its wording."""
        key, value = self.key_converter, self.value_converter
        flags = ("expand_json", "keep_nulls", "keep_empty_arrays", "tombstones")
        is_stored = value == "string" and not self.payload_type.startswith("mysql-json")
        parts = [
            f"key {key}" if key == "string" else f"key {key} of {self.key_type}",
            f"value {value}" if is_stored else f"value {value} of {self.payload_type}",
            *(flag for flag in flags if getattr(self, flag)),
            *(
                f"field {name} from {column} {self.column_types.get(column, 'text')}"
                for column, name, *_ in self.placed_in_envelope
            ),
        ]
        if self._names_envelope:
            parts.append(f"schema {self.schema_name}")
        return f"debezium ({', '.join(parts)})"

    @property
    def uses_registry(self) -> bool:
        """Keys or values are Avro."""
        return self.key_converter in AVRO_CONVERTERS or self.value_converter in AVRO_CONVERTERS

    @property
    def _names_envelope(self) -> bool:
        return bool(self.envelope) and self.value_converter in ("json-schemas", *AVRO_CONVERTERS)

    @property
    def _columns(self) -> set[str]:
        return {placed.column for placed in (*self.placed_in_headers, *self.placed_in_envelope)}

    def _parsed(self, items: Sequence[str]) -> list[PlacedColumn]:
        return [self._placed(item.partition(":")[0], item.rpartition(":")[2]) for item in items]

    def _placed(self, column: str, name: str) -> PlacedColumn:
        declared = ColumnType(self.column_types.get(column, "text"))
        return PlacedColumn(column, name, declared, self.header_converter)
