"""Find the events that a compacted topic lacks because a later event has superseded them.

Publishing one again would put an older state after a newer one. For each key, the *anchor* is the
last event of the journal that has a record. If the key has no record, it is the last tombstone,
which Kafka may have removed. Only the events after the anchor are missing. If the journal lacks the
row of the key's last record, numbers or times decide.
"""

from collections.abc import Iterator
from enum import Enum, auto
from itertools import groupby
from typing import NamedTuple

from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.ops.audit.placement import Placement
from bridge.ops.audit.retention import CLOCK_SKEW_MS, Retention
from bridge.ops.audit.temp_database import TempDatabase
from bridge.ops.audit.tombstones import Tombstones
from bridge.ops.context import JournalContext
from bridge.ops.reanchor.topic_index import LastRecord, TopicIndex

__all__ = ["SupersededEvents"]

_TABLES = """
CREATE TABLE events (
  topic TEXT, pid BLOB, rank INTEGER, seq INTEGER, time INTEGER, is_listed INTEGER,
  has_record INTEGER, is_tombstone INTEGER);
CREATE TABLE doubtful (
  topic TEXT, pid BLOB, seq INTEGER, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""
_NEWEST_FIRST = "ORDER BY topic DESC, pid DESC, rank DESC"
_ANCHOR = f"""
SELECT * FROM events WHERE topic = ? AND pid = ? AND (has_record OR is_tombstone AND ?)
{_NEWEST_FIRST} LIMIT 1
"""


class _Event(NamedTuple):
    topic: str
    persistence_id: bytes
    rank: int
    sequence_nr: int
    time_ms: int | None
    is_listed: bool  # from the table, and not from a log
    has_record: bool
    is_tombstone: bool


class _Age(Enum):
    """Of an event, compared with the state that its topic has."""

    OLDER = auto()
    NEWER = auto()
    UNKNOWN = auto()


class SupersededEvents(TempDatabase):
    """Takes the journal's events in the order of reading, and then `decide`s.

    Args:
        keeps_numbers: each row has the number under which it was, or would have been, published.
    """

    def __init__(self, context: JournalContext, *, keeps_numbers: bool) -> None:
        super().__init__(_TABLES)
        self._keeps_numbers = keeps_numbers
        self._tombstones = Tombstones(context)
        self._reads_log = context.journal.capabilities.reads_log
        # There, rows with the same time are read in the order of a key that may be random.
        is_by_key = context.journal.database == "mysql" and not context.journal.effective_layout.id
        self._has_ties = is_by_key and not keeps_numbers
        self._added = 0

    def add(
        self,
        topic: str,
        row: JournalRow,
        time_ms: int | None,
        *,
        is_backfill: bool,
        has_record: bool,
    ) -> None:
        """Add an event of a compacted topic."""
        self._added += 1
        pid, number = persistence_id_bytes(row.persistence_id), row.sequence_nr
        rank = number if self._keeps_numbers else self._added
        is_listed = is_backfill or not self._reads_log
        event = topic, pid, rank, number, time_ms, is_listed, has_record, row in self._tombstones
        self._rows("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?)", event)

    def decide(self, index: TopicIndex, placement: Placement, retention: Retention) -> None:
        """Make the index count the superseded events as present."""
        self._rows("CREATE INDEX by_key ON events (topic, pid, rank)")
        for (topic, pid), events in groupby(self._without_record(), lambda event: event[:2]):
            last = index.last_record(pid, topic)
            # After retention, a consumer may hold a state that an unpublished tombstone deletes.
            may_have_state = (
                last is not None
                or index.has_foreign_key(topic, placement.key(topic, pid))
                or retention.suspects(topic, pid, None, None)
            )
            anchors = map(_Event._make, self._rows(_ANCHOR, (topic, pid, not may_have_state)))
            anchor = next(anchors, None)
            for event in events:
                age = self._by_anchor(event, anchor) if anchor else self._by_record(event, last)
                key = topic, pid, event.sequence_nr
                if age is _Age.OLDER:
                    index.skip([key])
                elif age is _Age.UNKNOWN:
                    self._rows("INSERT OR IGNORE INTO doubtful VALUES (?, ?, ?)", key)

    def is_doubtful(self, topic: str, pid: bytes, sequence_nr: int) -> bool:
        """Return whether nothing shows if an event is older or newer than its key's record."""
        query = "SELECT 1 FROM doubtful WHERE (topic, pid, seq) = (?, ?, ?)"
        return bool(self._added and self._rows(query, (topic, pid, sequence_nr)))

    def _without_record(self) -> Iterator[_Event]:
        query = f"SELECT * FROM events WHERE NOT has_record {_NEWEST_FIRST}"
        return map(_Event._make, self._select(query))

    def _by_anchor(self, event: _Event, anchor: _Event) -> _Age:
        is_tie = self._has_ties and event.time_ms == anchor.time_ms and event != anchor
        if is_tie and event.is_listed and anchor.is_listed:
            return _Age.UNKNOWN
        return _Age.NEWER if event.rank > anchor.rank else _Age.OLDER

    def _by_record(self, event: _Event, last: LastRecord | None) -> _Age:
        """Compare with a record whose row was deleted, or lost in a restore."""
        if last is None:
            return _Age.NEWER
        if event.sequence_nr > last.sequence_nr if self._keeps_numbers else not event.is_listed:
            return _Age.NEWER
        if event.time_ms is None or last.time_ms is None:
            return _Age.UNKNOWN
        if event.time_ms > last.time_ms:  # with a lower number, it was written after a restore
            return _Age.NEWER
        is_clear = self._keeps_numbers or event.time_ms < last.time_ms - CLOCK_SKEW_MS
        return _Age.OLDER if is_clear else _Age.UNKNOWN
