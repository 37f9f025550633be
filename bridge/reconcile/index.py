"""The rows and the records of one comparison, in a temporary database.

A comparison adds both, lets matchers pair them, and then reads the few that have no equal partner.
So an event that is in order passes through Python only when it is added.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum
from itertools import chain, islice
from typing import Any, NamedTuple

from bridge.core.compare.identity import IdKind, RecordFacts, RowFacts
from bridge.core.compare.order import OrderFacts
from bridge.reconcile.temp_database import TempDatabase

__all__ = [
    "IN_TOPIC",
    "IS_EQUAL",
    "IS_PRESENT",
    "NO_TOPIC",
    "EventInTopic",
    "Index",
    "Origin",
    "Pairing",
    "RecordEntry",
    "RecordState",
    "RowEntry",
]

EventInTopic = tuple[str, bytes, int]
"""Topic, persistence id and sequence number."""

NO_TOPIC = ""
"""The topic of a row that has none, or whose tags cannot be read."""


class Origin(IntEnum):
    """Where an entry of the table ``records`` was found."""

    TOPIC = 0
    """A relay's record, in the offsets that are compared."""
    LATER = 1
    """A relay's record above those offsets."""
    FOREIGN = 2
    """Another producer's record. It has no sequence number, and its key stands for the entity."""
    DEAD_LETTER = 3
    LOG = 4
    """An event after the cursors, which a relay may have yet to publish."""
    CUT_OVER = 5
    """An event that a cut-over has left to the former producer."""
    SKIPPED = 6
    """An event that lacks a record, and is not to be published."""
    CONFIRMED = 7
    """An event whose record was found, for a later comparison that has less evidence."""
    OLD_ROW = 8
    """A row that may predate `start: now`. It has only an entity and an event id."""


class RecordState(IntEnum):
    """What explains a record."""

    FREE = 0
    TAKEN = 1
    """A row is its event."""
    SURPLUS = 2
    """A row has its sequence number, but is another event, or has a record already."""
    PURGED = 3
    """Its event is known to have been published, and only then deleted."""
    DELETED = 4
    """The application has deleted its entity's events up to a later one."""


class Pairing(IntEnum):
    """What the matchers have found for a row."""

    NONE = 0
    EQUAL = 1
    """A record has its id, payload, type and time."""
    SAME = 2
    """A record is its event, although a type or a time differs or is unknown."""
    REWRITTEN = 3
    """A record is its event, but the row's payload has changed since."""
    UNKNOWN = 4
    """A record may be its event, or an earlier one with the same id."""
    OTHER = 5
    """A record of a different event has its sequence number."""

    @property
    def is_present(self) -> bool:
        """Whether a record is the row's event."""
        return self in (Pairing.EQUAL, Pairing.SAME, Pairing.REWRITTEN)


class RecordEntry(NamedTuple):
    """A record, or an event that is known in another way; see `Origin`.

    Attributes:
        late: it is marked as breaking its entity's order.
        payload, event_type, time_ms: see `RecordContent`.
        event_id: the digest of its event id.
        rising_id: its row's `columns.id`, if a header has that.
        era: in a topic that has grown, the partition count at its time. It sorts before `offset`.
        is_misplaced: its key belongs in another partition.
        problem: why another producer's record has no sequence number.
        form, headers, content: of another producer's record; see `foreign_entry`.
    """

    topic: str
    pid: bytes
    sequence_nr: int
    partition: int = 0
    offset: int = 0
    late: int = 0
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    event_id: int | None = None
    rising_id: int | None = None
    era: int = 0
    is_misplaced: int = 0
    problem: str | None = None
    form: str | None = None
    headers: int | None = None
    content: int | None = None
    origin: int = int(Origin.TOPIC)
    state: int = int(RecordState.FREE)
    rowid: int | None = None

    @property
    def event(self) -> EventInTopic:
        return self.topic, self.pid, self.sequence_nr

    def facts(self, id_: int | None) -> RecordFacts:
        """Return its evidence, with the sequence number or the event id as the id."""
        return RecordFacts(id_, self.payload, self.event_type, self.time_ms)


