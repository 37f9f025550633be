"""A journal's events on disk, from their selection until a rebuild has applied them."""

import pickle
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from bridge.core.model.rows import EncodedRowKey
from bridge.envelope.inbound import InboundRecord
from bridge.envelope.outbound import OutboundRecord
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["EventSpool", "SpooledEvent"]

_TABLES = """
CREATE TABLE keys (pid BLOB, seq INTEGER, due INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE events (
    pid BLOB, seq INTEGER, place INTEGER, time INTEGER, topic TEXT, part INTEGER, problem TEXT,
    record BLOB, UNIQUE (pid, seq));
CREATE TABLE later (
    pid BLOB, seq INTEGER, topic TEXT, late INTEGER, PRIMARY KEY (pid, seq, topic)) WITHOUT ROWID;
CREATE TABLE earlier (
    pid BLOB, seq INTEGER, topic TEXT, part INTEGER, at INTEGER, late INTEGER,
    PRIMARY KEY (pid, seq, topic)) WITHOUT ROWID;
CREATE TABLE ordered (event INTEGER);
"""

_ADD = """
INSERT OR IGNORE INTO events SELECT pid, seq, ?, ?, ?, ?, ?, ? FROM keys
WHERE pid = ? AND seq = ? AND due
"""

_UNREAD = "FROM keys LEFT JOIN events USING (pid, seq) WHERE due AND events.rowid IS NULL"

# A record from before its entity's last applied event must be a duplicate, or it would fail.
_LEAVE_TO_TOPICS = """
WITH kept AS (
    SELECT pid, max(seq) AS head FROM events LEFT JOIN later USING (pid, seq, topic)
    WHERE pid IN (SELECT pid FROM later) AND topic IS NOT NULL AND late IS NULL GROUP BY pid)
DELETE FROM events WHERE rowid IN (
    SELECT events.rowid
    FROM later CROSS JOIN events USING (pid, seq, topic) LEFT JOIN kept USING (pid)
    WHERE late OR head IS NULL OR seq > head)
"""

# An event moves back until it follows its entity's lower sequence numbers. NULL sorts first.
_ORDER = """
INSERT INTO ordered SELECT id FROM (
    SELECT id, seq, max(slot) OVER (PARTITION BY pid ORDER BY seq) AS moved FROM (
        SELECT rowid AS id, pid, seq, row_number() OVER (ORDER BY place, time, rowid) AS slot
        FROM events WHERE topic IS NOT NULL))
ORDER BY moved, seq
"""

_PAGE_BYTES = 8 * 1024 * 1024
_ENTITIES_AT_ONCE = 1_000


class SpooledEvent(NamedTuple):
    """An event that was read from the journal.

    Attributes:
        place: its rank in the commit order; None if only its time is known.
        record: its record for the topic that the projection takes it from; None without one.
        problem: why it should have a record, and has none.
    """

    key: EncodedRowKey
    place: int | None
    time_ms: int
    record: OutboundRecord | None
    problem: str | None = None


