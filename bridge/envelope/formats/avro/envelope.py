"""Format ``avro`` without schemas: every event in the envelope ``event.avsc``."""

from collections.abc import Iterable
from functools import cache, lru_cache
from itertools import chain

from bridge.core.model.rows import JournalRow
from bridge.envelope.avro_object import schema_text
from bridge.envelope.formats.avro.framing import SchemaId, datum_of, framed
from bridge.envelope.formats.avro.schema import AvroSchema
from bridge.envelope.formats.base import Payload
from bridge.envelope.headers import DEFAULT_EVENT_TYPE, TIME_INDEX
from bridge.envelope.outbound import OutboundRecord

__all__ = ["AvroEnvelopeFormat", "decode_envelope", "envelope_schema"]

_MAX_CACHED = 1_000
_SECOND_BRANCH = b"\2"
_NOTHING = b"\0"
"""The null branch of a union, and the end of an array or a map."""


@cache
def envelope_schema() -> AvroSchema:
    """Return the schema of the envelope."""
    return AvroSchema(schema_text("event.avsc"))


class AvroEnvelopeFormat:
    """Implements `RecordFormat` with one schema for all events, whose payload stays bytes.

    It writes the fields itself, because fastavro takes longer for them than all other encoding.
    """

    name = "avro"
    publishes_null = False

    def __init__(self, source: str, schema_id: SchemaId) -> None:
        self._source = _sized(source.encode())
        self._schema_id = schema_id
        self._schema = envelope_schema()

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        persistence_id, number, payload, tags, time_ms, event_type, content_type, metadata, _ = row
        has_time = record.headers[TIME_INDEX][0] == "ce_time"
        kind, tag_list, media_type = _shared_fields(event_type, tags, content_type)
        fields = (
            self._source,
            _sized(persistence_id.encode()),
            _long(number),
            kind,
            _SECOND_BRANCH + _long(time_ms) if has_time else _NOTHING,
            tag_list,
            _block(len(metadata), chain.from_iterable(metadata)) if metadata else _NOTHING,
            media_type,
            _sized(payload or b""),
        )
        return framed(record, self._schema, b"".join(fields), self._schema_id)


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
        _block(len(tags), tags) if tags else _NOTHING,
        _SECOND_BRANCH + _sized(content_type.encode()) if content_type else _NOTHING,
    )


def _block(count: int, strings: Iterable[str]) -> bytes:
    return b"".join([_long(count), *(_sized(text.encode()) for text in strings), _NOTHING])


def _sized(data: bytes) -> bytes:
    return _long(len(data)) + data


@lru_cache(_MAX_CACHED)
def _long(number: int) -> bytes:
    """Encode a number as a zigzag varint."""
    rest, out = (number << 1) ^ (number >> 63), bytearray()
    while rest >> 7:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    return bytes(out)
