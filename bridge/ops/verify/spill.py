"""The rows and records of a comparison, sorted on disk."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from bridge.journals.ports.verify import Numbers, SourceEvent
from bridge.ops.verify.merge import ExpectedRecord, FoundRecord
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["Newest", "SeenEntities", "Spill"]

_TABLES = """
CREATE TABLE expected (
  topic INTEGER, pid BLOB, seq INTEGER, state INTEGER, gone INTEGER,
  payload INTEGER, type INTEGER, time INTEGER, shift INTEGER, rows INTEGER);
CREATE TABLE found (
  topic INTEGER, pid BLOB, seq INTEGER, part INTEGER, off INTEGER, late INTEGER,
  payload INTEGER, type INTEGER, time INTEGER, home INTEGER, era INTEGER);
CREATE TABLE unrouted (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE unexplained AS SELECT * FROM found;
CREATE TABLE set_aside (
  topic INTEGER, part INTEGER, off INTEGER, PRIMARY KEY (topic, part, off)) WITHOUT ROWID;
CREATE TABLE disordered (topic INTEGER, pid BLOB, PRIMARY KEY (topic, pid)) WITHOUT ROWID;
CREATE TABLE doubtful AS SELECT * FROM expected;
CREATE TABLE purged (
  pid BLOB, first INTEGER, last INTEGER, PRIMARY KEY (pid, first, last)) WITHOUT ROWID;
CREATE TABLE kept (pid BLOB PRIMARY KEY, kept_from INTEGER) WITHOUT ROWID;
CREATE TABLE rising (pid BLOB, seq INTEGER, id INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE connector (
  topic TEXT, pid BLOB, seq INTEGER, PRIMARY KEY (topic, pid, seq)) WITHOUT ROWID;
"""

_EXPECTED = """
SELECT topic, pid, seq, min(state), min(gone), max(payload), max(type), max(time), max(shift),
       sum(rows)
FROM expected GROUP BY topic, pid, seq ORDER BY topic, pid, seq
"""
_FOUND = "SELECT * FROM found ORDER BY topic, pid, seq, era, part, off"
_DISORDERED = """
SELECT f.* FROM found AS f CROSS JOIN disordered USING (topic, pid)
WHERE NOT EXISTS (
  SELECT 1 FROM set_aside AS s WHERE s.topic = f.topic AND s.part = f.part AND s.off = f.off)
ORDER BY topic, pid, era, part, off
"""
_UNEXPLAINED = """
SELECT u.*, coalesce(u.seq < kept.kept_from, 0) OR EXISTS (
  SELECT 1 FROM purged WHERE purged.pid = u.pid AND u.seq BETWEEN purged.first AND purged.last),
  EXISTS (SELECT 1 FROM unrouted WHERE unrouted.pid = u.pid AND unrouted.seq = u.seq)
FROM unexplained AS u LEFT JOIN kept USING (pid)
ORDER BY u.topic, u.pid, u.seq, u.part, u.off
"""
_LAST_ROW = """
SELECT seq, time FROM expected LEFT JOIN rising USING (pid, seq)
WHERE pid = ?1 AND topic = ?2 AND (payload IS NULL OR payload IN ({digests}))
ORDER BY ?3 * seq DESC, rising.id DESC, time DESC LIMIT 1
"""
_EXPECTED_VALUES = ", ".join("?" * len(ExpectedRecord._fields))
_FOUND_VALUES = ", ".join("?" * len(FoundRecord._fields))


class Newest(NamedTuple):
    """The highest sequence number and the latest time among some events of an entity."""

    sequence_nr: int
    time_ms: int | None


class Spill(TempDatabase):
    """Holds the expected and actual records of a comparison on disk until it is closed."""

    def __init__(self) -> None:
        super().__init__(_TABLES)

    def add_expected(self, entries: Iterable[ExpectedRecord]) -> None:
        """Store records that should be in the topics."""
        self._insert(f"INSERT INTO expected VALUES ({_EXPECTED_VALUES})", entries)

    def add_found(self, records: Iterable[FoundRecord]) -> None:
        """Store records that are in the topics."""
        self._insert(f"INSERT INTO found VALUES ({_FOUND_VALUES})", records)

    def add_record(self, record: FoundRecord) -> None:
        """Store one record that is in the topics."""
        self.add_found([record])

    def add_unexplained(self, record: FoundRecord) -> None:
        """Store a record that no row explains."""
        self._insert(f"INSERT INTO unexplained VALUES ({_FOUND_VALUES})", [record])

    def add_unrouted(self, entry: ExpectedRecord) -> None:
        """Store an event whose tags are unknown: it explains a record in any topic."""
        key = (entry.persistence_id, entry.sequence_nr)
        self._insert("INSERT OR IGNORE INTO unrouted VALUES (?, ?)", [key])

    def has_record(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Return whether any topic has a record of the event; the first call builds an index."""
        self._rows("CREATE INDEX IF NOT EXISTS found_by_event ON found (pid, seq)")
        key = (persistence_id, sequence_nr)
        return bool(self._rows("SELECT 1 FROM found WHERE pid = ? AND seq = ? LIMIT 1", key))

    def newest_record(self, topic: int, persistence_id: bytes) -> Newest | None:
        """Describe an entity's records in a topic; None without any."""
        self._rows("CREATE INDEX IF NOT EXISTS found_by_event ON found (pid, seq)")
        query = "SELECT max(seq), max(time) FROM found WHERE pid = ? AND topic = ?"
        [(number, time_ms)] = self._rows(query, (persistence_id, topic))
        return None if number is None else Newest(number, time_ms)

    def newest_row(
        self, topic: int, persistence_id: bytes, among: Sequence[int], *, by_number: bool
    ) -> Newest | None:
        """Describe its last row whose payload is unknown, or has one of these digests.

        Args:
            by_number: the rows have sequence numbers. Otherwise their ids or times sort them.
        """
        self._rows("CREATE INDEX IF NOT EXISTS expected_by_event ON expected (pid, seq)")
        query = _LAST_ROW.format(digests=", ".join(map(str, among)))
        return next(map(Newest._make, self._rows(query, (persistence_id, topic, by_number))), None)

    def noting_rising_ids(self, rows: Iterable[SourceEvent]) -> Iterator[SourceEvent]:
        """Pass the rows through, and store their ids for `rising_id`."""
        for row in rows:
            if row.rising_id is not None:
                self._rows(
                    "INSERT OR IGNORE INTO rising VALUES (?, ?, ?)", (*row[:2], row.rising_id)
                )
            yield row

    def rising_id(self, persistence_id: bytes, sequence_nr: int) -> int | None:
        """Return the `columns.id` of an event's row; None if there is no such row or column."""
        query = "SELECT id FROM rising WHERE pid = ? AND seq = ?"
        return next((id_ for (id_,) in self._rows(query, (persistence_id, sequence_nr))), None)

    def first_number_after(self, time_ms: int) -> int | None:
        """Return the lowest sequence number among the records of events after a time."""
        [(number,)] = self._rows("SELECT min(seq) FROM found WHERE time > ?", (time_ms,))
        return None if number is None else int(number)

    def add_connector_events(self, events: Iterable[tuple[str, bytes, int]]) -> None:
        """Store the topic, id and sequence number of events that a connector has published."""
        self._insert("INSERT OR IGNORE INTO connector VALUES (?, ?, ?)", events)

    def is_connector_event(self, event: tuple[str, bytes, int]) -> bool:
        """Return whether an event was passed to `add_connector_events`."""
        return bool(
            self._rows("SELECT 1 FROM connector WHERE (topic, pid, seq) = (?, ?, ?)", event)
        )

    def add_kept(self, kept: Iterable[tuple[bytes, int]]) -> None:
        """Store each entity's lowest retained sequence number."""
        self._insert("INSERT OR REPLACE INTO kept VALUES (?, ?)", kept)

    def add_purged(self, events: Iterable[Numbers]) -> None:
        """Store events that explain a record although there is no row for it."""
        self._insert("INSERT OR IGNORE INTO purged VALUES (?, ?, ?)", events)

    def add_unconfirmed(self, entry: ExpectedRecord) -> None:
        """Store an expected record that may be above the captured high watermark."""
        self._insert(f"INSERT INTO doubtful VALUES ({_EXPECTED_VALUES})", [entry])

    def add_disordered(self, topic: int, persistence_id: bytes) -> None:
        """Flag an entity whose records in a topic may be out of order."""
        self._insert("INSERT INTO disordered VALUES (?, ?)", [(topic, persistence_id)])

    def set_aside(self, record: FoundRecord) -> None:
        """Exclude a record from `disordered`, because it was already reported as another kind."""
        key = (record.topic, record.partition, record.offset)
        self._insert("INSERT OR IGNORE INTO set_aside VALUES (?, ?, ?)", [key])

    def unexplained_entities(self) -> Iterator[bytes]:
        """Yield the entities that have records without a row."""
        for (pid,) in self._select("SELECT DISTINCT pid FROM unexplained"):
            yield pid

    def unconfirmed(self) -> Iterator[ExpectedRecord]:
        """Return the entries of `add_unconfirmed`."""
        return map(ExpectedRecord._make, self._select("SELECT * FROM doubtful"))

    def expected(self) -> Iterator[ExpectedRecord]:
        """Return the expected records, sorted by key, each key once."""
        return map(ExpectedRecord._make, self._select(_EXPECTED))

    def found(self) -> Iterator[FoundRecord]:
        """Return the actual records, sorted by key."""
        return map(FoundRecord._make, self._select(_FOUND))

    def disordered(self) -> Iterator[FoundRecord]:
        """Return the records of flagged entities in offset order, except those set aside."""
        return map(FoundRecord._make, self._select(_DISORDERED))

    def unexplained(self) -> Iterator[tuple[FoundRecord, bool, bool]]:
        """Yield the records without a row for their topic, each with two possible explanations.

        The flags say that the application has deleted the row, and that the row's tags are unknown.
        """
        for *record, compacted, unrouted in self._select(_UNEXPLAINED):
            yield FoundRecord._make(record), bool(compacted), bool(unrouted)


class SeenEntities(TempDatabase):
    """A set of persistence ids on disk."""

    def __init__(self) -> None:
        super().__init__("CREATE TABLE seen (pid BLOB PRIMARY KEY) WITHOUT ROWID;")

    def distinct(self, entities: Iterable[bytes]) -> Iterator[bytes]:
        """Return each of the ids once."""
        self._insert("INSERT OR IGNORE INTO seen VALUES (?)", ((pid,) for pid in entities))
        return (pid for (pid,) in self._select("SELECT pid FROM seen"))
