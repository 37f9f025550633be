"""Decide which of the events that a compacted topic lacks may be published.

A missing record proves nothing there: a later event may have superseded it, and publishing it again
would put an older state after a newer one. So each event is compared with its key's *anchor*, the
row of the key's last record. If the key has no record, the anchor is its last tombstone, which
Kafka may have removed. If the record's row is gone, the event is compared with the record.

The key must end on its last event. If nothing shows which one that is, the key is *in doubt*.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.ops.reanchor.topic_index import LastRecord, TopicIndex
from bridge.reconcile.placement import Placement
from bridge.reconcile.retention import Retention
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.tombstones import Tombstones

__all__ = ["SupersededEvents"]

_TABLES = """
CREATE TABLE events (
  topic TEXT, pid BLOB, rank INTEGER, seq INTEGER, time INTEGER, published_id INTEGER,
  has_record INTEGER, record_nr INTEGER, is_tombstone INTEGER,
  order_nr INTEGER, predates_init INTEGER, rising_id INTEGER, order_time INTEGER);
CREATE TABLE doubtful (
  topic TEXT, pid BLOB, seq INTEGER, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""
_ADD = "INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_WITHOUT_RECORD = "SELECT * FROM events WHERE NOT has_record ORDER BY topic, pid, rank"
_OF_KEY = "SELECT * FROM events WHERE topic = ? AND pid = ?"
_LAST_RECORDED = f"{_OF_KEY} AND has_record ORDER BY record_nr DESC, rank DESC LIMIT 1"
_LAST_TOMBSTONE = f"{_OF_KEY} AND is_tombstone ORDER BY rank DESC LIMIT 1"


class _Event(NamedTuple):
    """An event of a compacted topic.

    Attributes:
        rank: its place in the order of publishing, which for listed rows is the table's order.
        time_ms: also that of its commit or its copy, if the table has no time column.
        published_id: its rising id, if records have that too.
    """

    topic: str
    persistence_id: bytes
    rank: int
    sequence_nr: int
    time_ms: int | None
    published_id: int | None
    has_record: bool
    order: OrderFacts


class SupersededEvents(TempDatabase):
    """Takes the journal's events in the order of reading, and then `decide`s.

    Args:
        keeps_numbers: each row has the number under which it was, or would have been, published.
        trusts_table: the operator accepts the table's order for the keys in doubt.
    """

    def __init__(self, context: JournalContext, *, keeps_numbers: bool, trusts_table: bool) -> None:
        super().__init__(_TABLES)
        self._keeps_numbers = keeps_numbers
        self._trusts_table = trusts_table
        self._tombstones = Tombstones(context)
        self._row_order = RowOrder(context)
        self._reads_log = context.journal.capabilities.reads_log
        self._added = 0

    def add(
        self,
        topic: str,
        row: JournalRow,
        time_ms: int | None,
        order: OrderFacts,
        *,
        has_record: bool,
        record_nr: int | None,
    ) -> None:
        """Add an event of a compacted topic; `record_nr` is the number of a relay's record."""
        self._added += 1
        rank = row.sequence_nr if self._keeps_numbers else self._added
        event = topic, persistence_id_bytes(row.persistence_id), rank, row.sequence_nr, time_ms
        record = self._row_order.published_id(row), has_record, record_nr, row in self._tombstones
        self._rows(_ADD, (*event, *record, *order))

    def decide(self, index: TopicIndex, placement: Placement, retention: Retention) -> None:
        """Make the index count the events that must not be published as present."""
        self._rows("CREATE INDEX by_key ON events (topic, pid, rank)")
        for (topic, pid), events in groupby(self._events(_WITHOUT_RECORD), lambda event: event[:2]):
            last = index.last_record(pid, topic)
            # After retention, a consumer may hold a state that an unpublished tombstone deletes.
            may_have_state = (
                last is not None
                or index.has_foreign_key(topic, placement.key(topic, pid))
                or retention.suspects(topic, pid, None, None)
            )
            anchor = next(self._events(_LAST_RECORDED, topic, pid), None)
            if anchor is None and not may_have_state:
                anchor = next(self._events(_LAST_TOMBSTONE, topic, pid), None)
            left_out = self._left_out(list(events), anchor, last)
            index.skip((topic, pid, event.sequence_nr) for event in left_out)

    def is_doubtful(self, topic: str, pid: bytes, sequence_nr: int) -> bool:
        """Return whether an event has no record, and its key is in doubt."""
        query = "SELECT 1 FROM doubtful WHERE (topic, pid, seq) = (?, ?, ?)"
        return bool(self._added and self._rows(query, (topic, pid, sequence_nr)))

    def _left_out(
        self, events: Sequence[_Event], anchor: _Event | None, last: LastRecord | None
    ) -> list[_Event]:
        """Return those of a key's events that are not to be published, and note any doubt."""
        is_new = {
            event: self._follows_anchor(event, anchor) if anchor else self._follows(event, last)
            for event in events
        }
        candidates = [event for event in events if is_new[event] is not Answer.NO]
        if not candidates or (is_new[candidates[-1]] is Answer.YES and _ends_for_sure(candidates)):
            # The last event supersedes the others, so one that may be a duplicate is not needed.
            return [event for event in events if is_new[event] is not Answer.YES]

        keys = ((event.topic, event.persistence_id, event.sequence_nr) for event in candidates)
        self._insert("INSERT OR IGNORE INTO doubtful VALUES (?, ?, ?)", keys)
        if not self._trusts_table:
            return list(events)
        return [
            event
            for event in events
            if is_new[event] is Answer.NO or (anchor is not None and event.rank <= anchor.rank)
        ]

    def _follows_anchor(self, event: _Event, anchor: _Event) -> Answer:
        if event == anchor:
            return Answer.NO
        # A record's number tells. A tombstone without a record may never have been published.
        if self._keeps_numbers and anchor.has_record:
            return is_later(OrderFacts(event.sequence_nr), OrderFacts(anchor.sequence_nr))
        return is_later(event.order, anchor.order)

    def _follows(self, event: _Event, last: LastRecord | None) -> Answer:
        """Compare with a record whose row was deleted, or lost in a restore."""
        if last is None:
            return Answer.YES
        by_time = is_later(OrderFacts(time_ms=event.time_ms), OrderFacts(time_ms=last.time_ms))
        if not self._keeps_numbers:
            return Answer.YES if self._is_newly_numbered(event, last) else by_time
        if event.sequence_nr > last.sequence_nr:
            return Answer.YES
        # A lower number means an earlier event, unless a restore has handed it out again. Only a
        # later time suggests that, and a close one leaves it open.
        if event.time_ms and last.time_ms and event.time_ms <= last.time_ms:
            return Answer.NO
        return by_time

    def _is_newly_numbered(self, event: _Event, last: LastRecord) -> bool:
        """Return whether a rising id, the log or the trigger puts an event after a record.

        A lower number shows nothing here, since the ids may have restarted after that record.
        """
        own_id = OrderFacts(rising_id=event.published_id)
        records_id = OrderFacts(rising_id=last.rising_id)
        if is_later(own_id, records_id) is Answer.YES:
            return True
        if self._reads_log:
            return not event.order.predates_init
        record = self._row_order.of_number(last.sequence_nr, None)
        return is_later(event.order, record) is Answer.YES

    def _events(self, query: str, *values: object) -> Iterator[_Event]:
        return map(_event, self._select(query, values))


def _event(columns: tuple[Any, ...]) -> _Event:
    """Convert a row of `events`, without the two columns that only select anchors."""
    own, order = columns[:7], columns[9:]
    return _Event._make((*own, OrderFacts(*order)))


def _ends_for_sure(events: Sequence[_Event]) -> bool:
    """Return whether the last of these events is known to be later than all the others."""
    *earlier, last = events
    return all(is_later(last.order, event.order) is Answer.YES for event in earlier)
