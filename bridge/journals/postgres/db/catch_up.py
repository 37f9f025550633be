"""The server-side cursor through which a reader catches up with more than a page of rows."""

import time

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.journals.postgres.db.read_queries import Query
from bridge.journals.shared.rows.raw import RawRow

__all__ = ["CatchUpCursor"]

CURSOR_LIFE_S = 20.0
"""How long one catch-up transaction may stay open."""

SORT_COST_FACTOR = 10
"""A cursor stays open for at least this many times the duration of its sort."""

IDLE_LIMIT_S = 60
"""How long that transaction may wait for the next page."""


class CatchUpCursor:
    """Holds one transaction at a time. Reopen it when it expires, so that it never delays vacuum.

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
            f"SET LOCAL idle_in_transaction_session_timeout = '{IDLE_LIMIT_S}s'"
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
