"""Build the records that park and release events: dead letters and parked-topic state."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.parking import ParkingChange
from bridge.core.model.rows import JournalRow, UnreadableRow, original_of, persistence_id_bytes
from bridge.core.relay.batching import EncodedRow
from bridge.errors import shortened
from bridge.records.event_copies import copy_records
from bridge.records.headers import APPENDED_HEADER_BYTES, HeaderFactory
from bridge.records.outbound import SEND_TIME, OutboundRecord, exact_size, mark_late, with_records
from bridge.records.parked_codec import (
    discarded_key,
    encode_request,
    entity_entries,
    request_key,
    truncate_text,
)
from bridge.records.topic_facts import TopicFacts
from bridge.records.user_headers import with_user_headers

__all__ = ["PAYLOAD_HEADER", "REASON_HEADER", "SIZE_HEADER", "ParkingRecords"]

REASON_HEADER = "bridge_dlq_reason"
"""Why the event, or the first parked event of its entity, cannot be sent."""

SIZE_HEADER = "bridge_dlq_size"
"""The size of the payload in the journal, in bytes."""

PAYLOAD_HEADER = "bridge_dlq_payload"
"""``whole``, ``null`` (the journal holds NULL) or ``omitted`` (too large to include).

A release reads the event from the journal, or from its copy (`bridge.records.event_copies`).
"""


Row = EncodedRow[OutboundRecord]


class ParkingRecords:
    """The :class:`bridge.core.relay.parked_entities.ParkingEncoder` of one shard.

    Args:
        source: the value of ``ce_source``.
        dead_letters: the dead-letter topic.
        parked, partition: the compacted topic of parked entities, and the shard's partition.
        copies: also write a complete copy of each event, because the journal cannot find it again.
    """

    def __init__(
        self,
        source: str,
        dead_letters: TopicFacts,
        parked: TopicFacts,
        partition: int,
        *,
        copies: bool = False,
    ) -> None:
        self._copies = copies
        self._headers = HeaderFactory(source)
        self._dead_letters = dead_letters
        self._parked = parked
        self._partition = partition

    @property
    def batch_bytes(self) -> int:
        """The largest record batch that both topics accept, in bytes."""
        return min(self._dead_letters.max_message_bytes, self._parked.max_message_bytes)

    @property
    def state_topic(self) -> TopicIdentity:
        """The compacted topic of parked entities."""
        return TopicIdentity(self._parked.name, self._parked.topic_id, self._parked.partitions)

    def update_topics(self, found: Mapping[str, TopicFacts]) -> None:
        """Update the topics' settings, whose limits may have changed."""
        self._dead_letters = found.get(self._dead_letters.name, self._dead_letters)
        self._parked = found.get(self._parked.name, self._parked)

    def topics(self) -> Sequence[TopicIdentity]:
        return [
            TopicIdentity(topic.name, topic.topic_id, topic.partitions)
            for topic in (self._dead_letters, self._parked)
        ]

    def mark_late(self, row: Row) -> Row:
        return mark_late(row)

    def park(self, row: Row, change: ParkingChange) -> Row:
        letters: tuple[OutboundRecord, ...] = ()
        if (row.records or row.problem) and row.source is not None and change.after is not None:
            letter = self._letter(row.source, row.problem or change.after.reason)
            if letter is None:
                return row._replace(problem=_too_long(row, self._dead_letters))
            letters = (letter,)
        if self._copies and row.source is not None:
            if why := self._why_no_copy(row.source):
                event = row.problem or f"event {shortened(repr(row.persistence_id))} has to wait"
                return row._replace(problem=f"{event}; its row may be gone, and {why}")
            if not (copy := copy_records(row.source, self._dead_letters)):
                return row._replace(problem=_too_long(row, self._dead_letters))
            letters += tuple(copy)
        state = tuple(self._state(change))
        if not all(_fits(record, self._parked) for record in state):
            return row._replace(problem=_too_long(row, self._parked))
        return with_records(row, (*letters, *state))

    def release(self, row: Row | None, change: ParkingChange) -> Row:
        if row is None:
            row = EncodedRow(change.persistence_id, 0, (), (), 0, (), None)
        return with_records(row, (*row.records, *self._state(change)))

    def _why_no_copy(self, row: JournalRow) -> str | None:
        if isinstance(row, UnreadableRow) and row.is_partial and original_of(row) is None:
            return "it cannot be parked until that limit is raised"
        topic = self._dead_letters
        if max(topic.retention_ms, topic.retention_bytes) >= 0 or topic.cleanup_policy != "delete":
            needed = "retention.ms=-1, retention.bytes=-1 and cleanup.policy=delete"
            return f"it cannot be parked until topic {topic.name} has {needed}"
        return None

    def _state(self, change: ParkingChange) -> Iterator[OutboundRecord]:
        pid, before = change.persistence_id, {entity.key: entity for entity in change.chunked}
        for key in (*change.absorbed, change.key):
            after = change.after if key == change.key else None
            yield from starmap(self._entry, entity_entries(key, before.get(key), after))
        if change.discarded is not None:
            number, request = change.discarded
            yield self._entry(discarded_key(pid, number), encode_request(request))
        if change.answered is not None:
            yield self._entry(request_key(change.key), None)

    def _entry(self, key: bytes, value: bytes | None) -> OutboundRecord:
        return OutboundRecord(self._parked.name, self._partition, key, value, SEND_TIME, [])

    def _letter(self, row: JournalRow, reason: str) -> OutboundRecord | None:
        """Return the event's dead letter, dropping payload and then headers to make it fit."""
        topic = self._dead_letters
        key = persistence_id_bytes(row.persistence_id)
        partition = partition_of(key, topic.partitions)
        payload = row.payload or b""
        size = row.payload_bytes if isinstance(row, UnreadableRow) else len(payload)
        whole = "whole" if row.payload is not None else "omitted" if size else "null"
        readable = _readable(row)
        bare = readable._replace(tags=(), event_type=None, content_type=None, metadata=())
        for event, value, how in (
            (readable, payload, whole),
            (readable, b"", whole if not payload else "omitted"),
            (bare, b"", whole if not payload else "omitted"),
        ):
            headers = self._headers.of_row(event)
            about = [
                (REASON_HEADER, _text(truncate_text(reason))),
                (SIZE_HEADER, str(size)),
                (PAYLOAD_HEADER, how),
            ]
            letter = OutboundRecord(
                topic.name, partition, key, value, SEND_TIME, [*headers, *about]
            )
            if _fits(letter, topic):
                return letter
        return None


def _fits(record: OutboundRecord, topic: TopicFacts) -> bool:
    return exact_size(record) + APPENDED_HEADER_BYTES <= topic.max_message_bytes


def _too_long(row: Row, topic: TopicFacts) -> str:
    return (
        f"event {shortened(repr(row.persistence_id))}/{row.sequence_nr} cannot even be parked: "
        f"topic {topic.name} takes max.message.bytes={topic.max_message_bytes}, "
        "less than the event without payload"
    )


def _readable(row: JournalRow) -> JournalRow:
    """Return the row with valid headers: escaped to Unicode, and none of them bridge's own."""
    row = with_user_headers(row)
    kept = [(_text(n), _text(v)) for n, v in row.metadata]
    return row._replace(
        persistence_id=_text(row.persistence_id),
        tags=tuple(_text(tag) for tag in row.tags),
        event_type=row.event_type and _text(row.event_type),
        content_type=row.content_type and _text(row.content_type),
        metadata=tuple(kept),
    )


def _text(text: str) -> str:
    return text.encode("utf-8", "backslashreplace").decode().replace("\0", "\\x00")
