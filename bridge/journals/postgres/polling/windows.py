"""Read snapshot windows page by page, in bounded memory.

A small window is a single statement and leaves no transaction open. Of a larger one, the server
sorts only the keys, and each page's rows are then fetched by their location. So payloads are never
sorted on disk, and those of other shards are not fetched.
"""

from collections.abc import Sequence
from typing import NamedTuple

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.positions import SortKey, WindowPosition
from bridge.core.model.rows import JournalRow
from bridge.core.model.sharding import Shard
from bridge.core.plurals import count_of
from bridge.drivers.failures import outage
from bridge.journals.postgres.db.encoding import client_codec
from bridge.journals.postgres.db.pages import CatchUpCursor, fetch_all, take_rows
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.shared.rows.raw import SORT_KEY, RawRow

__all__ = ["WindowReader"]

SHARED_ROWS = 500
"""A shard fetches a window of up to this many rows whole: more statements would cost more."""

_ID, _LOCATION = 1, 3  # in a row of `ReadQueries.window_keys`


class WindowPage(NamedTuple):
    """A part of a window.

    Attributes:
        skipped: the number of other shards' rows that were left out.
        last: the sort key to resume from; None at the end of the window.
    """

    rows: Sequence[JournalRow]
    skipped: int
    last: SortKey | None


class WindowReader:
    """Reads consecutive windows.

    Args:
        conn: for single statements.
        catch_up: a second connection, for the transaction that reads a large window.
        only: the rows of all other shards may be left out.
    """

    def __init__(
        self,
        conn: Connection[TupleRow],
        catch_up: Connection[TupleRow],
        queries: ReadQueries,
        only: Shard | None = None,
    ) -> None:
        self._conn = conn
        self._catch_up = catch_up
        self._cursor = CatchUpCursor(catch_up, one_snapshot=True)
        self._queries = queries.on(conn)
        self._limits = limits = queries.limits
        # Where the client decodes ids, an invalid one gets a stand-in, and so another shard.
        self._only = only if only and only.count > 1 and client_codec(conn) is None else None
        self._small = min(limits.max_rows, SHARED_ROWS) if self._only else limits.max_rows
        self._expects_large = True
        self._at: WindowPosition | None = None
        self._rows: list[RawRow] = []
        self._rows_end: SortKey | None = None
        self._next_key: list[RawRow] = []

    def read(self, position: WindowPosition) -> WindowPage:
        """Return the next page after `position`. Within a window it may have no rows."""
        continues, self._at, skipped = self._at == position, None, 0
        if not continues:
            self._cursor.close()
            self._rows = []
        if not (continues or self._expects_large):
            self._fetch_whole(position)
        elif not self._rows:
            skipped = self._fetch_by_keys(position, continues=continues)
        rows, used = take_rows(self._conn, self._queries, self._limits, self._rows)
        last = self._rows[used - 1][SORT_KEY:] if used < len(self._rows) else self._rows_end
        del self._rows[:used]
        if last is not None:
            self._at = position.after_row(last)
        return WindowPage(rows, skipped, last)

    def _fetch_whole(self, position: WindowPosition) -> None:
        """Fetch the start of a window that is probably small."""
        found = fetch_all(self._conn, self._queries.page(position), self._small + 1)
        self._expects_large = len(found) > self._small
        self._rows = found[: self._small]
        self._rows_end = self._rows[-1][SORT_KEY:] if self._expects_large else None

    def _fetch_by_keys(self, position: WindowPosition, *, continues: bool) -> int:
        """Fetch the shard's rows among the next keys; return how many others there are."""
        keys, more = self._keys_after(position)
        own = keys if self._only is None else [key for key in keys if self._only.owns(key[_ID])]
        self._rows = self._rows_of(own, position) if own else []
        self._rows_end = keys[-1][:_LOCATION] if more else None
        if not more:
            self._cursor.close()
        self._expects_large = continues or more or len(keys) > self._small
        return len(keys) - len(own)

    def _keys_after(self, position: WindowPosition) -> tuple[list[RawRow], bool]:
        """Return a page of keys, and whether more follow."""
        count = self._limits.max_rows
        if self._cursor.usable:
            keys = self._next_key + self._cursor.fetch(count)
        else:
            keys = self._cursor.open(self._queries.window_keys(position), count + 1)
        self._next_key = keys[count:]
        return keys[:count], bool(self._next_key)

    def _rows_of(self, keys: list[RawRow], position: WindowPosition) -> list[RawRow]:
        """Fetch rows in the cursor's snapshot, in which none has moved since."""
        locations = {key[_LOCATION]: None for key in keys}  # in order, as neighbours share blocks
        query = self._queries.window_rows(position, keys[-1][:_LOCATION], locations)
        # Each partition has its own locations, so rows of other shards may come along.
        rows = fetch_all(self._catch_up, query, self._limits.max_rows)
        if len(rows) < len(keys):
            asked = count_of(len(keys), "key")
            raise outage(
                f"PostgreSQL returned rows for only {len(rows)} of {asked} in the same snapshot",
                "nothing is lost; the rows are read again",
            )
        return rows
