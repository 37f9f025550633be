"""Find the rows of a snapshot window that repeat an earlier event."""

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.rows import RowKey
from bridge.journals.postgres.db.read_queries import Query
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import usable_id, with_parameters

__all__ = ["RepeatedRows"]

NAMED_ROWS = 10_000
"""Bounds the keys of one window. Further rows are counted under the last of them."""


class RepeatedRows:
    """Finds the rows of a window that have the event id, key and payload of an earlier event.

    The reader's queries skip their copies. Each may be a new event whose id was used before, so the
    relay reports them.
    """

    def __init__(self, conn: Connection[TupleRow], table: JournalTable) -> None:
        self._conn = conn
        self._statement = compose(
            "read",
            "window_repeats",
            outbox=parameter_safe(table.read_schema, table.read_table),
            purged=parameter_safe(table.home, PURGED_TABLE),
            in_window=sql.SQL(compose("read", "in_window", txid=sql.Identifier(table.txid_column))),
            published_id=with_parameters(sql.SQL(usable_id("own_id::text"))),
            limit=sql.Literal(NAMED_ROWS),
        )

    def in_window(self, window: Query) -> list[RowKey]:
        """Return the earlier event's key for each row; `window` is any query of that window."""
        found = self._conn.execute(
            self._statement, window.params, prepare=window.is_routine
        ).fetchall()
        if not found:
            return []
        keys = [RowKey(pid, number) for pid, number, _ in found]
        total = found[0][2]  # counted before the limit
        unnamed = total - len(keys)
        return keys + [keys[-1]] * unnamed
