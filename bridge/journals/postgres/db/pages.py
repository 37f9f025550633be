"""Turn the raw rows of queries into pages, in bounded memory; large rows are fetched one by one.

A backfill of up to one page is a single statement. A larger one is read through a `CatchUpCursor`.
"""

import time
from collections.abc import Sequence
from functools import partial

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.losses import LossCause
from bridge.core.model.positions import BackfillPosition, Position, SortKey
from bridge.core.model.rows import JournalRow, Page
from bridge.drivers.session_settings import UNTIL_FROZEN, local_settings
from bridge.errors import shortened
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.durability import Barrier
from bridge.journals.postgres.db.read_queries import Query, ReadQueries
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.raw import SIZE, SORT_KEY, TEXTS, RawRow, key_of
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["CatchUpCursor", "PostgresPageReader", "fetch_all", "read_rows", "take_rows"]

_log = get_logger("bridge.journals")
CURSOR_LIFE_S = 20.0
"""How long one catch-up transaction may stay open."""

SORT_COST_FACTOR = 10
"""A cursor stays open for at least this many times the duration of its sort."""


class CatchUpCursor:
    """A server-side cursor in its own transaction. Reopen it when it expires, or it delays vacuum.

    Args:
        conn: a connection for this purpose alone.
        one_snapshot: further statements on `conn` see the rows as the cursor does.
    """

    def __init__(self, conn: Connection[TupleRow], *, one_snapshot: bool = False) -> None:
        self._conn = conn
        self._isolation = "REPEATABLE READ" if one_snapshot else "READ COMMITTED"
        self._open = False
        self._expires = 0.0

    @property
    def usable(self) -> bool:
        """Whether the cursor is open and has not expired."""
        return self._open and time.monotonic() <= self._expires

    def open(self, query: Query, count: int) -> list[RawRow]:
        """Start over with a query, and return its first rows."""
        self.close()
        self._conn.execute(
            f"BEGIN ISOLATION LEVEL {self._isolation} READ ONLY; "
            # If publishing stalls, the server ends the transaction and the relay reconnects.
            f"{local_settings(UNTIL_FROZEN)}"
        )
        self._open = True
        self._conn.execute(
            f"DECLARE bridge_catch_up NO SCROLL CURSOR FOR\n{query.text}", query.params
        )
        began = time.monotonic()
        rows = self.fetch(count)
        # The first rows include the sort, whose cost must be amortized before it is repeated.
        self._expires = began + max(CURSOR_LIFE_S, SORT_COST_FACTOR * (time.monotonic() - began))
        return rows

    def fetch(self, count: int) -> list[RawRow]:
        """Return the next rows; fewer than `count` at the end."""
        return self._conn.execute(f"FETCH {count} FROM bridge_catch_up", binary=True).fetchall()

    def close(self) -> None:
        """End the transaction, if one is open."""
        if self._open:
            self._open = False
            self._conn.execute("COMMIT")


def read_rows(
    conn: Connection[TupleRow], queries: ReadQueries, limits: PageLimits, query: Query
) -> tuple[Sequence[JournalRow], bool]:
    """Return a page of a query's rows in its order, and whether more follow.

    Args:
        queries: built `query`; see `ReadQueries.on`.
    """
    while True:
        found = fetch_all(conn, query, limits.max_rows + 1)  # one more shows whether more follow
        rows, used = take_rows(conn, queries, limits, found)
        if rows or not found:  # otherwise all that fitted were deleted meanwhile
            return rows, used < len(found)


def fetch_all(conn: Connection[TupleRow], query: Query, limit: int) -> list[RawRow]:
    """Return the first rows of a query."""
    with conn.cursor(binary=True) as cursor:
        text = f"{query.text}\nLIMIT {limit}"
        return cursor.execute(text, query.params, prepare=query.is_routine).fetchall()


def take_rows(
    conn: Connection[TupleRow], queries: ReadQueries, limits: PageLimits, found: Sequence[RawRow]
) -> tuple[Sequence[JournalRow], int]:
    """Return a page from the start of `found`, and how many raw rows it used up."""
    return take_page(found, queries.row_maker, partial(_content, conn, queries), limits)


def _content(conn: Connection[TupleRow], queries: ReadQueries, raw: RawRow) -> Content | None:
    if raw[SIZE] <= queries.inline_bytes:  # nothing was withheld: the payload is NULL
        return Content(0, 0, None, *(raw[at] for at in TEXTS))
    for query in queries.content(raw):
        if found := fetch_all(conn, query, 1):
            return Content(*found[0])
    pid, number = key_of(raw)
    report_loss(_log.warning, LossCause.DELETED, persistence_id=shortened(pid), seq=number)
    return None


class PostgresPageReader:
    """Reads consecutive pages of the backfill.

    Args:
        conn: for single statements.
        catch_up: a second connection, for the server-side cursor's transaction.
    """

    def __init__(
        self,
        conn: Connection[TupleRow],
        catch_up: Connection[TupleRow],
        queries: ReadQueries,
    ) -> None:
        self._conn = conn
        self._cursor = CatchUpCursor(catch_up)
        self._queries = queries.on(conn)
        self._limits = queries.limits
        self._at: BackfillPosition | None = None
        self._buffer: list[RawRow] = []
        self._more = False

    def read(self, position: BackfillPosition, barrier: Barrier, then: Position) -> Page:
        """Return a durable page; `then` is the position after the last one."""
        rows, last = self._next_rows(position)
        log = barrier.wait_for_current(self._conn) if rows else None
        end: Position = then if last is None else position.after_row(last)
        return Page(rows, position, end, drained=False, log=barrier.log(log))

    def _next_rows(self, position: BackfillPosition) -> tuple[Sequence[JournalRow], SortKey | None]:
        """Return the rows after `position`, and the sort key to resume from; None at the end."""
        if self._at != position:
            self._open(position)
        self._at = None
        self._refill(position)
        rows, used = take_rows(self._conn, self._queries, self._limits, self._buffer)
        if used == len(self._buffer):
            self._buffer = []
            return rows, None
        last = self._buffer[used - 1][SORT_KEY:]
        del self._buffer[:used]
        self._at = position.after_row(last)
        return rows, last

    def _open(self, position: BackfillPosition) -> None:
        self._cursor.close()
        limit = self._limits.max_rows + 1  # one more shows whether the rest exceeds a page
        self._buffer = fetch_all(self._conn, self._queries.page(position), limit)
        self._more = len(self._buffer) == limit

    def _refill(self, position: BackfillPosition) -> None:
        """Buffer more than a page, unless the backfill ends before that."""
        count = self._limits.max_rows
        if not self._more or len(self._buffer) > count:
            return
        if self._cursor.usable:
            block = self._cursor.fetch(count)
        else:
            rest = self._queries.page(position.after_row(self._buffer[-1][SORT_KEY:]))
            block = self._cursor.open(rest, count)
        self._buffer += block
        if len(block) < count:
            self._more = False
            self._cursor.close()
