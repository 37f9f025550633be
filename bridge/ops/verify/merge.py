"""Merge-join sorted streams of expected and actual records, and check their order. No I/O.

The items are tuples, because there may be hundreds of millions. Their first three fields are the
key: topic, persistence id and sequence number.
"""

from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from typing import NamedTuple

from bridge.journals.ports.verify import RowState

__all__ = [
    "ANY_TOPIC",
    "WRONG_PARTITION",
    "ExpectedRecord",
    "FoundRecord",
    "MatchOutcome",
    "differing_parts",
    "flag_out_of_order",
    "match",
    "out_of_order_records",
]


WRONG_PARTITION = "its entity belongs in another partition"

ANY_TOPIC = -1
"""The topic of a row whose tags are unknown; no record has it."""


PartitionFor = Callable[[int, bytes], int]
"""Returns the partition that an entity hashes to in a topic."""


class ExpectedRecord(NamedTuple):
    """A record that a journal row should have in a topic.

    Attributes:
        payload, event_type, time_ms, shift_ms: see `RowContent`; all None if it is unknown.
        rows: how many rows of the journal have this key.
    """

    topic: int
    persistence_id: bytes
    sequence_nr: int
    state: int
    gone: int
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    shift_ms: int | None = None
    rows: int = 1


class FoundRecord(NamedTuple):
    """A record that is in a topic.

    Attributes:
        late: 1 when the record is marked as breaking its entity's order.
        payload, event_type, time_ms: see `RecordContent`.
        home: the partition that it belongs in; None for the one that its entity hashes to.
        era: in a topic that has grown, the partition count at its time; it orders before `offset`.
    """

    topic: int
    persistence_id: bytes
    sequence_nr: int
    partition: int
    offset: int
    late: int
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    home: int | None = None
    era: int = 0


class MatchOutcome(Enum):
    """The result of matching an expected or actual record.

    `AHEAD` is not a difference: the relay published the row after its cursor was captured. `PURGED`
    may not be one either: the record may be above the captured high watermark. A match yields
    `SAME`, `CHANGED` or `UNREADABLE` if content is compared, and otherwise nothing.
    """

    AHEAD = auto()
    MISSING = auto()
    NOT_PUBLISHED_YET = auto()
    BEFORE_START = auto()
    PURGED = auto()
    GONE = auto()
    DUPLICATED = auto()
    UNEXPLAINED = auto()
    REPEATED_KEY = auto()
    SAME = auto()
    CHANGED = auto()
    UNREADABLE = auto()


_ABSENT = {
    RowState.EXPECTED: MatchOutcome.MISSING,
    RowState.PENDING: MatchOutcome.NOT_PUBLISHED_YET,
    RowState.BEFORE_START: MatchOutcome.BEFORE_START,
    RowState.PURGED: MatchOutcome.PURGED,
}


def match(
    expected: Iterable[ExpectedRecord], found: Iterable[FoundRecord], *, contents: bool = False
) -> Iterator[tuple[MatchOutcome, ExpectedRecord | FoundRecord, ExpectedRecord | None]]:
    """Compare two streams that are sorted by key. `expected` must have unique keys.

    Yields the outcome, the item that it is about, and the matching row if there is one.

    Args:
        contents: also compare content. It matches if any record with the key has it.
    """
    records = iter(found)
    record = next(records, None)
    for entry in expected:
        key = entry[:3]
        while record is not None and record[:3] < key:
            yield MatchOutcome.UNEXPLAINED, record, None
            record = next(records, None)
        if entry.rows > 1 and entry.state != RowState.BEFORE_START:
            yield MatchOutcome.REPEATED_KEY, entry, entry
        if record is None or record[:3] != key:
            yield _ABSENT[RowState(entry.state)], entry, entry
            continue
        if entry.state == RowState.PENDING:
            yield MatchOutcome.AHEAD, record, entry
        if entry.gone:
            yield MatchOutcome.GONE, record, entry
        first, same = record, not differing_parts(entry, record)
        record = next(records, None)
        while record is not None and record[:3] == key:
            yield MatchOutcome.DUPLICATED, record, entry
            same = same or not differing_parts(entry, record)
            record = next(records, None)
        if contents and entry.rows == 1 and not entry.gone:
            verdict = MatchOutcome.SAME if same else MatchOutcome.CHANGED
            yield MatchOutcome.UNREADABLE if entry.payload is None else verdict, first, entry
    while record is not None:
        yield MatchOutcome.UNEXPLAINED, record, None
        record = next(records, None)


def differing_parts(row: ExpectedRecord, record: FoundRecord) -> tuple[str, ...]:
    """Return the parts of the content in which a record differs from its row."""
    parts: tuple[str, ...] = () if row.payload == record.payload else ("payload",)
    if row.event_type not in (None, record.event_type):
        parts += ("type",)
    time_ms = row.time_ms
    if time_ms is not None and record.time_ms not in (time_ms, time_ms + (row.shift_ms or 0)):
        parts += ("time",)
    return parts


def flag_out_of_order(
    found: Iterable[FoundRecord], partition_for: PartitionFor, note: Callable[[int, bytes], None]
) -> Iterator[FoundRecord]:
    """Pass the records through; among equal keys, those in the right partition come first.

    Calls `note` for each (topic, entity) that `out_of_order_records` must examine. Entities in the
    right partition whose offsets rise with their sequence numbers are skipped, so that the full
    stream is sorted only once.

    Args:
        found: sorted by key.
    """
    topic, entity, partition, last, noted = -1, b"", -1, (0, -1), False
    misplaced: list[FoundRecord] = []
    for record in found:
        if misplaced and record[:3] != misplaced[0][:3]:
            yield from misplaced
            misplaced = []
        if record.persistence_id != entity or record.topic != topic:
            topic, entity, last, noted = record.topic, record.persistence_id, (0, -1), False
            partition = partition_for(topic, entity)
        is_misplaced = record.partition != (partition if record.home is None else record.home)
        sort_key = (record.era, record.offset)
        if (sort_key < last or is_misplaced) and not noted:
            noted = True
            note(topic, entity)
        if is_misplaced:
            misplaced.append(record)
            continue
        last = sort_key
        yield record
    yield from misplaced


def out_of_order_records(
    found: Iterable[FoundRecord], partition_for: PartitionFor
) -> Iterator[tuple[FoundRecord, str]]:
    """Yield each record that breaks its entity's order, with the reason, unless marked late.

    Args:
        found: sorted by (topic, persistence id, era, partition, offset).
    """
    before: FoundRecord | None = None
    partition = head = highest = earlier = 0
    for record in found:
        if before is None or record[:2] != before[:2]:
            partition, head = partition_for(record.topic, record.persistence_id), -(2**63)
            highest = earlier = head
        elif record.era != before.era:
            head = earlier = highest
        elif record.partition != before.partition:
            head = earlier
        before = record
        if record.partition != (partition if record.home is None else record.home):
            yield record, WRONG_PARTITION
        elif record.sequence_nr < head and not record.late:
            yield record, f"after sequence number {head}"
        else:
            head = max(head, record.sequence_nr)
            highest = max(highest, head)
