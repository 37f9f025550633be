"""The two Avro record formats. A value is a zero byte, the schema's id in four, and the datum."""

from collections.abc import Callable, Mapping
from functools import cache

from bridge.core.model.rows import JournalRow
from bridge.envelope.avro_object import schema_text
from bridge.envelope.formats.avro.scalars import MismatchError
from bridge.envelope.formats.avro.schema import AvroSchema
from bridge.envelope.formats.base import Payload, UnencodableError
from bridge.envelope.formats.exact_json import parse_json, write_json
from bridge.envelope.headers import DEFAULT_EVENT_TYPE, TIME_INDEX, with_content_type
from bridge.envelope.outbound import OutboundRecord
from bridge.errors import shortened

__all__ = [
    "SCHEMA_HEADER",
    "AvroEnvelopeFormat",
    "TypedAvroFormat",
    "decode_envelope",
    "decode_typed",
    "envelope_schema",
    "schema_id_of",
]

SCHEMA_HEADER = "bridge_schema"
"""The fingerprint of the writer's schema. Unlike an id, it cannot come to mean another schema."""

SchemaId = Callable[[str, AvroSchema], int]
"""Returns the registry's id of a schema for a topic; raises as `RecordFormat.rewrite` does."""

_PREFIX_BYTES = 5
_CONTENT_TYPE = "application/avro"


@cache
def envelope_schema() -> AvroSchema:
    """Return the schema of the envelope."""
    return AvroSchema(schema_text("event.avsc"))


class AvroEnvelopeFormat:
    """Implements `RecordFormat` with one schema for all events, whose payload stays bytes."""

    name = "avro"
    publishes_null = False

    def __init__(self, source: str, schema_id: SchemaId) -> None:
        self._source = source
        self._schema_id = schema_id
        self._schema = envelope_schema()

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        persistence_id, number, payload, tags, time_ms, event_type, content_type, metadata, _ = row
        has_time = record.headers[TIME_INDEX][0] == "ce_time"
        datum = {
            "source": self._source,
            "persistence_id": persistence_id,
            "sequence_nr": number,
            "type": event_type or DEFAULT_EVENT_TYPE,
            "time": ("long", time_ms) if has_time else None,
            "tags": tags,
            "metadata": dict(metadata),
            "content_type": ("string", content_type) if content_type else None,
            "payload": payload,
        }
        return _framed(record, self._schema, datum, self._schema_id)


class TypedAvroFormat:
    """Implements `RecordFormat` with the JSON payload as a record of its event type's schema."""

    name = "avro-typed"
    publishes_null = False

    def __init__(self, schemas: Mapping[str, AvroSchema], schema_id: SchemaId) -> None:
        self._schemas = schemas
        self._schema_id = schema_id

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        schema = self._schemas.get(row.event_type or DEFAULT_EVENT_TYPE)
        if schema is None:
            raise UnencodableError(
                f"records.schemas has no schema for its type {shortened(repr(row.event_type))}"
                if row.event_type
                else "it has no type to select a schema by; see columns.event_type_path"
            )
        try:
            datum = schema.from_json(parse_json(row.payload or b""))
        except MismatchError as e:
            raise UnencodableError(f"${e.path} {e} ({schema.name})") from None
        except ValueError as e:
            raise UnencodableError(f"its payload is not valid JSON: {e}") from None
        return _framed(record, schema, datum, self._schema_id)


def _framed(
    record: OutboundRecord, schema: AvroSchema, datum: object, schema_id: SchemaId
) -> OutboundRecord:
    topic, partition, key, _, timestamp_ms, headers = record
    value = schema_id(topic, schema).to_bytes(_PREFIX_BYTES) + schema.write(datum)
    headers = with_content_type(headers, _CONTENT_TYPE)
    headers.append((SCHEMA_HEADER, schema.fingerprint))
    return OutboundRecord(topic, partition, key, value, timestamp_ms, headers)


def schema_id_of(value: bytes) -> int:
    """Return the schema id at the start of a value. Raises ValueError if it has none."""
    if len(value) < _PREFIX_BYTES or value[0] != 0:
        raise ValueError("it does not start with a schema id")
    return int.from_bytes(value[:_PREFIX_BYTES])


def decode_envelope(value: bytes, fingerprint: str) -> Payload:
    """Return the payload of an envelope. Raises ValueError if it is malformed."""
    schema = envelope_schema()
    if fingerprint != schema.fingerprint:
        raise ValueError("this version of bridge does not know its envelope's schema")
    event = schema.read(value[_PREFIX_BYTES:])
    return Payload(event["payload"], event["content_type"])


def decode_typed(value: bytes, schema: AvroSchema) -> Payload:
    """Return a typed record as JSON. Raises ValueError if it is malformed."""
    return Payload(write_json(schema.read(value[_PREFIX_BYTES:])), "application/json")
