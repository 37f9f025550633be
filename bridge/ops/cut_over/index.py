"""An on-disk join of the connector's records with the journal's events, by event id.

Other services may write to the same topics. A record whose id is no event of the journal is one of
theirs, or of a row that was deleted before `bridge init`.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from confluent_kafka import Message

from bridge.envelope.cut_over import ConnectorEvent
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.ranges import headers_of
from bridge.reconcile.content import MOVES, ContentRules, Digests, Part
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord, record_of

__all__ = ["ConnectorIndex", "JournalEvent", "Match", "PartitionEvidence"]

_BATCH = 5_000

_TABLES = """
CREATE TABLE records (
  topic TEXT, id INTEGER, off INTEGER, part INTEGER, key INTEGER, value INTEGER, headers INTEGER,
  names TEXT, sent INTEGER);
CREATE TABLE events (
  row_index INTEGER, topic TEXT, pid BLOB, seq INTEGER, id INTEGER, part INTEGER, key INTEGER,
  before_init INTEGER, time INTEGER, is_tombstone INTEGER);
CREATE TABLE matches (
  topic TEXT, id INTEGER, parts INTEGER, part INTEGER, off INTEGER, before_init INTEGER);
CREATE TABLE left_to_connector (
  topic TEXT, pid BLOB, seq INTEGER, id INTEGER, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""
_RECORD_INDEXES = (
    "CREATE INDEX records_by_id ON records (id, topic)",
    "CREATE INDEX records_without_id ON records (topic, key, value) WHERE id IS NULL",
)
_EVENT_INDEX = "CREATE INDEX events_by_id ON events (id, topic)"
_RECORDS_OF = """
SELECT max(off), sent, names, part, key, value, headers FROM records WHERE id = ? AND topic = ?
GROUP BY part
"""
_WITHOUT_ID = "records INDEXED BY records_without_id WHERE id IS NULL AND topic = ? AND key = ?"
_HAS_RECORD = "EXISTS (SELECT 1 FROM records AS r WHERE r.topic = e.topic AND r.id = e.id)"
_LEAVE_PUBLISHED = f"""
INSERT OR IGNORE INTO left_to_connector
SELECT topic, pid, seq, id FROM events AS e WHERE {_HAS_RECORD}
"""
_ANCHORS = f"""
SELECT pid, max(CASE WHEN {_HAS_RECORD} THEN row_index END),
       max(CASE WHEN is_tombstone AND key NOT IN (SELECT key FROM records WHERE topic = ?1)
           THEN row_index END)
FROM events AS e WHERE topic = ?1 GROUP BY pid
"""
_LEAVE_UNTIL = """
INSERT OR IGNORE INTO left_to_connector
SELECT topic, pid, seq, id FROM events WHERE topic = ? AND pid = ? AND row_index <= ?
"""
# Older records may be from before a change of the converter or of the partition count.
_KEEP_RECENT = """
DELETE FROM matches WHERE before_init AND (
  topic IN (SELECT topic FROM matches WHERE NOT before_init)
  OR (topic, part, off) NOT IN (SELECT topic, part, max(off) FROM matches GROUP BY topic, part))
"""
# The newest of each topic and kind of difference first.
_SAMPLES = f"""
SELECT topic, id, parts, part, off FROM matches WHERE (parts <> 0) = ?
ORDER BY row_number() OVER (PARTITION BY topic, parts ORDER BY rowid DESC),
         parts & {MOVES:d} DESC, topic
LIMIT ?
"""
_EVIDENCE = """
SELECT r.topic, r.part, count(r.id), count(r.id) - count(e.row_index), count(*) - count(r.id),
       coalesce(max(e.before_init), 0), max(CASE WHEN NOT e.before_init THEN e.row_index END),
       max(CASE WHEN e.row_index IS NOT NULL THEN r.off END),
       coalesce(max(CASE WHEN e.row_index IS NULL THEN r.off END)
                > min(CASE WHEN NOT e.before_init THEN r.off END), 0),
       max(r.id IS NOT NULL AND e.row_index IS NULL AND r.key IN (SELECT key FROM events))
FROM records AS r LEFT JOIN events AS e USING (topic, id) GROUP BY r.topic, r.part
"""
_OTHER_TOPIC = f"""
SELECT e.*, r.topic FROM events AS e JOIN records AS r USING (id, key)
WHERE NOT e.before_init AND NOT {_HAS_RECORD}
  AND NOT EXISTS (SELECT 1 FROM events AS o WHERE o.id = r.id AND o.topic = r.topic)
LIMIT 1
"""
_REPEATED_ID = f"""
SELECT * FROM events AS e WHERE {_HAS_RECORD} AND EXISTS (
  SELECT 1 FROM events AS o WHERE o.topic = e.topic AND o.id = e.id AND o.row_index < e.row_index)
LIMIT 1
"""
_UNMATCHED = """
SELECT * FROM events AS e WHERE NOT EXISTS (
  SELECT 1 FROM left_to_connector AS c WHERE c.topic = e.topic AND c.pid = e.pid AND c.seq = e.seq)
ORDER BY row_index
"""


class JournalEvent(NamedTuple):
    """An event of the journal in one of its topics.

    Attributes:
        row_index: its index in the order of publishing.
        event_id: the digest of its id; None if its row cannot be read.
        partition: where the relay would put it; None if the topic does not exist.
        key: the digest of the key that the relay would give it.
        before_init: it was committed before `bridge init`.
    """

    row_index: int
    topic: str
    persistence_id: bytes
    sequence_nr: int
    event_id: int | None
    partition: int | None
    key: int
    before_init: bool
    time_ms: int
    is_tombstone: bool = False

    def __str__(self) -> str:
        pid = self.persistence_id.decode("utf-8", "backslashreplace")
        return f"{pid!r}/{self.sequence_nr} in {self.topic}"


class Match(NamedTuple):
    """The differences of an event's record from the relay's, and the record's location."""

    parts: Part
    partition: int
    offset: int
    sent_ms: int | None = None

    @property
    def moves(self) -> bool:
        """The relay would use another key or partition."""
        return bool(self.parts & MOVES)


class PartitionEvidence(NamedTuple):
    """The retained records in a partition that the journal's relay did not write.

    Attributes:
        records: those with an event id.
        without_row: those whose id is no event of the journal.
        has_old: a record is of an event from before `bridge init`.
        last_new: the highest `JournalEvent.row_index` among the others; None if there is none.
        without_id: the other records.
        last_offset: of the records that have a row; -1 if there is none.
    """

    records: int = 0
    without_row: int = 0
    has_old: bool = False
    last_new: int | None = None
    without_id: int = 0
    last_offset: int = -1


class ConnectorIndex(TempDatabase):
    """Matches records with events. Add the records, then the events, then call `match`."""

    def __init__(self, comparison: ContentRules) -> None:
        super().__init__(_TABLES)
        self.comparison = comparison

    def add_records(
        self, messages: Iterable[tuple[tuple[str, int, int], Message]], source: bytes
    ) -> Iterator[TopicRecord]:
        """Store other producers' records, and yield those of the relay with this ``ce_source``."""
        batch: list[tuple[object, ...]] = []
        for at, message in messages:
            record = record_of(message, at, source)
            if record.sequence_nr is not None:
                yield record
                continue
            topic, partition, offset = at
            theirs = self.comparison.reduce(
                partition, message.key(), message.value(), headers_of(message)
            )
            _, sent_ms = message.timestamp()
            batch.append((topic, record.event_id, offset, *theirs.digests(), theirs.form, sent_ms))
            if len(batch) == _BATCH:
                self._add_batch(batch)
        self._add_batch(batch)
        for statement in _RECORD_INDEXES:
            self._rows(statement)

    def records_of(self, topic: str, event_id: int | None) -> list[tuple[int, int, str, Digests]]:
        """Return the offset, timestamp and digests of an event's last record in each partition."""
        found = self._rows(_RECORDS_OF, (event_id, topic))
        return [(offset, ms, form, Digests._make(rest)) for offset, ms, form, *rest in found]

    def has_key_without_id(self, topic: str, key: int) -> bool:
        """Return whether a record without an event id has a key with this digest."""
        return bool(self._rows(f"SELECT 1 FROM {_WITHOUT_ID} LIMIT 1", (topic, key)))

    def last_without_id(self, topic: str, key: int, value: int) -> tuple[int, int] | None:
        """Return the partition and offset of the last such record with this value's digest."""
        query = f"SELECT part, off FROM {_WITHOUT_ID} AND value = ? ORDER BY off DESC LIMIT 1"
        return next(iter(self._rows(query, (topic, key, value))), None)

    def add_event(self, event: JournalEvent, match: Match | None) -> None:
        """Store an event of the journal, and its comparison with its record."""
        self._rows("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", event)
        if match is not None:
            row = (event.topic, event.event_id, int(match.parts), *match[1:3], event.before_init)
            self._rows("INSERT INTO matches VALUES (?, ?, ?, ?, ?, ?)", row)

    def match(self) -> None:
        """Leave every event that has a record to the connector, and choose the comparisons.

        Those of events from after `bridge init` count, or else the last of each partition.
        """
        for statement in (_EVENT_INDEX, _LEAVE_PUBLISHED, _KEEP_RECENT):
            self._rows(statement)

    def comparisons(self) -> tuple[dict[str, int], int, int]:
        """Count the comparisons in each topic, all differences, and those that `Match.moves`."""
        by_topic = dict(self._rows("SELECT topic, count(*) FROM matches GROUP BY topic"))
        query = f"SELECT count(*), total(parts & {MOVES:d} <> 0) FROM matches WHERE parts"
        [(different, moved)] = self._rows(query)
        return by_topic, different, int(moved)

    def samples(self, different: int, equal: int) -> list[tuple[str, int, Match]]:
        """Return topic, event id and result of so many comparisons of each outcome."""
        found = self._rows(_SAMPLES, (True, different)) + self._rows(_SAMPLES, (False, equal))
        return [(topic, id_, Match(Part(parts), *at)) for topic, id_, parts, *at in found]

    def leave(self, events: Iterable[ConnectorEvent]) -> None:
        """Leave further events to the connector."""
        self._insert("INSERT OR IGNORE INTO left_to_connector VALUES (?, ?, ?, ?)", events)

    def leave_superseded(self, topic: str, may_have_state: Callable[[bytes], bool]) -> None:
        """Leave a compacted topic's events up to their key's last record to the connector.

        A key without any record needs nothing up to its last tombstone.

        Args:
            may_have_state: whether consumers may know an entity of which this index has no record.
        """
        self._rows("CREATE INDEX IF NOT EXISTS events_by_entity ON events (topic, pid)")
        for pid, published, deleted in self._select(_ANCHORS, (topic,)):
            is_deleted = deleted is not None and not may_have_state(pid)
            self._rows(_LEAVE_UNTIL, (topic, pid, deleted if is_deleted else published))

    def left_to_connector(self) -> Iterator[ConnectorEvent]:
        """Return the events that the relay must not publish, by topic."""
        return map(ConnectorEvent._make, self._select("SELECT * FROM left_to_connector"))

    def unmatched(self) -> Iterator[JournalEvent]:
        """Return the events that are not left to the connector, in the order of publishing."""
        return map(JournalEvent._make, self._select(_UNMATCHED))

    def evidence(self) -> dict[PartitionId, PartitionEvidence]:
        """Describe the partitions that hold records of other producers.

        A record without a row counts as an old one of the connector only if it has the key of an
        event, and nothing shows that another service writes to its topic.
        """
        rows = self._rows(_EVIDENCE)
        # The connector writes in commit order, and every event since `bridge init` has a row.
        shared = {topic for topic, _, _, _, no_id, *_, after_new, _ in rows if no_id or after_new}
        found = {}
        for topic, partition, records, no_row, no_id, old, new, last, _, has_own_key in rows:
            has_old = bool(old or (has_own_key and topic not in shared))
            last_offset = -1 if last is None else last
            found[topic, partition] = PartitionEvidence(
                records, no_row, has_old, new, no_id, last_offset
            )
        return found

    def repetitions(self) -> int:
        """Count the records that repeat an earlier one."""
        distinct = "SELECT count(id) FROM (SELECT DISTINCT id, topic FROM records)"
        return int(self._rows(f"SELECT count(id) - ({distinct}) FROM records")[0][0])

    def other_topic(self) -> tuple[JournalEvent, str] | None:
        """Return a recent event whose record is in a topic that is not the event's, and that."""
        for *event, topic in self._rows(_OTHER_TOPIC):
            return JournalEvent._make(event), topic
        return None

    def repeated_id(self) -> JournalEvent | None:
        """Return an event that shares its id with an earlier one and with a record."""
        return next(map(JournalEvent._make, self._rows(_REPEATED_ID)), None)

    def _add_batch(self, batch: list[tuple[object, ...]]) -> None:
        self._insert("INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", batch)
        batch.clear()
