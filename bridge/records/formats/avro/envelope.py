"""Format ``avro`` without schemas: every event in the envelope ``event.avsc``."""

from functools import cache, lru_cache

from bridge.core.model.rows import JournalRow
from bridge.records.avro_object import schema_text
from bridge.records.formats.avro.framing import SchemaId, datum_of, framed
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import Payload, RecordFormat, Written
from bridge.records.headers import DEFAULT_EVENT_TYPE, time_text
from bridge.records.record_bytes import VARINTS, framed_headers, varint

__all__ = ["AvroEnvelopeFormat", "decode_envelope", "envelope_schema"]

_MAX_CACHED = 1_000
_SECOND_BRANCH = b"\2"
_NOTHING = b"\0"
"""The null branch of a union, and the end of an array or a map."""


@cache
def envelope_schema() -> AvroSchema:
    """Return the schema of the envelope."""
    return AvroSchema(schema_text("event.avsc"))


class AvroEnvelopeFormat(RecordFormat):
    """One schema for all events, whose payload stays bytes.

    It writes the fields itself, because fastavro takes longer for them than all other encoding.
    Avro writes numbers and strings as Kafka's records do.
    """

    name = "avro"
    varies_by_topic = True

    def __init__(self, source: str, schema_id: SchemaId) -> None:
        self._source = _sized(source.encode())
        self._schema_id = schema_id
        self._schema = envelope_schema()

    def write(self, row: JournalRow, topic: str) -> Written:
        persistence_id, number, payload, tags, time_ms, event_type, content_type, metadata, _ = row
        kind, tag_list, media_type = _shared_fields(event_type, tags, content_type)
        fields = (
            self._source,
            _sized(persistence_id.encode()),
            VARINTS[number],
            kind,
            _SECOND_BRANCH + varint(time_ms) if time_text(time_ms) else _NOTHING,
            tag_list,
            VARINTS[len(metadata)] + framed_headers(metadata) + _NOTHING if metadata else _NOTHING,
            media_type,
            _sized(payload or b""),
        )
        return framed(row, self._schema, b"".join(fields), self._schema_id(topic, self._schema))


def decode_envelope(value: bytes, fingerprint: str) -> Payload:
    """Return the payload of an envelope. Raises ValueError if it is malformed."""
    schema = envelope_schema()
    if fingerprint != schema.fingerprint:
        raise ValueError("this version of bridge does not know its envelope's schema")
    event = schema.read(datum_of(value))
    return Payload(event["payload"], event["content_type"])


@lru_cache(_MAX_CACHED)
def _shared_fields(
    event_type: str | None, tags: tuple[str, ...], content_type: str | None
) -> tuple[bytes, bytes, bytes]:
    return (
        _sized((event_type or DEFAULT_EVENT_TYPE).encode()),
        b"".join([VARINTS[len(tags)], *map(_sized, map(str.encode, tags)), _NOTHING])
        if tags
        else _NOTHING,
        _SECOND_BRANCH + _sized(content_type.encode()) if content_type else _NOTHING,
    )


def _sized(data: bytes) -> bytes:
    return VARINTS[len(data)] + data
