"""Read pages of a SQLite journal, in bounded memory and with no transaction between them.

Rows are stepped one at a time, so a page of large events never holds more than its byte budget plus
one row. A statement that stayed open between pages would block writers (rollback mode) or prevent
WAL resets.
"""

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from functools import cache
from itertools import count
from operator import itemgetter

from bridge.core.model.positions import BackfillPosition, SequencePosition
from bridge.core.model.rows import JournalRow
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.rows.mapper import RowMaker
from bridge.journals.shared.rows.page_builder import FetchContent, take_page
from bridge.journals.shared.rows.raw import SORT_KEY, RawRow, key_of
from bridge.journals.sqlite.db.large_rows import LargeRows, small_values_only
from bridge.journals.sqlite.db.lookups import entity_lookup, sort_key_params
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["SqlitePageReader"]

_ORDERS = {False: "time, id_bytes, nr", True: "id_bytes, nr"}


class SqlitePageReader:
    """Reads one journal page by page; it needs `conn` to itself, for a temporary table."""

    def __init__(self, conn: sqlite3.Connection, table: SqliteTable, limits: PageLimits) -> None:
        self._conn = conn
        self._table = table
        self._limits = limits
        self._make = table.row_maker
        self._sql = cache(table.sql)
        self._large = LargeRows(conn, table, limits.event)
        self._backfill_at: BackfillPosition | None = None
        self._backfill_number = 0

    def read(
        self, position: SequencePosition | BackfillPosition
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return the rows after `position`, and whether more follow."""
        if isinstance(position, BackfillPosition):
            return self._read_backfill(position)
        return self._page("page", {"after": position.after}, self._make)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return events of one entity, and whether more follow."""
        conditions, params = entity_lookup(self._table, persistence_id, first, last)
        statement = "entity" if self._table.install is None else "entity_outbox"
        return self._page(statement, params, self._make, **conditions)

    def _read_backfill(self, position: BackfillPosition) -> tuple[Sequence[JournalRow], bool]:
        if self._backfill_at != position:
            self._sort_backfill(position)
        number = self._backfill_number

        def make(raw: RawRow, payload: bytes | None) -> JournalRow:
            nonlocal number
            _, number, time = raw[SORT_KEY:]
            sort_key = key_of(raw) if position.by_entity else (time, *key_of(raw))
            return self._make((*raw[:SORT_KEY], *sort_key), payload)

        rows, more = self._page("backfill_page", {"after": number}, make)
        self._backfill_number = number
        self._backfill_at = position.after_row(rows[-1].place) if rows else position
        return rows, more

    def _page(
        self, name: str, params: Mapping[str, object], make: RowMaker, **values: str
    ) -> tuple[Sequence[JournalRow], bool]:
        # the extra row shows whether more follow
        params = {**params, "limit": self._limits.max_rows + 1}
        statement = self._sql("read", name, selected=self._sql("read", "columns"), **values)
        # SQLite refuses a large value before loading it, so that this block is left early.
        with small_values_only(self._conn), closing(self._conn.execute(statement, params)) as found:
            return self._take(found, make, None)
        keys_only = self._sql("read", "columns_withheld")
        statement = self._sql("read", name, selected=keys_only, **values)
        self._conn.execute("BEGIN")  # one snapshot for the rows and their content
        try:
            with closing(self._conn.execute(statement, params)) as found:
                return self._take(map(self._large.sized, found), make, self._large.content)
        finally:
            self._conn.rollback()

    def _take(
        self, found: Iterator[RawRow], make: RowMaker, fetch: FetchContent | None
    ) -> tuple[Sequence[JournalRow], bool]:
        stepped = count()
        counted = map(itemgetter(0), zip(found, stepped, strict=False))
        rows, used = take_page(counted, make, fetch, self._limits)
        return rows, next(stepped) > used or next(found, None) is not None

    def _sort_backfill(self, position: BackfillPosition) -> None:
        order = _ORDERS[position.by_entity]
        for name in ("backfill_table_drop", "backfill_table", "backfill_sort"):
            self._conn.execute(self._sql("read", name, order=order))
        self._backfill_number = 0
        if position.after is not None:
            params = sort_key_params(position.after)
            sort_key = ", ".join(f":{name}" for name in params)
            statement = self._sql("read", "backfill_count_before", order=order, sort_key=sort_key)
            self._backfill_number = self._conn.execute(statement, params).fetchone()[0]
