"""Rows on disk, from their selection until a replay or a rebuild has sent them in order."""

import pickle
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, islice

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import (
    EncodedRowKey,
    JournalRow,
    UnreadableRow,
    new_row,
    persistence_id_bytes,
    with_fields,
)
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["RowSpool", "key_of", "pack_rows", "unpack_rows"]

_CHUNK_ROWS = 200
"""Rows are stored together, because a statement for each would cost more than sending it."""

# A stored row's address is its chunk and its index there. These stand in place of an address.
_LEFT_OUT = 2**62
"""The row was read, and is not selected."""
_EXPECTED = _LEFT_OUT + 1
"""The row was listed, and is to be read."""
_UNWANTED = _LEFT_OUT + 2
"""The row was listed, and need not be read."""

# Access is sequential, so a larger cache would only take memory.
_TABLES = """
PRAGMA cache_size = -1024;
CREATE TABLE chunks (id INTEGER PRIMARY KEY, rows BLOB);
CREATE TABLE sort_keys (address INTEGER, sort_key INTEGER);
CREATE TABLE seen (pid BLOB, seq INTEGER, address INTEGER);
CREATE TABLE events (
  pid BLOB, seq INTEGER, address INTEGER, rank INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE published (pid BLOB, seq INTEGER);
CREATE TABLE excepted (pid BLOB, seq INTEGER);
CREATE TABLE sent (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE ordered (address INTEGER, seq INTEGER);
"""
_UNREAD = f"FROM (SELECT pid, seq FROM seen GROUP BY pid, seq HAVING min(address) = {_EXPECTED})"

# The rows with a sort key get negative ranks, and so precede the others.
_SELECT = f"""
INSERT INTO events SELECT pid, seq, address, coalesce(rank, address) FROM (
  SELECT pid, seq, min(address) AS address FROM seen GROUP BY pid, seq
  HAVING min(address) < {_LEFT_OUT} AND (NOT ? OR max(address = {_EXPECTED})))
LEFT JOIN (
  SELECT address, -row_number() OVER (ORDER BY sort_key DESC, address DESC) AS rank FROM sort_keys
) USING (address)
"""
_WITHOUT_START = """
SELECT pid, min(seq) FROM seen WHERE pid IN (SELECT pid FROM events)
GROUP BY pid HAVING min(seq) > 1
"""
_OVERTAKEN = """
SELECT pid, seq FROM (SELECT pid, max(seq) AS head FROM sent GROUP BY pid)
CROSS JOIN events USING (pid) WHERE seq <= head
"""

# An event moves back until it follows its entity's lower sequence numbers.
_PUT_IN_ORDER = """
INSERT INTO ordered SELECT address, seq FROM events
ORDER BY max(rank) OVER (PARTITION BY pid ORDER BY seq ROWS UNBOUNDED PRECEDING), seq
"""
_PAGE = "SELECT address, seq FROM ordered WHERE rowid > ? ORDER BY rowid LIMIT ?"


def key_of(row: JournalRow) -> EncodedRowKey:
    """Return a row's key as records and the spool hold it."""
    return persistence_id_bytes(row.persistence_id), row.sequence_nr


def pack_rows(rows: Sequence[JournalRow]) -> bytes:
    """Pickle rows as columns, which is much faster. Only the unreadable ones keep their class."""
    unreadable = {index: row for index, row in enumerate(rows) if type(row) is UnreadableRow}
    return pickle.dumps((list(zip(*rows, strict=True)), unreadable))


def unpack_rows(packed: bytes) -> list[JournalRow]:
    """Reverse `pack_rows`."""
    columns, unreadable = pickle.loads(packed)
    rows = list(map(new_row, zip(*columns, strict=True)))
    for index, row in unreadable.items():
        rows[index] = row
    return rows


