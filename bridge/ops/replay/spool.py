"""A replay's rows on disk, where they are put in order and compared with the target topic."""

import pickle
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import chain, islice

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import EncodedRowKey, JournalRow, new_row, persistence_id_bytes
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["RowSpool"]

_CHUNK_ROWS = 200
"""Rows are stored together, because a statement for each would cost more than sending it."""

_LEFT_OUT, _LISTED = 2**62, 2**62 + 1
"""In place of the number of a stored row: it is not selected, or only its key is known."""

# Access is sequential, so a larger cache would only take memory.
_TABLES = """
PRAGMA cache_size = -1024;
CREATE TABLE chunks (id INTEGER PRIMARY KEY, rows BLOB);
CREATE TABLE seen (pid BLOB, seq INTEGER, number INTEGER);
CREATE TABLE events (pid BLOB, seq INTEGER, number INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
CREATE TABLE published (pid BLOB, seq INTEGER);
CREATE TABLE sent (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
"""
_UNREAD = f"FROM (SELECT pid, seq FROM seen GROUP BY pid, seq HAVING min(number) = {_LISTED})"
_SELECT = f"""
INSERT INTO events SELECT pid, seq, min(number) FROM seen GROUP BY pid, seq
HAVING min(number) < {_LEFT_OUT} AND (NOT ? OR max(number) = {_LISTED})
"""
_EVENTS = """
SELECT pid, seq, EXISTS (SELECT 1 FROM published AS p WHERE (p.pid, p.seq) = (e.pid, e.seq))
FROM events AS e ORDER BY pid, seq
"""
_OVERTAKEN = """
SELECT pid, seq FROM (SELECT pid, max(seq) AS head FROM sent GROUP BY pid)
CROSS JOIN events USING (pid) WHERE seq <= head
"""
# An event moves back until it follows its entity's lower sequence numbers.
_ORDERED = """
SELECT number, seq FROM events
ORDER BY max(number) OVER (PARTITION BY pid ORDER BY seq ROWS UNBOUNDED PRECEDING), seq
"""


class RowSpool(TempDatabase):
    """Its methods are called in the order of their definitions."""

    def __init__(self) -> None:
        super().__init__(_TABLES)
        self._chunks = 0
        self._is_listed = False

    def limit_to(self, keys: Iterable[EncodedRowKey]) -> None:
        """Expect the rows with these keys, and ignore all others. This step is optional."""
        self._is_listed = True
        self._note((*key, _LISTED) for key in keys)

    def expect(self, rows: Sequence[JournalRow]) -> None:
        """Add rows to those of `limit_to`, if that was called."""
        if self._is_listed:
            self.limit_to((persistence_id_bytes(row[0]), row[1]) for row in rows)

    def leave_out(self, keys: Iterable[EncodedRowKey]) -> None:
        """Note that these events have rows, whether or not `add` selects them."""
        self._note((*key, _LEFT_OUT) for key in keys)

    def add(self, rows: Sequence[JournalRow], selects: Callable[[JournalRow], bool]) -> None:
        """Store the selected rows. Of two with the same key, the first counts."""
        kept = list(filter(selects, rows))
        if len(kept) < len(rows):
            self.leave_out((persistence_id_bytes(row[0]), row[1]) for row in rows)
        numbered = enumerate(kept, self._chunks * _CHUNK_ROWS)
        self._note((persistence_id_bytes(row[0]), row[1], number) for number, row in numbered)
        for at in range(0, len(kept), _CHUNK_ROWS):
            columns = list(zip(*kept[at : at + _CHUNK_ROWS], strict=True))
            self._rows("INSERT INTO chunks VALUES (?, ?)", (self._chunks, pickle.dumps(columns)))
            self._chunks += 1

    def unread(self) -> Iterator[tuple[bytes, int, int]]:
        """Yield each entity that lacks expected rows, with the first and the last of them."""
        if self._is_listed:
            self._rows(f"CREATE TABLE gaps AS SELECT pid, min(seq), max(seq) {_UNREAD} GROUP BY 1")
            yield from self._select("SELECT * FROM gaps")

    def finish(self) -> tuple[int, int]:
        """Return the numbers of selected events, and of expected rows that were not added."""
        self._rows(_SELECT, (self._is_listed,))
        return self._count("FROM events"), self._count(_UNREAD) if self._is_listed else 0

    def count_without_row(self, published: Iterable[EncodedRowKey]) -> int:
        """Count the distinct events among these that were neither expected nor read."""
        self._insert("INSERT INTO published VALUES (?, ?)", published)
        return self._count("FROM (SELECT * FROM published EXCEPT SELECT pid, seq FROM seen)")

    def events(self) -> Iterator[tuple[bytes, int, bool]]:
        """Yield the selected events by key, and whether `count_without_row` was given each."""
        self._rows("CREATE INDEX published_event ON published (pid, seq)")
        return self._select(_EVENTS)

    def renumber(self, key: EncodedRowKey, sequence_nr: int | None) -> None:
        """Send an event under another sequence number; with None, do not send it."""
        if sequence_nr is None:
            self._rows("DELETE FROM events WHERE (pid, seq) = (?, ?)", key)
        else:
            self._rows("UPDATE events SET seq = ? WHERE (pid, seq) = (?, ?)", (sequence_nr, *key))

    def drop(self, sent: Iterable[EncodedRowKey], *, with_earlier: bool) -> int:
        """Remove these events, and if asked their entities' earlier ones; return how many."""
        self._insert("INSERT OR IGNORE INTO sent VALUES (?, ?)", sent)
        dropped = _OVERTAKEN if with_earlier else "SELECT pid, seq FROM sent"
        self._rows(f"DELETE FROM events WHERE (pid, seq) IN ({dropped})")
        return int(self._rows("SELECT changes()")[0][0])

    def overtaken(self) -> EncodedRowKey | None:
        """Return a remaining event that is earlier than a sent one of its entity."""
        return next(iter(self._rows(f"{_OVERTAKEN} LIMIT 1")), None)

    def pages(self, limits: PageLimits) -> Iterator[list[JournalRow]]:
        """Yield the remaining rows as they were added, but each entity's by sequence number."""
        page, size, load = [], 0, lru_cache(2)(self._chunk)
        for number, sequence_nr in self._select(_ORDERED):
            rows, average_size = load(number // _CHUNK_ROWS)
            row = rows[number % _CHUNK_ROWS]
            page.append(row if row[1] == sequence_nr else row._replace(sequence_nr=sequence_nr))
            size += average_size
            if len(page) >= limits.max_rows or size >= limits.max_bytes:
                yield page
                page, size = [], 0
        if page:
            yield page

    def _chunk(self, id_: int) -> tuple[list[JournalRow], int]:
        [(stored,)] = self._rows("SELECT rows FROM chunks WHERE id = ?", (id_,))
        rows = list(map(new_row, zip(*pickle.loads(stored), strict=True)))
        return rows, len(stored) // len(rows)

    def _note(self, keys: Iterator[tuple[bytes, int, int]]) -> None:
        while len(some := list(islice(keys, _CHUNK_ROWS))) == _CHUNK_ROWS:
            values = ", ".join(["(?, ?, ?)"] * _CHUNK_ROWS)
            self._rows(f"INSERT INTO seen VALUES {values}", tuple(chain.from_iterable(some)))
        self._insert("INSERT INTO seen VALUES (?, ?, ?)", some)

    def _count(self, source: str) -> int:
        return int(self._rows(f"SELECT count(*) {source}")[0][0])