class RowEntry(NamedTuple):
    """A row in one of its topics. A command fills in only the fields that it needs.

    Attributes:
        state, gone: see `SourceRow`.
        payload, event_type, time_ms, shift_ms: see `RowFacts`.
        event_id, is_uuid: the digest of its event id, and that id's kind.
        rank: its place in the order of reading. The entries of one row share it.
        copies: how many rows of the table have this entity and sequence number.
        by_id_alone: a record with its sequence number or event id is its event, whatever it holds.
        foreign_id: the digest of the event id that a former producer's record would have.
        published_id: its rising id, if its records have that too.
        order_nr, predates_init, rising_id, order_time_ms: see `OrderFacts`.
        is_uncertain: its sequence number may be that of another event.
        is_doubtful: nothing shows which event of its key a compacted topic must end on.
        is_proven: the clean-up may take it for published, although no record equals it.
        fingerprint: identifies it when the journal is read again.
        id_text, receipt, tags: its event id, its key for the clean-up, and its tags as JSON.
        key, partition: where the relay would put it; no partition if the topic does not exist.
        position: rises in a poller's order.
        is_resumed: a relay has published it, whatever a former producer has done.
        content, differences: that of the former producer's equal records, and the `Part`s in which
            the record with its id differs.
        record: the `RecordEntry.rowid` that `pairing` is about.
    """

    topic: str
    pid: bytes
    sequence_nr: int
    state: int = 0
    gone: int = 0
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    shift_ms: int = 0
    event_id: int | None = None
    is_uuid: int = 0
    rank: int = 0
    copies: int = 1
    by_id_alone: int = 0
    foreign_id: int | None = None
    published_id: int | None = None
    order_nr: int | None = None
    predates_init: bool | None = None
    rising_id: int | None = None
    order_time_ms: int | None = None
    is_backfill: int = 0
    is_tombstone: int = 0
    is_uncertain: int = 0
    is_doubtful: int = 0
    is_proven: int = 0
    fingerprint: int | None = None
    id_text: str | None = None
    receipt: str | None = None
    tags: str | None = None
    key: bytes | None = None
    partition: int | None = None
    position: int = 0
    is_resumed: int = 0
    content: int | None = None
    differences: int | None = None
    pairing: int = int(Pairing.NONE)
    record: int | None = None
    rowid: int | None = None

    @property
    def event(self) -> EventInTopic:
        return self.topic, self.pid, self.sequence_nr

    @property
    def order(self) -> OrderFacts:
        return OrderFacts(self.order_nr, self.predates_init, self.rising_id, self.order_time_ms)

    @property
    def id_facts(self) -> RowFacts:
        """Its evidence, with the event id as the id."""
        kind = IdKind.UUID if self.is_uuid else IdKind.COUNTER
        return RowFacts(
            kind, self.event_id, self.payload, self.event_type, self.time_ms, self.shift_ms
        )

    @property
    def number_facts(self) -> RowFacts:
        """Its evidence, with the sequence number as the id."""
        if self.by_id_alone:
            return RowFacts(IdKind.SEQUENCE_NUMBER, self.sequence_nr)
        return self.id_facts._replace(id_kind=IdKind.SEQUENCE_NUMBER, id=self.sequence_nr)


IN_TOPIC = f"origin = {Origin.TOPIC:d}"
IS_PRESENT = f"pairing IN ({Pairing.EQUAL:d}, {Pairing.SAME:d}, {Pairing.REWRITTEN:d})"

IS_EQUAL = """(
  (rows.payload IS NULL OR rows.payload = records.payload)
  AND (rows.event_type IS NULL OR rows.event_type = records.event_type)
  AND (rows.time_ms IS NULL OR records.time_ms - rows.time_ms IN (0, rows.shift_ms)))"""
"""Holds if a record has all of a row's known content. With the row's id, it is then its event."""

_BLOCK_ENTRIES = 25
"""Entries in one INSERT, which saves a third of the time. Old SQLite takes only 999 values."""

_OF_KEY = "pid = ? AND topic = ?"
_OF_EVENT = "topic = ? AND pid = ? AND sequence_nr = ?"


def _table(name: str, entry: type[RecordEntry | RowEntry]) -> str:
    """Return the statement that creates a column for each field, with the field's default."""
    columns = [
        f"{field} DEFAULT {default}" if (default := entry._field_defaults.get(field)) is not None
        else field
        for field in entry._fields[:-1]
    ]  # fmt: skip
    return f"CREATE TABLE {name} ({', '.join(columns)}, rowid INTEGER PRIMARY KEY);"


