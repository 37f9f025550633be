"""Confluent's wire format: a zero byte, the schema's id in four, and the datum."""

from collections.abc import Callable

from bridge.envelope.formats.avro.schema import AvroSchema
from bridge.envelope.headers import with_content_type
from bridge.envelope.outbound import OutboundRecord, new_record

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
"""Returns the registry's id of a schema for a topic; raises as `RecordFormat.rewrite` does."""

CONTENT_TYPE = "application/avro"

_PREFIX_BYTES = 5


def framed(
    record: OutboundRecord, schema: AvroSchema, datum: bytes, schema_id: SchemaId
) -> OutboundRecord:
    """Return the record with an encoded datum as its value."""
    topic, partition, key, _, timestamp_ms, headers = record
    value = with_schema_id(schema_id(topic, schema), datum)
    headers = with_content_type(headers, CONTENT_TYPE)
    headers.append((SCHEMA_HEADER, schema.fingerprint))
    return new_record((topic, partition, key, value, timestamp_ms, headers))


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
