"""Confluent's wire format: a zero byte, the schema's id in four, and the datum."""

from collections.abc import Callable

from bridge.core.model.rows import JournalRow
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import Written

__all__ = [
    "CONTENT_TYPE",
    "SCHEMA_HEADER",
    "SchemaId",
    "datum_of",
    "framed",
    "schema_id_of",
    "with_schema_id",
]

SCHEMA_HEADER = "bridge_schema"
"""The fingerprint of the writer's schema. Unlike an id, it cannot come to mean another schema."""

SchemaId = Callable[[str, AvroSchema], int]
"""Returns the registry's id of a schema for a topic; raises as `RecordFormat.write` does."""

CONTENT_TYPE = "application/avro"

_PREFIX_BYTES = 5


def framed(row: JournalRow, schema: AvroSchema, datum: bytes, schema_id: int) -> Written:
    """Return the value that holds a row's encoded datum, and the headers that describe it."""
    headers = ("content-type", CONTENT_TYPE), (SCHEMA_HEADER, schema.fingerprint)
    return with_schema_id(schema_id, datum), [*row.metadata, *headers]


def with_schema_id(schema_id: int, datum: bytes) -> bytes:
    """Return the key or value that holds an encoded datum."""
    return schema_id.to_bytes(_PREFIX_BYTES) + datum


def schema_id_of(value: bytes) -> int:
    """Return the schema id at the start of a value. Raises ValueError if it has none."""
    if len(value) < _PREFIX_BYTES or value[0] != 0:
        raise ValueError("it does not start with a schema id")
    return int.from_bytes(value[:_PREFIX_BYTES])


def datum_of(value: bytes) -> bytes:
    """Return the encoded datum in a value."""
    return value[_PREFIX_BYTES:]
