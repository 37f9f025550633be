"""An on-disk index of all records of a journal's topics, by event."""

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from itertools import groupby
from typing import NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import RecordFacts, RowFacts, is_rewritten, is_same_event
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord

__all__ = ["LastRecord", "LostRecord", "Presence", "TopicIndex"]

_UNKNOWN, _MATCHED, _REPLACED = range(3)
"""A record's state: not matched yet, its event is in the journal, or a different event is."""

_TABLES = """
CREATE TABLE found (
  pid BLOB, topic TEXT, seq INTEGER, part INTEGER, off INTEGER, state INTEGER, late INTEGER,
  payload INTEGER, type INTEGER, time INTEGER, rising_id INTEGER);
CREATE TABLE foreign_keys (topic TEXT, key BLOB, PRIMARY KEY (topic, key)) WITHOUT ROWID;
CREATE TABLE event_ids (topic TEXT, id INTEGER, PRIMARY KEY (topic, id)) WITHOUT ROWID;
CREATE TABLE skipped (
  topic TEXT, pid BLOB, seq INTEGER, PRIMARY KEY (pid, topic, seq)) WITHOUT ROWID;
CREATE TABLE confirmed (
  topic TEXT, pid BLOB, seq INTEGER, PRIMARY KEY (pid, topic, seq)) WITHOUT ROWID;
CREATE TABLE kept (pid BLOB PRIMARY KEY, kept_from INTEGER) WITHOUT ROWID;
"""
_UPDATE_BATCH = 10_000

_INDEX = "CREATE INDEX found_event ON found (pid, topic, seq)"
_LOOKUP = """
SELECT rowid, state, seq, payload, type, time FROM found WHERE pid = ? AND topic = ? AND seq = ?
"""
_SET_STATE = "UPDATE found SET state = ? WHERE rowid = ?"
_IS_OVERTAKEN = """
SELECT 1 FROM found WHERE pid = ?1 AND topic = ?2 AND seq > ?3
UNION ALL SELECT 1 FROM skipped WHERE pid = ?1 AND topic = ?2 AND seq > ?3 LIMIT 1
"""
_IS_SETTLED = """
SELECT 1 FROM skipped WHERE pid = ?1 AND topic = ?2 AND seq = ?3
UNION ALL SELECT 1 FROM confirmed WHERE pid = ?1 AND topic = ?2 AND seq = ?3
"""
_LAST_RECORD = """
SELECT seq, time, rising_id FROM found WHERE pid = ? AND topic = ? ORDER BY off DESC LIMIT 1
"""
_EARLIER = "SELECT part FROM found WHERE pid = ? AND topic = ? AND seq < ? AND NOT late LIMIT 1"
_EXPLAIN = f"""
UPDATE found SET state = {_MATCHED} WHERE pid = ? AND topic = ? AND seq = ? AND state = {_UNKNOWN}
"""
_EXPLAIN_PURGED = f"""
UPDATE found SET state = {_MATCHED} WHERE pid = ? AND seq BETWEEN ? AND ? AND state = {_UNKNOWN}
"""
_UNEXPLAINED = f"""
SELECT DISTINCT pid FROM found WHERE state = {_UNKNOWN} AND (? IS NULL OR pid > ?)
ORDER BY pid LIMIT 1000
"""
_HAS_DELETED = f"""
SELECT 1 FROM found LEFT JOIN kept USING (pid)
WHERE state = {_UNKNOWN} AND (seq < kept_from OR EXISTS (
  SELECT 1 FROM found AS later WHERE later.pid = found.pid AND later.topic = found.topic
    AND later.seq > found.seq AND later.state = {_MATCHED}))
LIMIT 1
"""
_LOST = f"""
SELECT pid, seq, topic, part, off FROM found LEFT JOIN kept USING (pid)
WHERE state = {_REPLACED} OR (state = {_UNKNOWN} AND NOT coalesce(seq < kept_from, 0))
ORDER BY pid, seq, topic, part, off
"""


