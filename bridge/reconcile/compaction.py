"""Decide whether an event without a record is later than its key's state in a compacted topic.

A missing record proves nothing there: a later event may have superseded it, and publishing it again
would put an older state after a newer one. So each event is compared with its key's *anchor*, the
row of the key's last record. If the key has no record, the anchor is its last tombstone, which
Kafka may have removed. If the record's row is gone, the event is compared with the record.

The key must end on its last event. If nothing shows which one that is, the key is *in doubt*.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.reconcile.index import IS_PRESENT, Index, Pairing, RecordEntry, RowEntry

__all__ = ["CompactedKeys", "UnrecordedEvent"]

_OF_KEY = "rows.pid = ? AND rows.topic = ?"
_RECORD_NUMBER = "(SELECT sequence_nr FROM records WHERE records.rowid = record)"


class UnrecordedEvent(NamedTuple):
    """A row of a compacted topic that has no record.

    Attributes:
        is_newer: it is later than its key's state, and needed. Unknown if the key is in doubt.
        is_listed_later: the table's order, which may be random, puts it after the anchor.
    """

    row: RowEntry
    is_newer: Answer
    is_listed_later: bool


class CompactedKeys:
    """Judges the matched rows of an index, which must have their order and `is_tombstone`.

    Args:
        keeps_numbers: each row has the number under which it was, or would have been, published.
        may_have_state: whether a consumer may know a key that has no record of a relay.
        follows_number: whether a row with a new number follows the event with a published one.
        unknown_is_same: a record that may be a row's event counts as its record.
    """

    def __init__(
        self,
        index: Index,
        *,
        keeps_numbers: bool,
        may_have_state: Callable[[str, bytes], bool],
        follows_number: Callable[[RowEntry, int], bool],
        unknown_is_same: bool,
    ) -> None:
        self._index = index
        self._keeps_numbers = keeps_numbers
        self._may_have_state = may_have_state
        self._follows_number = follows_number
        self._rank = "sequence_nr" if keeps_numbers else "rank"
        is_unknown = f"pairing = {Pairing.UNKNOWN:d}" if unknown_is_same else "false"
        self._has_record = f"({IS_PRESENT} OR {is_unknown})"

    def unrecorded(self, topic: str) -> Iterator[UnrecordedEvent]:
        """Yield the rows of a compacted topic that have no record."""
        self._index.sort_by_number("rows")
        condition = f"topic = ? AND NOT {self._has_record} ORDER BY +pid, {self._rank}"
        for pid, rows in groupby(self._index.rows(condition, topic), lambda row: row.pid):
            yield from self._judged(topic, pid, list(rows))

    def _judged(self, topic: str, pid: bytes, rows: list[RowEntry]) -> Iterator[UnrecordedEvent]:
        last = self._index.last_record(topic, pid)
        by_record = f"{self._has_record} ORDER BY {_RECORD_NUMBER} DESC, {self._rank} DESC"
        recorded = self._index.first_row(f"{_OF_KEY} AND {by_record}", pid, topic)
        anchor = recorded
        # After retention, a consumer may hold a state that an unpublished tombstone deletes.
        if anchor is None and last is None and not self._may_have_state(topic, pid):
            by_rank = f"is_tombstone ORDER BY {self._rank} DESC"
            anchor = self._index.first_row(f"{_OF_KEY} AND {by_rank}", pid, topic)

        if anchor is None:
            answers = [self._follows_record(row, last) for row in rows]
        else:
            answers = [self._follows(row, anchor, has_record=bool(recorded)) for row in rows]

        is_in_doubt = not _ends_for_sure(rows, answers)
        for row, answer in zip(rows, answers, strict=True):
            if is_in_doubt:
                is_newer = Answer.NO if answer is Answer.NO else Answer.UNKNOWN
            else:  # the last event supersedes the others, so a possible duplicate is not needed
                is_newer = Answer.of(answer is Answer.YES)
            is_later_row = anchor is None or getattr(row, self._rank) > getattr(anchor, self._rank)
            yield UnrecordedEvent(row, is_newer, is_later_row)

    def _follows(self, row: RowEntry, anchor: RowEntry, *, has_record: bool) -> Answer:
        if row.rowid == anchor.rowid:
            return Answer.NO
        # A record's number tells. A tombstone without a record may never have been published.
        if self._keeps_numbers and has_record:
            return is_later(OrderFacts(row.sequence_nr), OrderFacts(anchor.sequence_nr))
        return is_later(row.order, anchor.order)

    def _follows_record(self, row: RowEntry, last: RecordEntry | None) -> Answer:
        """Compare with a record whose row was deleted, or lost in a restore."""
        if last is None:
            return Answer.YES
        by_time = is_later(OrderFacts(time_ms=row.time_ms), OrderFacts(time_ms=last.time_ms))

        # A lower id or number shows nothing here, since they may have restarted after that record.
        if not self._keeps_numbers:
            own_id, records_id = row.published_id, last.rising_id
            by_id = is_later(OrderFacts(rising_id=own_id), OrderFacts(rising_id=records_id))
            is_later_event = by_id is Answer.YES or self._follows_number(row, last.sequence_nr)
            return Answer.YES if is_later_event else by_time

        if row.sequence_nr > last.sequence_nr:
            return Answer.YES
        # A lower number means an earlier event, unless a restore has handed it out again. Only a
        # later time suggests that, and a close one leaves it open.
        if row.time_ms and last.time_ms and row.time_ms <= last.time_ms:
            return Answer.NO
        return by_time


def _ends_for_sure(rows: Sequence[RowEntry], answers: Sequence[Answer]) -> bool:
    """Return whether it is known which event a key must end on."""
    candidates = [pair for pair in zip(rows, answers, strict=True) if pair[1] is not Answer.NO]
    if not candidates:
        return True
    *earlier, (last, is_newer) = candidates
    is_last = all(is_later(last.order, row.order) is Answer.YES for row, _ in earlier)
    return is_newer is Answer.YES and is_last
