"""An on-disk join of the connector's records with the journal's events, by event id."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple
from zlib import crc32

from bridge.envelope.cut_over import ConnectorEvent
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.audit.temp_database import TempDatabase
from bridge.ops.audit.topics import TopicRecord

__all__ = ["ConnectorIndex", "JournalEvent", "PartitionEvidence"]

_BATCH = 5_000

_TABLES = """
CREATE TABLE records (topic TEXT, id INTEGER, part INTEGER, off INTEGER, key INTEGER);
CREATE TABLE events (
  row_index INTEGER, topic TEXT, pid BLOB, seq INTEGER, id INTEGER, part INTEGER, key INTEGER,
  before_init INTEGER, time INTEGER);
CREATE TABLE left_to_connector (
  topic TEXT, pid BLOB, seq INTEGER, id INTEGER, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""
_INDEXES = (
    "CREATE INDEX records_by_id ON records (topic, id)",
    "CREATE INDEX events_by_id ON events (topic, id)",
)
_HAS_RECORD = "EXISTS (SELECT 1 FROM records AS r WHERE r.topic = e.topic AND r.id = e.id)"
_LEAVE_PUBLISHED = f"""
INSERT OR IGNORE INTO left_to_connector
SELECT topic, pid, seq, id FROM events AS e WHERE {_HAS_RECORD}
"""
_EVIDENCE = """
SELECT r.topic, r.part, count(*), count(*) - count(e.row_index), max(coalesce(e.before_init, 1)),
       max(CASE WHEN NOT e.before_init THEN e.row_index END)
FROM records AS r LEFT JOIN events AS e USING (topic, id) GROUP BY r.topic, r.part
"""
_OTHER_PLACEMENT = """
SELECT e.*, r.part, r.off FROM events AS e JOIN records AS r USING (topic, id)
WHERE (e.key <> r.key OR e.part <> r.part) AND (NOT e.before_init OR (r.topic, r.part, r.off) IN (
  SELECT topic, part, max(off) FROM records GROUP BY topic, part))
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
        key: the CRC-32 of the key that the relay would give it.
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

    def __str__(self) -> str:
        pid = self.persistence_id.decode("utf-8", "backslashreplace")
        return f"{pid!r}/{self.sequence_nr} in {self.topic}"


class PartitionEvidence(NamedTuple):
    """The connector's retained records in a partition.

    Attributes:
        without_row: the records whose rows were deleted before `bridge init`.
        has_old: a record is of an event from before `bridge init`.
        last_new: the highest `JournalEvent.row_index` among the others; None if there is none.
    """

    records: int = 0
    without_row: int = 0
    has_old: bool = False
    last_new: int | None = None


class ConnectorIndex(TempDatabase):
    """Matches records with events. Add the records, then the events, then call `match`.

    Attributes:
        last_without_id: the partitions whose last record from another producer has no event id.
    """

    def __init__(self) -> None:
        super().__init__(_TABLES)
        self.last_without_id: dict[PartitionId, int] = {}

    def add_records(self, records: Iterable[TopicRecord]) -> Iterator[TopicRecord]:
        """Store the connector's records, and yield the relay's."""
        batch: list[tuple[object, ...]] = []
        for record in records:
            topic, partition, offset, key, *_ = record
            if record.sequence_nr is not None:
                yield record
            elif record.event_id is None:
                self.last_without_id[topic, partition] = offset
            else:
                self.last_without_id.pop((topic, partition), None)
                batch.append((topic, record.event_id, partition, offset, crc32(key or b"")))
                if len(batch) == _BATCH:
                    self._add_batch(batch)
        self._add_batch(batch)

    def add_events(self, events: Iterable[JournalEvent]) -> None:
        """Store the journal's events."""
        self._insert("INSERT INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", events)

    def match(self) -> None:
        """Leave every event that has a record to the connector."""
        for statement in (*_INDEXES, _LEAVE_PUBLISHED):
            self._rows(statement)

    def leave(self, events: Iterable[ConnectorEvent]) -> None:
        """Leave further events to the connector."""
        self._insert("INSERT OR IGNORE INTO left_to_connector VALUES (?, ?, ?, ?)", events)

    def left_to_connector(self) -> Iterator[ConnectorEvent]:
        """Return the events that the relay must not publish, by topic."""
        return map(ConnectorEvent._make, self._select("SELECT * FROM left_to_connector"))

    def unmatched(self) -> Iterator[JournalEvent]:
        """Return the events that are not left to the connector, in the order of publishing."""
        return map(JournalEvent._make, self._select(_UNMATCHED))

    def evidence(self) -> dict[PartitionId, PartitionEvidence]:
        """Describe the partitions that hold records of the connector."""
        return {(t, p): PartitionEvidence(*rest) for t, p, *rest in self._rows(_EVIDENCE)}

    def repetitions(self) -> int:
        """Count the records that repeat an earlier one."""
        distinct = "SELECT count(*) FROM (SELECT DISTINCT topic, id FROM records)"
        return int(self._rows(f"SELECT count(*) - ({distinct}) FROM records")[0][0])

    def other_placement(self) -> tuple[JournalEvent, int, int] | None:
        """Return a recent event whose record has another key or partition, and its location.

        Older records may be from before the topic got more partitions.
        """
        for *event, partition, offset in self._rows(_OTHER_PLACEMENT):
            return JournalEvent._make(event), partition, offset
        return None

    def repeated_id(self) -> JournalEvent | None:
        """Return an event that shares its id with an earlier one and with a record."""
        return next(map(JournalEvent._make, self._rows(_REPEATED_ID)), None)

    def _add_batch(self, batch: list[tuple[object, ...]]) -> None:
        self._insert("INSERT INTO records VALUES (?, ?, ?, ?, ?)", batch)
        batch.clear()
