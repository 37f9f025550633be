"""Ask with one cheap statement whether a table has rows after a position."""

from collections.abc import Sequence
from functools import lru_cache

from psycopg import ClientCursor, Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.id_ranges import IdRange
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.journals.postgres.db.connection import database_errors
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.catalog_watch import CatalogWatch

__all__ = ["RowProbe"]


class RowProbe:
    """Reads only the index that orders the rows, so it also finds those that are no events.

    It also asks for a read if the table or a trigger was replaced, and rows may be missed.
    """

    def __init__(
        self, conn: Connection[TupleRow], table: JournalTable, watch: CatalogWatch
    ) -> None:
        self._conn = conn
        self._watch = watch
        self._snapshot = ""
        self._doing = f"reading journal {table.display_name}"
        names = {
            "table": parameter_safe(table.read_schema, table.read_table),
            "column": parameter_safe(table.ordering_column if table.by_id else table.txid_column),
            "type": sql.SQL("bigint" if table.by_id else "xid8"),
        }
        self._from_lowest = compose("read", "any_row", **names)
        self._with_ranges = compose("read", "any_row_in_ranges", **names)

    def after_snapshot(self, snapshot: PgSnapshot) -> bool:
        """Return whether a transaction that the snapshot does not see has written a visible row."""
        return self.finds(snapshot.xmax, [(xid, xid) for xid in snapshot.xip])

    def finds(self, lowest: int, ranges: Sequence[IdRange]) -> bool:
        """Return whether a row has at least the value `lowest`, or one in the ranges."""
        arrays = ("{" + ",".join(map(str, ends)) + "}" for ends in zip(*ranges, strict=True))
        capture, unchanged = self._watch.capture
        statement = _statement(self._with_ranges if ranges else self._from_lowest, capture)
        values = [str(lowest), *arrays, self._snapshot, unchanged]
        with database_errors(self._doing):
            if self._conn.prepare_threshold is None:  # then parameters would cost more messages
                result = self._conn.execute(
                    ClientCursor(self._conn).mogrify(statement, values).encode()
                )
            else:
                result = self._conn.execute(statement, values, prepare=True)
            [(found, snapshot)] = result.fetchall()
        if not found:
            self._snapshot = snapshot
        return bool(found)


@lru_cache
def _statement(rows: str, capture: str) -> bytes:
    safe = sql.SQL(capture.replace("%", "%%"))
    return compose("read", "probe", rows=sql.SQL(rows), capture=safe).encode()
