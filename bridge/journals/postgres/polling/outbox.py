"""Purge the outbox in PostgreSQL.

A purge is a transaction of some tens of milliseconds on its own connection. It locks no row that a
writer needs, and does not wait for a flush: if a crash rolls it back, it is simply repeated.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import WindowPosition, progress_key
from bridge.core.model.rows import RowKey
from bridge.journals.ports.outbox import ParkedRange
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import usable_id, with_parameters
from bridge.journals.shared.checkpoints import PURGE_ROWS, PurgePolicy, SqlOutbox
from bridge.journals.shared.witness import Witness

__all__ = ["PostgresOutbox"]

_SortKey = tuple[int, int]
_BEGINNING: _SortKey = (0, 0)


class PostgresOutbox(SqlOutbox[Connection[TupleRow]]):
    """The `Outbox` of the reader (app, name), on the writable primary."""

    def __init__(
        self,
        *,
        app: str,
        name: str,
        url: str,
        table: JournalTable,
        policy: PurgePolicy,
    ) -> None:
        self._url = url
        self._table = table
        # `status` recognizes this name, and does not list it as a writer
        self._label = f"bridge purge {app}/{name}"
        self._rows = PostgresState((app, name), table)
        super().__init__(Witness(self._rows), self._rows, policy)
        self._conn: Connection[TupleRow] | None = None
        self._scan: _PurgeScan | None = None

    def _run(
        self, conn: Connection[TupleRow], statement: str, /, **params: object
    ) -> list[TupleRow]:
        cursor = conn.execute(self._sql(statement), params)
        return cursor.fetchall() if cursor.description else []

    def purge(self) -> bool:
        with self._session() as conn, conn.transaction():
            conn.execute(self._sql("settings").encode())
            self._rows.lock(conn)
            scan = self._next_scan(conn)
            if scan is None:
                return False
            waiting = list(zip(*scan.waiting, strict=True)) or [(), (), ()]
            params = {
                "released": str(scan.released),
                **_named("after", scan.after),
                **_named("last", scan.last),
                **dict(zip(("pids", "firsts", "lasts"), map(list, waiting), strict=True)),
                "limit": PURGE_ROWS,
            }
            row = conn.execute(self._purge_statement(conn), params).fetchone()
            txid, ordering, rows, keys = row or (*scan.last, 0, None)
            self._keep_keys(conn, [RowKey(*key) for key in keys or ()])
        scan.after = (txid, ordering)
        return bool(rows == PURGE_ROWS)

    def close(self) -> None:
        if self._conn is not None:
            self._conn.close()
            self._conn = None

    def _next_scan(self, conn: Connection[TupleRow]) -> "_PurgeScan | None":
        """Return the scan to continue; None if no row can be deleted."""
        positions, parked = self._released(conn)
        snapshots = map(PgSnapshot.parse, positions)
        released = min(snapshots, key=lambda key: progress_key(WindowPosition(key)), default=None)
        if released is None:
            return None
        waiting = tuple(sorted(parked))
        before = self._scan
        if before is None or (before.released, before.waiting) != (released, waiting):
            params = {
                "released": str(released),
                "xmax": str(released.xmax),
                "kept": self._policy.kept,
            }
            last = conn.execute(self._sql("newest_to_go"), params).fetchone()
            if last is None:
                return None
            after = before.resume_from(waiting) if before is not None else _BEGINNING
            self._scan = _PurgeScan(released, waiting, (last[0], last[1]), after)
        return self._scan

    def _purge_statement(self, conn: Connection[TupleRow]) -> str:
        if self._records_keys(conn):
            key, note = "event_key", self._sql("note_keys")
        else:
            runs = sql.SQL(self._sql("runs", events=sql.Identifier("gone")))
            key, note = "NULL", self._sql("note_runs", runs=runs)
        published_id = with_parameters(sql.SQL(usable_id("persistence_id::text")))
        return self._sql(
            "purge", event_key=sql.SQL(key), note=sql.SQL(note), published_id=published_id
        )

    def _records_keys(self, conn: Connection[TupleRow]) -> bool:
        """Checked for each purge, because `bridge init` may upgrade the tables at any time."""
        if self._table.layout.identity is None:
            return False
        purged = sql.Identifier(self._table.home, PURGED_TABLE).as_string(None)
        return conn.execute(self._sql("has_keys"), {"purged": purged}).fetchone() == (True,)

    def _sql(self, name: str, **more: sql.Composable) -> str:
        schema = self._table.home
        return compose(
            "outbox",
            name,
            outbox=parameter_safe(schema, self._table.read_table),
            purged=parameter_safe(schema, PURGED_TABLE),
            state=parameter_safe(schema, STATE_TABLE),
            **more,
        )

    @contextmanager
    def _session(self) -> Iterator[Connection[TupleRow]]:
        with database_errors(f"purging the outbox of journal {self._table.display_name}"):
            if self._conn is None:
                self._conn = connect(self._url, self._label)
                self._table = self._rows.locate(self._conn)
            yield self._conn


class _PurgeScan:
    """A scan of the outbox, from its oldest row to the newest one that can be deleted.

    Attributes:
        released, waiting: the position that all readers have released, and the parked events.
        last: sort key of the newest row that can be deleted.
        after: sort key up to which rows have been scanned.
    """

    def __init__(
        self,
        released: PgSnapshot,
        waiting: tuple[ParkedRange, ...],
        last: _SortKey,
        after: _SortKey,
    ) -> None:
        self.released = released
        self.waiting = waiting
        self.last = last
        self.after = after

    def resume_from(self, waiting: tuple[ParkedRange, ...]) -> _SortKey:
        """Return where the next scan starts; only parked rows are left before that.

        Otherwise each scan would read all dead tuples that vacuum has not removed yet. Rows of
        transactions that were open appear later, below ids that the scan has passed.
        """
        if waiting != self.waiting:
            return _BEGINNING
        return min(self.after, (self.released.xmin, 0))


def _named(name: str, key: _SortKey) -> dict[str, str | int]:
    return {f"{name}_txid": str(key[0]), f"{name}_ordering": key[1]}
