"""Read a snapshot window or the backfill page by page, in bounded memory.

A window of up to one page is a single statement and leaves no transaction open. A larger one, while
catching up, is read through a server-side cursor. That cursor is periodically closed and reopened
by keyset, so that it never delays vacuum for long.
"""

import time

from psycopg import Connection, ServerCursor
from psycopg.rows import TupleRow

from bridge.core.model.positions import BackfillPosition, Position, SortKey, WindowPosition
from bridge.core.model.rows import JournalRow, Page
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.read_queries import Query, ReadQueries
from bridge.journals.postgres.db.row_fetcher import fetch_all, take_rows
from bridge.journals.shared.row_mapper import RawRow

__all__ = ["PostgresPageReader", "read_backfill"]

CURSOR_LIFE_S = 20.0
"""How long one catch-up transaction may stay open."""

SORT_COST_FACTOR = 10
"""A cursor stays open for at least this many times the duration of its sort."""

IDLE_LIMIT_S = 60
"""How long that transaction may wait for the next page."""

_SORT_KEY = 9  # index of the first column of a raw row's sort key

Bounded = WindowPosition | BackfillPosition


class PostgresPageReader:
    """Reads consecutive windows, or the backfill, page by page.

    Args:
        conn: for single statements.
        catch_up: a second connection, for the server-side cursor's transaction.
    """

    def __init__(
        self,
        conn: Connection[TupleRow],
        catch_up: Connection[TupleRow],
        queries: ReadQueries,
        limits: PageLimits,
    ) -> None:
        self._conn = conn
        self._catch_up = catch_up
        self._queries = queries.on(conn)
        self._limits = limits
        self._at: Bounded | None = None
        self._buffer: list[RawRow] = []
        self._more = False
        self._cursor: ServerCursor[TupleRow] | None = None
        self._cursor_until = 0.0

    def read(self, position: Bounded) -> tuple[list[JournalRow], SortKey | None]:
        """Return the rows after `position`, and the sort key to resume from; None at the end."""
        if self._at != position:
            self._open(position)
        self._at = None
        self._refill(position)
        rows, used = take_rows(self._conn, self._queries, self._limits, self._buffer)
        if used == len(self._buffer):
            self._buffer = []
            return rows, None
        last = self._buffer[used - 1][_SORT_KEY:]
        del self._buffer[:used]
        self._at = position.after_row(last)
        return rows, last

    def _open(self, position: Bounded) -> None:
        self._close_cursor()
        limit = self._limits.max_rows + 1  # one more shows whether the window exceeds a page
        self._buffer = fetch_all(self._conn, self._queries.page(position), limit)
        self._more = len(self._buffer) == limit

    def _refill(self, position: Bounded) -> None:
        """Buffer more than a page, unless the window ends before that."""
        if not self._more or len(self._buffer) > self._limits.max_rows:
            return
        if self._cursor is not None and time.monotonic() > self._cursor_until:
            self._close_cursor()
        if self._cursor is None:
            self._open_cursor(self._queries.page(position.after_row(self._buffer[-1][_SORT_KEY:])))
        self._buffer += self._fetch_block()

    def _open_cursor(self, query: Query) -> None:
        self._catch_up.execute("BEGIN READ ONLY")
        # If publishing stalls, the server ends the transaction and the relay reconnects.
        self._catch_up.execute(f"SET LOCAL idle_in_transaction_session_timeout = '{IDLE_LIMIT_S}s'")
        self._cursor = ServerCursor(self._catch_up, "bridge_catch_up")
        self._cursor.execute(query.text, query.params, binary=True)
        self._cursor_until = 0.0

    def _fetch_block(self) -> list[RawRow]:
        if self._cursor is None:
            return []
        began = time.monotonic()
        block = self._cursor.fetchmany(self._limits.max_rows)
        if not self._cursor_until:
            # The first block includes the sort, whose cost must be amortized before it is repeated.
            life_s = max(CURSOR_LIFE_S, SORT_COST_FACTOR * (time.monotonic() - began))
            self._cursor_until = began + life_s
        if len(block) < self._limits.max_rows:
            self._more = False
            self._close_cursor()
        return block

    def _close_cursor(self) -> None:
        cursor, self._cursor = self._cursor, None
        if cursor is not None:
            cursor.close()
            self._catch_up.execute("COMMIT")


def read_backfill(
    conn: Connection[TupleRow],
    pages: PostgresPageReader,
    barrier: DurabilityBarrier,
    position: BackfillPosition,
    then: Position,
) -> Page:
    """Return a page of the backfill; `then` is the position after its last page."""
    rows, last = pages.read(position)
    if rows:
        barrier.wait_for_current(conn)
    end: Position = then if last is None else position.after_row(last)
    return Page(rows, position, end, drained=False)
