"""Decode a Kafka record into the event that a projection's handler receives."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from operator import itemgetter
from types import MappingProxyType
from typing import Any, NamedTuple, cast

from bridge.records.formats.base import Payload
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.headers import FORMAT_HEADER, LATE_HEADER, is_own_header
from bridge.records.user_headers import own_headers

__all__ = ["Event", "InboundRecord", "MalformedRecordError", "decode", "tags_of"]

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MS = timedelta(milliseconds=1)
_REQUIRED = ("ce_source", "ce_type", "ce_tags", "ce_sequence")
_required = itemgetter(*_REQUIRED)
_parse_json = json.JSONDecoder().raw_decode
_WITHOUT_REGISTRY = PayloadDecoder()
_NO_METADATA: Mapping[str, str] = MappingProxyType({})
_NOT_METADATA = frozenset(
    {
        *_REQUIRED,
        "ce_specversion",
        "ce_id",
        "ce_subject",
        "ce_time",
        "ce_partitionkey",
        "content-type",
    }
)
"""The headers of most records, which then need no search for metadata."""

_MAX_CACHED_TAGS = 1_000
_MAX_CACHED_LENGTH = 1_000


_Headers = Mapping[str, bytes | None]


class MalformedRecordError(ValueError):
    """The record was not written by a relay: a header is missing or invalid."""


class InboundRecord(NamedTuple):
    """A record as it was consumed.

    Attributes:
        headers: in record order; a value may be None.
    """

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]


@dataclass(frozen=True, slots=True)
class Event:
    """An event of a journal, and the location of its record.

    Attributes:
        persistence_id: the entity's id.
        sequence_nr: the event's sequence number within the entity.
        payload: the bytes as stored in the journal, unless the relay unwraps or converts them.
            A typed Avro record arrives as JSON.
        type: the event's type or manifest.
        content_type: the media type of the payload; None if the journal has none.
        tags: all tags of the event, including those that the projection does not read.
        timestamp_ms: the event time, in milliseconds since 1970-01-01 UTC.
        metadata: additional string pairs stored with the event.
        journal: the journal's name in the configuration.
        source: the journal's `source`, which other consumers see in ``ce_source``.
        late: the event is out of order within its entity.
        topic, partition, offset: the location of its record.
        replayed: the projection had applied it before a reset, or its predecessor or successor
            has, so its side effects have happened.
        deleted: the event is a tombstone, which deletes the entity. The payload is empty, or
            ``null`` for the writer's `Event.tombstone` in a topic that is not compacted.
    """

    persistence_id: str
    sequence_nr: int
    payload: bytes = field(repr=False)
    type: str
    content_type: str | None
    tags: tuple[str, ...]
    timestamp_ms: int
    metadata: Mapping[str, str] = field(repr=False)
    journal: str
    source: str
    late: bool
    topic: str
    partition: int
    offset: int
    replayed: bool = False
    deleted: bool = False

    def json(self) -> Any:
        """Parse the payload as JSON. Raises ValueError if it is not JSON."""
        try:  # a third of the time of `loads`, which also allows white space and UTF-16
            value, end = _parse_json(text := self.payload.decode())
        except ValueError:
            return json.loads(self.payload)
        return value if end == len(text) else json.loads(self.payload)

    @property
    def time(self) -> datetime | None:
        """The event time in UTC; None outside the years 1 to 9999."""
        try:
            return _EPOCH + self.timestamp_ms * _MS
        except OverflowError:
            return None


_MutableEvent: Any = type("_MutableEvent", (), {"__slots__": Event.__slots__})
"""Filled and then turned into an `Event`, whose frozen constructor takes a third of `decode`."""


def decode(
    record: InboundRecord,
    journal: str,
    decoder: PayloadDecoder = _WITHOUT_REGISTRY,
    *,
    tombstones: bool = False,
) -> Event:
    """Return a record's event. Raises MalformedRecordError, which never quotes the payload.

    Args:
        tombstones: the configuration has compacted topics, so a record may have no value.
    """
    try:
        headers: _Headers = dict(record.headers)  # values are decoded only when they are needed
        if formatted := FORMAT_HEADER in headers:
            headers = own_headers(headers)
        if record.key is None or (record.value is None and not (formatted or tombstones)):
            raise MalformedRecordError("it has no key or no value")
        try:
            source, kind, tags, number = _required(headers)
        except KeyError as e:
            raise MalformedRecordError(f"it has no header {e.args[0]}") from None
        persistence_id = _text(headers["ce_subject"]) if formatted else record.key.decode()
        if formatted and not (tombstones and record.value is None):
            payload, content_type = _payload(record.value, _decoded(headers), decoder)
        else:
            payload, media_type = record.value or b"", headers.get("content-type")
            content_type = None if media_type is None else media_type.decode()
        event = _MutableEvent()
        event.persistence_id = persistence_id
        event.sequence_nr = int(number or b"")
        event.payload = payload
        event.type = kind.decode() if kind else ""
        event.content_type = content_type
        event.tags = tags_of(tags)
        event.timestamp_ms = _timestamp_ms(headers)
        event.metadata = _NO_METADATA if _NOT_METADATA.issuperset(headers) else _metadata(headers)
        event.journal = journal
        event.source = source.decode() if source else ""
        event.late = LATE_HEADER[0] in headers
        event.topic, event.partition, event.offset = record[:3]
        event.replayed = False
        event.deleted = record.value is None
        event.__class__ = Event
    except UnicodeDecodeError as e:
        raise MalformedRecordError("its key or a header is not UTF-8") from e
    except (KeyError, ValueError) as e:
        if isinstance(e, MalformedRecordError):
            raise
        raise MalformedRecordError("ce_sequence, ce_subject, ce_time or ce_tags is invalid") from e
    return cast("Event", event)


def tags_of(header: bytes | None) -> tuple[str, ...]:
    """Parse the value of ``ce_tags``. Raises ValueError."""
    header = header or b""
    return _cached_tags(header) if len(header) <= _MAX_CACHED_LENGTH else _tags(header)


def _payload(value: bytes | None, headers: Mapping[str, str], decoder: PayloadDecoder) -> Payload:
    try:
        return decoder.payload(value, headers)
    except ValueError as e:
        raise MalformedRecordError(str(e)) from e


def _text(value: bytes | None) -> str:
    return value.decode() if value else ""


def _decoded(headers: _Headers) -> dict[str, str]:
    return {name: _text(value) for name, value in headers.items()}


def _tags(value: bytes) -> tuple[str, ...]:
    tags = json.loads(value.decode())
    if not isinstance(tags, list) or not all(isinstance(tag, str) for tag in tags):
        raise MalformedRecordError("ce_tags is not a JSON array of strings")
    return tuple(tags)


_cached_tags = lru_cache(_MAX_CACHED_TAGS)(_tags)


def _timestamp_ms(headers: _Headers) -> int:
    """Read ``ce_time``, or its substitute for years that RFC 3339 cannot express."""
    text = headers.get("ce_time")
    if text is None:
        return int(headers["bridge_timestamp_ms"] or b"")
    return (datetime.fromisoformat(text.decode()) - _EPOCH) // _MS


def _metadata(headers: _Headers) -> Mapping[str, str]:
    unreserved = {
        name: _text(value)
        for name, value in headers.items()
        if name != "content-type" and not is_own_header(name)
    }
    return MappingProxyType(unreserved)
