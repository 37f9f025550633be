"""The records of a Debezium connector, and the notes that a cut-over from it leaves."""

import json
import re
from base64 import b64decode
from binascii import unhexlify
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import blake2b
from itertools import groupby
from typing import NamedTuple

from bridge.errors import OperatorError
from bridge.records.avro_object import AvroObject, Record

__all__ = [
    "ID_HEADER",
    "POLLER_NOTE",
    "SUMMARY_NOTE",
    "ConnectorEvent",
    "CutOver",
    "TopicEnd",
    "encode_events",
    "event_id_digest",
    "is_connector_record",
]

ID_HEADER = "id"
"""The header in which Debezium's outbox event router puts the event id."""

POLLER_NOTE = "cut-over/poller"
"""Exists if the cut-over was from a poller. It then stands where the other notes say connector."""

SUMMARY_NOTE = "cut-over"
"""Written when a cut-over begins, and again when it has finished."""

_SUMMARY = AvroObject("cut-over", "cut-over.avsc")
_EVENTS = AvroObject("cut-over", "cut-over-events.avsc")

_PART_BYTES = 60_000
"""The size of a note with events; far below any usual ``max.message.bytes``."""

_EVENT_BYTES = 24
_UUID_BYTES = b"0123456789abcdefABCDEF-"
_BASE64_UUID = re.compile(rb"[A-Za-z0-9+/]{21}[AQgw]==")


def is_connector_record(header_names: Container[str]) -> bool:
    """Return whether a record with these headers is from the outbox event router, not a relay.

    The router may place columns in ``ce_id`` and other headers of CloudEvents itself.
    """
    return ID_HEADER in header_names and "ce_tags" not in header_names


def event_id_digest(event_id: bytes) -> int:
    """Return a signed 64-bit digest of an event id, whichever header converter has written it.

    JsonConverter quotes the id, and a ``BINARY(16)`` column arrives in base64.
    """
    if event_id.startswith((b'"', b'{"schema"')):
        event_id = _unquoted(event_id)
    # Every row and record of a comparison gets here, and a regular expression is much slower.
    has_dashes = len(event_id) == 36 and event_id[8:24:5] == b"----"
    if has_dashes and not event_id.translate(None, _UUID_BYTES):
        digits = event_id.replace(b"-", b"")
        event_id = unhexlify(digits) if len(digits) == 32 else event_id
    elif _BASE64_UUID.fullmatch(event_id):
        event_id = b64decode(event_id)
    return int.from_bytes(blake2b(event_id, digest_size=8).digest(), signed=True)


def _unquoted(text: bytes) -> bytes:
    try:
        found = json.loads(text)
        return str(found["payload"] if isinstance(found, dict) else found).encode()
    except KeyError, ValueError:
        return text


class ConnectorEvent(NamedTuple):
    """An event of the journal that the relay must not publish to a topic.

    Attributes:
        event_id: see `event_id_digest`; None if the row's id could not be read.
    """

    topic: str
    persistence_id: bytes
    sequence_nr: int
    event_id: int | None


class TopicEnd(NamedTuple):
    """A topic's id, and the high watermark of each partition once the connector had stopped."""

    topic_id: str
    ends: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class CutOver:
    """The result of `bridge cut-over`.

    Attributes:
        parts: the results of `encode_events`.
        finished: False if the command is running or was interrupted.
    """

    topics: Mapping[str, TopicEnd]
    parts: tuple[bytes, ...] = field(repr=False)
    finished: bool = False

    @classmethod
    def from_notes(cls, notes: Mapping[str, bytes]) -> CutOver | None:
        """Return the journal's cut-over, if any. Raises OperatorError if a note is corrupt."""
        if SUMMARY_NOTE not in notes:
            return None
        found = _SUMMARY.decode(notes[SUMMARY_NOTE], dict)
        names = [f"{SUMMARY_NOTE}/{number}" for number in range(found["parts"])]
        if absent := [name for name in names if name not in notes]:
            raise OperatorError(
                f"the topic of parked entities has lost its record note/{absent[0]}",
                "restore the topic",
                code="state-lost",
            )
        topics = {t["name"]: TopicEnd(t["topic_id"], tuple(t["ends"])) for t in found["topics"]}
        return cls(topics, tuple(notes[name] for name in names), found["finished"])

    def notes(self) -> dict[str, bytes]:
        """Return the notes to store, by name. The events are written before it is finished."""
        topics = [
            {"name": name, "topic_id": topic_id, "ends": list(ends)}
            for name, (topic_id, ends) in self.topics.items()
        ]
        summary = {"finished": self.finished, "parts": len(self.parts), "topics": topics}
        parts = () if self.finished else self.parts
        events = {f"{SUMMARY_NOTE}/{number}": part for number, part in enumerate(parts)}
        return {**events, SUMMARY_NOTE: _SUMMARY.encode(summary)}

    def end(self, topic: str, partition: int) -> int:
        """Return the offset below which a partition's records may be the connector's."""
        ends = self.topics[topic].ends if topic in self.topics else ()
        return ends[partition] if partition < len(ends) else 0

    def events(self) -> Iterator[ConnectorEvent]:
        """Yield the events that were left to the connector."""
        for part in self.parts:
            found = _EVENTS.decode(part, dict)
            yield from (ConnectorEvent(found["topic"], **event) for event in found["events"])


def encode_events(events: Iterable[ConnectorEvent]) -> Iterator[bytes]:
    """Encode events, which should be grouped by topic, in parts that each fit into a record."""
    for topic, group in groupby(events, key=lambda event: event.topic):
        part: list[Record] = []
        size = 0
        for _, pid, number, event_id in group:
            if size > _PART_BYTES:
                yield _EVENTS.encode({"topic": topic, "events": part})
                part, size = [], 0
            part.append({"persistence_id": pid, "sequence_nr": number, "event_id": event_id})
            size += len(pid) + _EVENT_BYTES
        yield _EVENTS.encode({"topic": topic, "events": part})