class RowSpool(TempDatabase):
    """Takes rows until `finish`. Its events can then be changed, until `put_in_order`."""

    def __init__(self) -> None:
        super().__init__(_TABLES)
        self._chunks = 0
        self._chunk = lru_cache(2)(self._read_chunk)
        self._is_listed = False
        self._unreadable_chunks: list[int] = []

    def limit_to(self, rows: Iterable[tuple[EncodedRowKey, bool]]) -> None:
        """List the journal's rows, each with whether it is wanted; `finish` takes only those.

        This step is optional.
        """
        self._is_listed = True
        self._note((*key, _EXPECTED if is_wanted else _UNWANTED) for key, is_wanted in rows)

    def expect(self, keys: Iterable[EncodedRowKey]) -> None:
        """Add wanted rows to those of `limit_to`, if that was called."""
        if self._is_listed:
            self._note((*key, _EXPECTED) for key in keys)

    def leave_out(self, keys: Iterable[EncodedRowKey]) -> None:
        """Note that these events have rows, whether or not `add` selects them."""
        self._note((*key, _LEFT_OUT) for key in keys)

    def add(
        self,
        rows: Sequence[JournalRow],
        selects: Callable[[JournalRow], bool],
        sort_key: Callable[[JournalRow], int] | None = None,
    ) -> None:
        """Store the selected rows. Of two with the same key, the first counts.

        Args:
            sort_key: puts the rows before all that have none. Those stay in the order of the calls.
        """
        kept = list(filter(selects, rows))
        if len(kept) < len(rows):
            self.leave_out(map(key_of, rows))

        # Sorted rows are read in any order, so each gets a chunk of its own.
        chunk_rows, step = (1, _CHUNK_ROWS) if sort_key else (_CHUNK_ROWS, 1)
        first = self._chunks * _CHUNK_ROWS
        addresses = range(first, first + len(kept) * step, step)
        placed = list(zip(addresses, kept, strict=True))
        self._note((persistence_id_bytes(row[0]), row[1], address) for address, row in placed)
        if sort_key:
            sort_keys = ((address, sort_key(row)) for address, row in placed)
            self._insert("INSERT INTO sort_keys VALUES (?, ?)", sort_keys)
        for at in range(0, len(kept), chunk_rows):
            self._store_chunk(kept[at : at + chunk_rows])

    def unread(self) -> Iterator[tuple[bytes, int, int]]:
        """Yield each entity that lacks expected rows, with the first and the last of them."""
        if self._is_listed:
            self._rows(f"CREATE TABLE gaps AS SELECT pid, min(seq), max(seq) {_UNREAD} GROUP BY 1")
            yield from self._select("SELECT * FROM gaps")

    def finish(self) -> tuple[int, int]:
        """Return the numbers of selected events, and of expected rows that were not added."""
        self._rows(_SELECT, (self._is_listed,))
        return self._count("FROM events"), self._count(_UNREAD) if self._is_listed else 0

    def first_unreadable(self) -> UnreadableRow | None:
        """Return a selected event that cannot be sent as it is stored."""
        stored = (row for id_ in self._unreadable_chunks for row in self._chunk(id_)[0])
        selected = (self.row_of(key_of(row)) for row in stored if type(row) is UnreadableRow)
        return next((row for row in selected if type(row) is UnreadableRow), None)

    def count_entities(self) -> int:
        """Count the entities that have rows, selected or not."""
        return self._count("FROM (SELECT DISTINCT pid FROM seen)")

    def count_rows_except(self, events: Iterable[EncodedRowKey]) -> int:
        """Count the rows, selected or not, that are none of these events."""
        self._insert("INSERT INTO excepted VALUES (?, ?)", events)
        return self._count("FROM (SELECT pid, seq FROM seen EXCEPT SELECT * FROM excepted)")

    def without_start(self) -> EncodedRowKey | None:
        """Return the first row of a selected entity that does not begin at sequence number 1."""
        return self._first(_WITHOUT_START)

    def without_row(self, published: Iterable[EncodedRowKey]) -> Iterator[EncodedRowKey]:
        """Yield the distinct events among these that were neither listed nor read."""
        self._insert("INSERT INTO published VALUES (?, ?)", published)
        return self._select("SELECT * FROM published EXCEPT SELECT pid, seq FROM seen")

    def events(self) -> Iterator[EncodedRowKey]:
        """Yield the selected events by key."""
        return self._select("SELECT pid, seq FROM events ORDER BY pid, seq")

    def row_of(self, key: EncodedRowKey) -> JournalRow | None:
        """Return a selected event."""
        found = self._rows("SELECT address, seq FROM events WHERE (pid, seq) = (?, ?)", key)
        return self._row_at(*found[0])[0] if found else None

    def is_last(self, key: EncodedRowKey) -> bool:
        """Return whether no later event of this entity is selected."""
        return not self._rows("SELECT 1 FROM events WHERE pid = ? AND seq > ? LIMIT 1", key)

    def renumber(self, key: EncodedRowKey, sequence_nr: int) -> None:
        """Send an event under another sequence number."""
        self._rows("UPDATE events SET seq = ? WHERE (pid, seq) = (?, ?)", (sequence_nr, *key))

    def remove(self, key: EncodedRowKey) -> None:
        """Do not send an event."""
        self._rows("DELETE FROM events WHERE (pid, seq) = (?, ?)", key)

    def drop(self, sent: Iterable[EncodedRowKey], *, with_earlier: bool) -> int:
        """Remove these events, and if asked their entities' earlier ones; return how many."""
        self._insert("INSERT OR IGNORE INTO sent VALUES (?, ?)", sent)
        dropped = _OVERTAKEN if with_earlier else "SELECT pid, seq FROM sent"
        self._rows(f"DELETE FROM events WHERE (pid, seq) IN ({dropped})")
        return int(self._rows("SELECT changes()")[0][0])

    def overtaken(self) -> EncodedRowKey | None:
        """Return a remaining event that is earlier than a sent one of its entity."""
        return self._first(_OVERTAKEN)

    def put_in_order(self) -> int:
        """Sort the events as `add` says, but each entity's by sequence number; return how many."""
        self._rows(_PUT_IN_ORDER)
        return self._count("FROM ordered")

    def page_at(self, start: int, limits: PageLimits) -> list[JournalRow]:
        """Return the next events after the first `start`."""
        page, page_bytes = [], 0
        for address, sequence_nr in self._select(_PAGE, (start, limits.max_rows)):
            row, row_bytes = self._row_at(address, sequence_nr)
            page.append(row)
            page_bytes += row_bytes
            if page_bytes >= limits.max_bytes:
                break
        return page

    def pages(self, limits: PageLimits) -> Iterator[list[JournalRow]]:
        """Yield all events in order."""
        start = 0
        while page := self.page_at(start, limits):
            yield page
            start += len(page)

    def _row_at(self, address: int, sequence_nr: int) -> tuple[JournalRow, int]:
        """Return a stored row with this sequence number, and about its size."""
        rows, average_bytes = self._chunk(address // _CHUNK_ROWS)
        row = rows[address % _CHUNK_ROWS]
        if row.sequence_nr != sequence_nr:
            row = with_fields(row, sequence_nr=sequence_nr)
        return row, average_bytes

    def _store_chunk(self, rows: Sequence[JournalRow]) -> None:
        if UnreadableRow in map(type, rows):
            self._unreadable_chunks.append(self._chunks)
        self._rows("INSERT INTO chunks VALUES (?, ?)", (self._chunks, pack_rows(rows)))
        self._chunks += 1

    def _read_chunk(self, id_: int) -> tuple[list[JournalRow], int]:
        [(packed,)] = self._rows("SELECT rows FROM chunks WHERE id = ?", (id_,))
        rows = unpack_rows(packed)
        return rows, len(packed) // len(rows)

    def _note(self, keys: Iterator[tuple[bytes, int, int]]) -> None:
        while len(some := list(islice(keys, _CHUNK_ROWS))) == _CHUNK_ROWS:
            values = ", ".join(["(?, ?, ?)"] * _CHUNK_ROWS)
            self._rows(f"INSERT INTO seen VALUES {values}", tuple(chain.from_iterable(some)))
        self._insert("INSERT INTO seen VALUES (?, ?, ?)", some)

    def _first(self, query: str) -> EncodedRowKey | None:
        return next(iter(self._rows(f"{query} LIMIT 1")), None)

    def _count(self, source: str) -> int:
        return int(self._rows(f"SELECT count(*) {source}")[0][0])
