"""The outbox in PostgreSQL, and its purge.

A purge is a transaction of some ten milliseconds on a connection of its own. It locks no row that a
writer needs, and waits for no flush: one that a crash takes back is simply done again.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import WindowPosition, progress_key
from bridge.journals.ports.outbox import ParkedRange
from bridge.journals.postgres.db.session import connect, database_errors
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, JournalTable
from bridge.journals.shared.checkpoints import PURGE_ROWS, PurgePolicy, SqlOutbox
from bridge.journals.shared.witness import Witness

__all__ = ["PostgresOutbox"]

_Place = tuple[int, int]
_BEGINNING: _Place = (0, 0)


class PostgresOutbox(SqlOutbox[Connection[TupleRow]]):
    """See :class:`bridge.journals.ports.outbox.Outbox`.

    Args:
        app, name: the reader.
        url: address of the writable primary.
    """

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
        self._label = f"bridge purge {app}/{name}"  # `status` knows it: it is no writer
        self._rows = PostgresState((app, name), table)
        super().__init__(Witness(self._rows), self._rows, policy)
        self._conn: Connection[TupleRow] | None = None
        self._walk: _Walk | None = None

    def _estimate_rows(self, conn: Connection[TupleRow]) -> int:
        after = _named("after", self._walk.after if self._walk else _BEGINNING)
        row = conn.execute(self._sql("numbers"), after).fetchone()
        return int(row[0]) if row else 0

    def purge(self) -> bool:
        """See the port."""
        with self._session() as conn, conn.transaction():
            conn.execute(self._sql("settings").encode())
            self._rows.lock(conn)
            walk = self._next_walk(conn)
            if walk is None:
                return False
            waiting = list(zip(*walk.waiting, strict=True)) or [(), (), ()]
            params = {
                "released": str(walk.released),
                **_named("after", walk.after),
                **_named("last", walk.last),
                **dict(zip(("pids", "firsts", "lasts"), map(list, waiting), strict=True)),
                "limit": PURGE_ROWS,
            }
            row = conn.execute(self._purge_statement(conn), params).fetchone()
            txid, ordering, rows = row or (*walk.last, 0)
        walk.after = (txid, ordering)
        return bool(rows == PURGE_ROWS)

    def close(self) -> None:
        """See the port."""
        if self._conn is not None:
            self._conn.close()
            self._conn = None

    def _next_walk(self, conn: Connection[TupleRow]) -> "_Walk | None":
        """Where to go on; None when no row can go."""
        positions, parked = self._released(conn)
        places = map(PgSnapshot.parse, positions)
        released = min(places, key=lambda place: progress_key(WindowPosition(place)), default=None)
        if released is None:
            return None
        waiting = tuple(sorted(parked))
        before = self._walk
        if before is None or (before.released, before.waiting) != (released, waiting):
            params = {
                "released": str(released),
                "xmax": str(released.xmax),
                "kept": self._policy.kept,
            }
            last = conn.execute(self._sql("newest_to_go"), params).fetchone()
            if last is None:
                return None
            after = before.explored(waiting) if before is not None else _BEGINNING
            self._walk = _Walk(released, waiting, (last[0], last[1]), after)
        return self._walk

    def _purge_statement(self, conn: Connection[TupleRow]) -> str:
        if self._notes_keys(conn):
            key, note = "event_key", self._sql("note_keys")
        else:
            runs = sql.SQL(self._sql("runs", events=sql.Identifier("gone")))
            key, note = "NULL", self._sql("note_runs", runs=runs)
        return self._sql("purge", event_key=sql.SQL(key), note=sql.SQL(note))

    def _notes_keys(self, conn: Connection[TupleRow]) -> bool:
        """Checked for each purge, because `bridge init` may upgrade the tables at any time."""
        if self._table.shape is None or self._table.shape.identity is None:
            return False
        purged = sql.Identifier(self._table.schema, PURGED_TABLE).as_string(None)
        return conn.execute(self._sql("has_keys"), {"purged": purged}).fetchone() == (True,)

    def _sql(self, name: str, **more: sql.Composable) -> str:
        schema = self._table.schema
        return compose(
            "outbox",
            name,
            outbox=parameter_safe(schema, self._table.read_table),
            purged=parameter_safe(schema, PURGED_TABLE),
            **more,
        )

    @contextmanager
    def _session(self) -> Iterator[Connection[TupleRow]]:
        with database_errors(f"purging the outbox of journal {self._table.shown}"):
            if self._conn is None:
                self._conn = connect(self._url, self._label)
            yield self._conn


class _Walk:
    """A walk along the outbox, from its oldest row to the newest that may go.

    Attributes:
        released, waiting: what all readers have released.
        last: place of the newest row that may go.
        after: everything up to this place was looked at.
    """

    def __init__(
        self, released: PgSnapshot, waiting: tuple[ParkedRange, ...], last: _Place, after: _Place
    ) -> None:
        self.released = released
        self.waiting = waiting
        self.last = last
        self.after = after

    def explored(self, waiting: tuple[ParkedRange, ...]) -> _Place:
        """Where the next walk begins: before it there is nothing but what is parked.

        Else each walk would go over the traces of all rows that the server's vacuum could not
        remove yet. Rows of transactions that were open come later, below numbers already passed.
        """
        if waiting != self.waiting:
            return _BEGINNING
        return min(self.after, (self.released.xmin, 0))


def _named(name: str, place: _Place) -> dict[str, str | int]:
    return {f"{name}_txid": str(place[0]), f"{name}_ordering": place[1]}
