"""Decide from the topics whether the poller has sent a row. No I/O.

The poller sends rows in the order of their positions, and Kafka deletes a partition from its start.
So a row without a record is unsent if its record would lie after one that is still there.
"""

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later

__all__ = [
    "KeyHistory",
    "PolledRow",
    "RowEvidence",
    "RowVerdict",
    "Stray",
    "TruncatedPartition",
    "follows_sent_rows",
    "is_written_after",
    "verdict_of",
]


class RowVerdict(Enum):
    """The state of a row in one topic, with its key in the report and its description."""

    SENT = ("published", "sent by the poller")
    WAITING = ("pending", "waiting: to be published")
    SKIPPED = (
        "skipped_by_poller",
        "SKIPPED by the poller, which has sent later ones: to be published",
    )
    SUPERSEDED = ("superseded", "left out: a compacted topic has a newer state of their key")
    BEFORE_START = ("skipped", "left out by `start: now`")
    UNKNOWN = ("unknown", "unknown: retention or compaction may have deleted their records")
    UNKNOWN_RECORD = ("unknown_record", "unknown: a record may be theirs, or another event's")
    UNKNOWN_ORDER = ("unknown_order", "unknown: a compacted topic may end on an older state")
    RESUMED = ("resumed", "published by an earlier run")
    DUPLICATED = ("duplicated", "published twice: the poller ran again after bridge had begun")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning

    @property
    def is_unknown(self) -> bool:
        """Whether ``--if-unknown`` decides about the row."""
        return self in (RowVerdict.UNKNOWN, RowVerdict.UNKNOWN_RECORD, RowVerdict.UNKNOWN_ORDER)


class PolledRow(NamedTuple):
    """A row in one of its topics.

    Attributes:
        position: rises in the poller's order.
        row_id: its event id or id; None if the reader does not return that.
        key, partition: the digest of the relay's key, and its partition if the topic exists.
        time_ms: None if the row only has the time at which it was read.
        is_resumed: an earlier run has published it.
        order: its place among the rows of its key.
    """

    topic: str
    persistence_id: bytes
    sequence_nr: int
    position: int
    row_id: str | None = None
    key: int = 0
    partition: int | None = None
    time_ms: int | None = None
    is_tombstone: bool = False
    is_resumed: bool = False
    order: OrderFacts = OrderFacts()

    @property
    def is_ordered(self) -> bool:
        """Whether its position means anything. Without ids or times, the table has no order."""
        return self.time_ms is not None or self.order.rising_id is not None


class TruncatedPartition(NamedTuple):
    """A partition whose first records were deleted.

    Attributes:
        first_position: of the first row that certainly has a record in it.
        deleted_until_ms: the deleted records were sent before this time.
        is_presumed: only the present ``retention.ms`` gives that time, and it may have been raised.
    """

    first_position: int | None
    deleted_until_ms: int | None
    is_presumed: bool = False


class Stray(NamedTuple):
    """The bounds of a key's records that equal no row.

    Their rows were deleted or changed, or the configuration gives them another shape, or they are
    another service's.

    Attributes:
        before_position: the poller has sent this row after them; None if it has sent none.
    """

    before_position: int | None
    sent_ms: int | None


class KeyHistory(NamedTuple):
    """The rows of a key in a compacted topic.

    Attributes:
        last_sent: the last one that has a record.
        hidden_until: the position up to which compaction may have left no trace of their records.
    """

    last_sent: OrderFacts | None = None
    hidden_until: int | None = None


class RowEvidence(NamedTuple):
    """Everything that the topics show about a row.

    Attributes:
        has_record: it was given a record with its content.
        sent_ms: the time of that record, or else of the last equal one, which another row has.
        is_repeated: records have its content, but earlier rows account for all of them.
        last_position: of the last row that has a record, in any topic.
        truncated: those of the partitions that its record could have been in.
        history: None unless the topic is compacted.
    """

    has_record: bool = False
    sent_ms: int | None = None
    is_repeated: bool = False
    last_position: int | None = None
    truncated: Sequence[TruncatedPartition] = ()
    strays: Sequence[Stray] = ()
    history: KeyHistory | None = None


def verdict_of(row: PolledRow, evidence: RowEvidence) -> RowVerdict:
    """Return whether the poller has sent a row, has skipped it, or has not reached it."""
    if row.is_resumed:
        return RowVerdict.DUPLICATED if evidence.has_record else RowVerdict.RESUMED
    is_newer_than_record = is_written_after(row, evidence.sent_ms)
    if evidence.has_record:
        # An older record is that of an equal event, unless the row's time is in another zone.
        return RowVerdict.UNKNOWN_RECORD if is_newer_than_record else RowVerdict.SENT

    if evidence.history is not None and (verdict := _after_compaction(row, evidence.history)):
        return verdict
    # The earlier rows may have taken this row's record, because theirs were deleted.
    may_be_taken = evidence.is_repeated and not is_newer_than_record
    if evidence.truncated and may_be_taken:
        return RowVerdict.UNKNOWN
    if not all(_would_be_retained(row, partition) for partition in evidence.truncated):
        return RowVerdict.UNKNOWN
    is_overtaken = evidence.last_position is not None and row.position < evidence.last_position
    is_presumed = any(partition.is_presumed for partition in evidence.truncated)
    if is_overtaken and is_presumed and row.order.predates_init:  # few rows are really skipped
        return RowVerdict.UNKNOWN
    if any(_may_be_record(row, stray) for stray in evidence.strays):
        return RowVerdict.UNKNOWN_RECORD
    return RowVerdict.SKIPPED if is_overtaken and row.is_ordered else RowVerdict.WAITING


def follows_sent_rows(row: PolledRow, evidence: RowEvidence) -> bool:
    """Return whether the poller has not visibly reached a row, so that it most likely waits."""
    last = evidence.last_position
    return row.is_ordered and last is not None and row.position > last


def is_written_after(row: PolledRow, time_ms: int | None) -> bool:
    """Return whether the times prove that the row did not exist yet."""
    return is_later(OrderFacts(time_ms=row.time_ms), OrderFacts(time_ms=time_ms)) is Answer.YES


def _after_compaction(row: PolledRow, history: KeyHistory) -> RowVerdict | None:
    """Return None if the row is newer than every state of its key that the poller has sent."""
    if history.last_sent is not None:
        is_superseded = is_later(history.last_sent, row.order)
        if is_superseded is Answer.YES:
            return RowVerdict.SUPERSEDED
        if is_superseded is Answer.UNKNOWN:
            return RowVerdict.UNKNOWN_ORDER
    if history.hidden_until is not None and row.position <= history.hidden_until:
        return RowVerdict.UNKNOWN
    return None


def _would_be_retained(row: PolledRow, partition: TruncatedPartition) -> bool:
    """The poller is stopped before `bridge init`, so a later row has no record that is gone."""
    if not row.order.predates_init:
        return True
    first = partition.first_position
    follows_first = row.is_ordered and first is not None and row.position > first
    return follows_first or is_written_after(row, partition.deleted_until_ms)


def _may_be_record(row: PolledRow, stray: Stray) -> bool:
    is_too_early = stray.before_position is not None and stray.before_position < row.position
    return not is_too_early and not is_written_after(row, stray.sent_ms)