class EventSpool(TempDatabase):
    """Takes the keys, then the events and the records after the cut, and is then put in order.

    Attributes:
        count: the number of events to apply, once they are in order.
    """

    def __init__(self) -> None:
        super().__init__(_TABLES)
        self.count = 0

    def add_keys(self, keys: Iterable[tuple[bytes, int, bool]]) -> None:
        """Add the keys of all rows, each with whether the rebuild may need its event."""
        self._insert(
            "INSERT INTO keys VALUES (?, ?, ?) "
            "ON CONFLICT (pid, seq) DO UPDATE SET due = max(due, excluded.due)",
            keys,
        )

    def withhold(self, ranges: Iterable[tuple[bytes, int, int]]) -> None:
        """Leave out entities' events from a first to a last sequence number."""
        self._insert("UPDATE keys SET due = 0 WHERE pid = ? AND seq BETWEEN ? AND ?", ranges)

    def has_row(self, key: EncodedRowKey) -> bool:
        """Return whether the journal has this event."""
        return bool(self._rows("SELECT 1 FROM keys WHERE pid = ? AND seq = ?", key))

    def without_start(self) -> EncodedRowKey | None:
        """Return the first event of a needed entity that does not begin at sequence number 1."""
        return self._first(
            "SELECT pid, min(seq) FROM keys GROUP BY pid HAVING min(seq) > 1 AND max(due)"
        )

    def add_events(self, events: Iterable[SpooledEvent]) -> None:
        """Keep those that are needed, and were not added before."""
        self._insert(_ADD, map(_row, events))

    def unread(self) -> Iterator[tuple[bytes, int, int]]:
        """Yield each entity that lacks needed events, with the first and the last of them."""
        query = f"SELECT pid, min(seq), max(seq) {_UNREAD} AND pid >= ? GROUP BY pid LIMIT ?"
        after = b""
        while found := self._rows(query, (after, _ENTITIES_AT_ONCE)):
            yield from found
            after = found[-1][0] + b"\0"

    def first_unread(self) -> EncodedRowKey | None:
        """Return a needed event that was not added."""
        return self._first(f"SELECT pid, seq {_UNREAD}")

    def first_problem(self) -> str | None:
        """Return why some needed event has no record."""
        found = self._rows("SELECT problem FROM events WHERE problem IS NOT NULL LIMIT 1")
        return str(found[0][0]) if found else None

    def add_later(self, records: Iterable[tuple[bytes, int, str, int]]) -> None:
        """Add the key, topic and lateness of records that the workers will read."""
        self._insert("INSERT OR IGNORE INTO later VALUES (?, ?, ?, ?)", records)

    def add_earlier(
        self, key: EncodedRowKey, topic: str, partition: int, offset: int, late: int
    ) -> None:
        """Add a record before the cut, unless it repeats one."""
        values = (*key, topic, partition, offset, late)
        self._rows("INSERT OR IGNORE INTO earlier VALUES (?, ?, ?, ?, ?, ?)", values)

    def earlier_record(self, key: EncodedRowKey, topic: str) -> tuple[int, int, int] | None:
        """Return the partition, offset and lateness of an event's record, if it is retained."""
        query = "SELECT part, at, late FROM earlier WHERE pid = ? AND seq = ? AND topic = ?"
        return next(iter(self._rows(query, (*key, topic))), None)

    def put_in_order(self) -> None:
        """Drop the events that the workers will apply, and number the others."""
        self._rows(_LEAVE_TO_TOPICS)
        self._rows(_ORDER)
        [(self.count,)] = self._rows("SELECT count(*) FROM ordered")

    def records(self, offset: int, limit: int) -> list[InboundRecord]:
        """Return the next records from an offset on. Offsets run from `-count` to -1."""
        found: list[InboundRecord] = []
        size = 0
        for topic, partition, record in self._select(
            "SELECT topic, part, record FROM ordered CROSS JOIN events ON events.rowid = event "
            f"WHERE ordered.rowid > {offset + self.count:d} ORDER BY ordered.rowid LIMIT {limit:d}"
        ):
            found.append(
                InboundRecord(topic, partition, offset + len(found), *pickle.loads(record))
            )
            if (size := size + len(record)) > _PAGE_BYTES:
                break
        return found

    def heads(self) -> Iterator[tuple[str, int, bytes, int, int]]:
        """Yield topic, partition, entity, and its last number and time there, in this order."""
        return self._select(
            "SELECT topic, part, pid, max(seq), max(time) FROM events WHERE topic IS NOT NULL "
            "GROUP BY topic, part, pid ORDER BY topic, part, pid"
        )

    def _first(self, query: str) -> EncodedRowKey | None:
        return next(((pid, seq) for pid, seq in self._rows(f"{query} LIMIT 1")), None)


def _row(event: SpooledEvent) -> tuple[object, ...]:
    key, place, time_ms, record, problem = event
    if record is None:
        return place, time_ms, None, None, problem, None, *key
    headers = [(name, v.encode() if isinstance(v, str) else v) for name, v in record.headers]
    stored = pickle.dumps((record.key, record.value, headers))
    return place, time_ms, record.topic, record.partition, None, stored, *key