class Presence(Enum):
    """Whether a topic holds an event."""

    YES = auto()
    REWRITTEN = auto()
    """Yes, but the row's payload has changed since."""
    UNKNOWN = auto()
    """It holds a record that may be this event, or an earlier one with the same id."""
    NO = auto()
    OVERTAKEN = auto()
    """No, but it holds later events of the entity."""
    OTHER = auto()
    """It holds a different event with the same sequence number."""


class LastRecord(NamedTuple):
    """An entity's last record in a topic."""

    sequence_nr: int
    time_ms: int | None
    rising_id: int | None


class LostRecord(NamedTuple):
    """A record whose event is not in the journal."""

    persistence_id: bytes
    sequence_nr: int
    topic: str
    partition: int
    offset: int


class TopicIndex(TempDatabase):
    """Indexes records by event, and tracks which of them the journal still has.

    Args:
        records: all committed records of the journal's topics. Of those without a sequence
            number, only the keys and event ids are kept.
        unknown_is_same: a record that may be a row's event does not count as lost.
    """

    def __init__(self, records: Iterable[TopicRecord], *, unknown_is_same: bool = True) -> None:
        super().__init__(_TABLES)
        self._unknown_is_same = unknown_is_same
        self._updates: list[tuple[int, int]] = []
        for is_foreign, group in groupby(records, key=lambda r: r.sequence_nr is None):
            if is_foreign:
                self._add_foreign(group)
            else:
                self._insert(
                    "INSERT INTO found VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", map(_row, group)
                )
        self._rows(_INDEX)

    def _add_foreign(self, records: Iterable[TopicRecord]) -> None:
        for record in records:
            self._rows(
                "INSERT OR IGNORE INTO foreign_keys VALUES (?, ?)", (record.topic, record.key)
            )
            if record.event_id is not None:
                self.add_event_ids([(record.topic, record.event_id)])

    def has_foreign_key(self, topic: str, key: bytes) -> bool:
        """Return whether another producer's record has this key."""
        query = "SELECT 1 FROM foreign_keys WHERE topic = ? AND key = ?"
        return bool(self._rows(query, (topic, key)))

    def last_record(self, pid: bytes, topic: str) -> LastRecord | None:
        """Return an entity's last record from a relay, if it has one."""
        return next(map(LastRecord._make, self._rows(_LAST_RECORD, (pid, topic))), None)

    def add_event_ids(self, ids: Iterable[tuple[str, int]]) -> None:
        """Store the topic and id digest of events that a Debezium connector has published."""
        self._insert("INSERT OR IGNORE INTO event_ids VALUES (?, ?)", ids)

    def has_event_id(self, topic: str, event_id: int) -> bool:
        """Return whether a connector has published an event to a topic."""
        query = "SELECT 1 FROM event_ids WHERE topic = ? AND id = ?"
        return bool(self._rows(query, (topic, event_id)))

    def connector_topic(self) -> str | None:
        """Return a topic that a connector has published to, if any."""
        return next((name for (name,) in self._rows("SELECT topic FROM event_ids LIMIT 1")), None)

    def skip(self, events: Iterable[tuple[str, bytes, int]]) -> None:
        """Count events as present without a record; each is topic, id and sequence number."""
        self._insert("INSERT OR IGNORE INTO skipped VALUES (?, ?, ?)", events)

    def confirm(self, events: Iterable[tuple[str, bytes, int]]) -> None:
        """Note events whose records were found, for a later look-up that has less evidence."""
        self._insert("INSERT OR IGNORE INTO confirmed VALUES (?, ?, ?)", events)

    def is_settled(self, pid: bytes, topic: str, sequence_nr: int) -> bool:
        """Return whether an event was passed to `skip` or `confirm`."""
        return bool(self._rows(_IS_SETTLED, (pid, topic, sequence_nr)))

    def has_records(self) -> bool:
        """Return whether a relay has written any of the records."""
        return bool(self._rows("SELECT 1 FROM found LIMIT 1"))

    def has_record(self, pid: bytes, topic: str, sequence_nr: int) -> bool:
        """Return whether a relay's record has this sequence number."""
        return bool(self._rows(_LOOKUP, (pid, topic, sequence_nr)))

    def partition_of_earlier(self, pid: bytes, topic: str, sequence_nr: int) -> int | None:
        """Return the partition of an earlier event of the entity that is not marked late."""
        return next((part for (part,) in self._rows(_EARLIER, (pid, topic, sequence_nr))), None)

    def look_up(self, pid: bytes, topic: str, row: RowFacts) -> Presence:
        """Look up a row by its sequence number, and note which of those records are its event."""
        event = (pid, topic, row.id)
        found = self._rows(_LOOKUP, event)
        if not found:
            return Presence.OVERTAKEN if self._rows(_IS_OVERTAKEN, event) else Presence.NO
        records = [RecordFacts(*facts) for _, _, *facts in found]
        answers = [is_same_event(row, record) for record in records]
        is_certain = Answer.YES in answers
        accepted = Answer.YES if is_certain or not self._unknown_is_same else Answer.UNKNOWN
        for (rowid, state, *_), answer in zip(found, answers, strict=True):
            self._set_state(rowid, state, _MATCHED if answer is accepted else _REPLACED)
        if not is_certain:
            return Presence.UNKNOWN if Answer.UNKNOWN in answers else Presence.OTHER
        is_changed = all(is_rewritten(row, record) for record in records)
        return Presence.REWRITTEN if is_changed else Presence.YES

    def _set_state(self, rowid: int, before: int, state: int) -> None:
        if state != before:
            self._updates.append((state, rowid))
        if len(self._updates) > _UPDATE_BATCH:
            self._flush_updates()

    def matched(self) -> int:
        """Return the number of records whose events were looked up; call it before `explain`."""
        self._flush_updates()
        return int(self._rows(f"SELECT count(*) FROM found WHERE state = {_MATCHED}")[0][0])

    def unexplained(self, after: bytes | None) -> list[bytes]:
        """Return the next page of entities that have unmatched records."""
        self._flush_updates()
        return [pid for (pid,) in self._rows(_UNEXPLAINED, (after, after))]

    def explain(
        self,
        rows: Iterable[tuple[bytes, str, int]],
        purged: Iterable[tuple[bytes, int, int]],
        kept: Iterable[tuple[bytes, int]],
    ) -> None:
        """Mark further records as accounted for.

        Args:
            rows: persistence id, topic and sequence number of all events of the entities, including
                those that the journal's reader no longer returns.
            purged: persistence id, first and last sequence number of events known to have been
                published before the application deleted them.
            kept: each entity's lowest retained sequence number; the application deleted the rest.
        """
        self._insert(_EXPLAIN, rows)
        self._insert(_EXPLAIN_PURGED, purged)
        self._insert("INSERT OR REPLACE INTO kept VALUES (?, ?)", kept)

    def has_deleted(self) -> bool:
        """Return whether a published row was deleted, rather than lost with the newest ones."""
        self._flush_updates()
        return bool(self._rows(_HAS_DELETED))

    def lost(self) -> Iterator[LostRecord]:
        """Return the records whose events are not in the journal, by entity and number."""
        self._flush_updates()
        return map(LostRecord._make, self._select(_LOST))

    def _flush_updates(self) -> None:
        self._insert(_SET_STATE, self._updates)
        self._updates.clear()


def _row(record: TopicRecord) -> tuple[object, ...]:
    content = record.parts or (None, None, None)
    event = record.key, record.topic, record.sequence_nr
    location = record.partition, record.offset
    return *event, *location, _UNKNOWN, record.late, *content, record.integer_id