class Index(TempDatabase):
    """The tables ``records`` and ``rows``, whose columns are the fields of their entries.

    Each index of a table is built when it is first needed, which is faster than keeping it up.
    """

    def __init__(self) -> None:
        super().__init__(_table("records", RecordEntry) + _table("rows", RowEntry))
        self._sorted: set[tuple[str, str]] = set()

    def add(self, table: str, columns: str, entries: Iterable[tuple[object, ...]]) -> None:
        """Store entries that have a value for each of the columns, which commas separate."""
        marks = f"({', '.join('?' for _ in columns.split(','))})"
        insert_one = f"INSERT INTO {table} ({columns}) VALUES {marks}"
        insert_block = insert_one + f", {marks}" * (_BLOCK_ENTRIES - 1)
        rest = iter(entries)
        while len(block := list(islice(rest, _BLOCK_ENTRIES))) == _BLOCK_ENTRIES:
            self._rows(insert_block, tuple(chain.from_iterable(block)))
        self._insert(insert_one, block)

    def add_records(self, records: Iterable[RecordEntry]) -> None:
        """Store whole entries. It is slower than `add`."""
        self.add("records", ", ".join(RecordEntry._fields[:-1]), (r[:-1] for r in records))

    def add_rows(self, rows: Iterable[RowEntry]) -> None:
        """Store whole entries. It is slower than `add`."""
        self.add("rows", ", ".join(RowEntry._fields[:-1]), (row[:-1] for row in rows))

    def note(self, origin: Origin, events: Iterable[EventInTopic]) -> None:
        """Store events of which only the topic, the entity and the sequence number are known."""
        entries = ((*event, int(origin)) for event in events)
        self.add("records", "topic, pid, sequence_nr, origin", entries)

    def sort(self, table: str, columns: str) -> None:
        """Build an index of these columns, unless it exists."""
        if (table, columns) not in self._sorted:
            self._rows(f"CREATE INDEX sorted_{len(self._sorted)} ON {table} ({columns})")
            self._sorted.add((table, columns))

    def sort_by_number(self, table: str = "records") -> None:
        self.sort(table, "pid, topic, sequence_nr")

    def execute(self, statement: str, *values: object) -> None:
        self._rows(statement, values)

    def execute_each(self, statement: str, values: Iterable[tuple[object, ...]]) -> None:
        self._insert(statement, values)

    def select(self, query: str, *values: object) -> Iterator[tuple[Any, ...]]:
        return self._select(query, values)

    def count(self, table: str, condition: str, *values: object) -> int:
        [(count,)] = self._rows(f"SELECT count(*) FROM {table} WHERE {condition}", values)
        return int(count)

    def has(self, table: str, condition: str, *values: object) -> bool:
        return bool(self._rows(f"SELECT 1 FROM {table} WHERE {condition} LIMIT 1", values))

    def records(self, condition: str, *values: object) -> Iterator[RecordEntry]:
        """Yield the records that meet a condition, which may end with ``ORDER BY``."""
        found = self._select(f"SELECT * FROM records WHERE {condition}", values)
        return map(RecordEntry._make, found)

    def rows(self, condition: str, *values: object) -> Iterator[RowEntry]:
        """Yield the rows that meet a condition, which may end with ``ORDER BY``."""
        return map(RowEntry._make, self._select(f"SELECT * FROM rows WHERE {condition}", values))

    def first_record(self, condition: str, *values: object) -> RecordEntry | None:
        return next(self.records(f"{condition} LIMIT 1", *values), None)

    def first_row(self, condition: str, *values: object) -> RowEntry | None:
        return next(self.rows(f"{condition} LIMIT 1", *values), None)

    def update(self, entry: RecordEntry | RowEntry, **fields: int | None) -> None:
        """Change the stored fields of an entry that a query has returned."""
        table = "rows" if isinstance(entry, RowEntry) else "records"
        changes = ", ".join(f"{field} = ?" for field in fields)
        self.execute(f"UPDATE {table} SET {changes} WHERE rowid = ?", *fields.values(), entry.rowid)

    def records_of(self, event: EventInTopic, origin: Origin = Origin.TOPIC) -> list[RecordEntry]:
        """Return an event's records in their order; those in the right partition come first."""
        self.sort_by_number()
        order = "is_misplaced, era, partition, offset"
        return list(self.records(f"{_OF_EVENT} AND origin = {origin:d} ORDER BY {order}", *event))

    def is_known(self, event: EventInTopic, *origins: Origin) -> bool:
        """Return whether an event was found in one of these places."""
        self.sort_by_number()
        among = ", ".join(f"{origin:d}" for origin in origins)
        return self.has("records", f"{_OF_EVENT} AND origin IN ({among})", *event)

    def has_key(self, topic: str, key: bytes, origin: Origin) -> bool:
        """Return whether a topic has a record with this key from this origin."""
        self.sort_by_number()
        return self.has("records", f"{_OF_KEY} AND origin = {origin:d}", key, topic)

    def last_record(self, topic: str, pid: bytes) -> RecordEntry | None:
        """Return an entity's last record from a relay."""
        self.sort_by_number()
        return self.first_record(f"{_OF_KEY} AND {IN_TOPIC} ORDER BY offset DESC", pid, topic)

    def partition_of_earlier(self, event: EventInTopic) -> int | None:
        """Return the partition of an earlier event of the entity that is not marked late."""
        self.sort_by_number()
        topic, pid, sequence_nr = event
        condition = f"{_OF_KEY} AND sequence_nr < ? AND {IN_TOPIC} AND NOT late"
        earlier = self.first_record(f"{condition} ORDER BY sequence_nr", pid, topic, sequence_nr)
        return earlier and earlier.partition
