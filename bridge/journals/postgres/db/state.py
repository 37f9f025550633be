"""`bridge_state` in PostgreSQL."""

from collections.abc import Iterator
from contextlib import contextmanager

from psycopg import Connection, errors, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import Position, WindowPosition
from bridge.errors import OperatorError
from bridge.journals.ports.findings import refuse
from bridge.journals.ports.state import StateChange
from bridge.journals.postgres.db.commit_markers import Marker, MarkerRows, is_covered
from bridge.journals.postgres.db.connection import check_primary
from bridge.journals.postgres.db.durability import lsn
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable
from bridge.journals.postgres.db.timelines import missing_wal
from bridge.journals.postgres.db.wal_functions import (
    recorded_timeline,
    require_wal_functions,
    usable_timeline,
)
from bridge.journals.shared.restores.witness import NO_TIMELINE, mismatch
from bridge.journals.shared.state import SqlState

__all__ = ["PostgresState"]

_Conn = Connection[TupleRow]
# Flush on this server only: the durability barrier decides about standbys.
_LOCAL_COMMIT = "SET LOCAL synchronous_commit = local"


class PostgresState(SqlState[_Conn]):
    """A `ReplicatedTable` whose released positions are snapshots."""

    def __init__(self, relay: tuple[str, str], table: JournalTable) -> None:
        super().__init__(relay, table.display_name)
        self._table = table
        self._without_timeline: _Conn | None = None

    def locate(self, conn: _Conn) -> JournalTable:
        """Find the schema of bridge's objects after connecting, and return the table with it."""
        self._table = located(conn, self._table)
        return self._table

    def markers(self, *, synchronous: bool = False) -> MarkerRows:
        """Return the relay's commit markers; call it after `locate`."""
        return MarkerRows(self.relay, self._table.home, synchronous=synchronous)

    def identity(self, conn: _Conn, expected: JournalIdentity | None) -> JournalIdentity:
        """The timeline is `NO_TIMELINE` where commit markers take the place of LSNs."""
        refuse(check_primary(conn))
        row = conn.execute(load("relay_state")["system"]).fetchone()
        if row is None:
            raise OperatorError("PostgreSQL returned no system identifier", code="database-error")
        found = JournalIdentity(row[0], self._timeline(conn), None)
        if expected is not None and expected.system == found.system:
            self._require_history(conn, expected, found.timeline)
        return found

    def _timeline(self, conn: _Conn) -> int:
        if conn is self._without_timeline:  # each refusal is an error in the server's log
            return NO_TIMELINE
        is_polled = self._table.reader is None
        if timeline := usable_timeline(conn, needs_durable_flush=is_polled):
            return timeline
        if not is_polled:
            require_wal_functions(conn, "wal")
        self._without_timeline = conn
        return NO_TIMELINE

    def _require_history(self, conn: _Conn, expected: JournalIdentity, timeline: int) -> None:
        """Check a cursor if it has no timeline, or the server has none."""
        if marker := Marker.parse(expected.log):
            if not is_covered(marker, self.markers().read(conn)):
                raise mismatch(
                    self.relay,
                    "bridge_state lacks the commit marker, the witness of the cursor's last read: "
                    "the database was restored, or a failover has lost transactions",
                )
        elif timeline == NO_TIMELINE != expected.timeline:
            recorded = recorded_timeline(conn)
            if recorded not in (None, expected.timeline):
                raise mismatch(
                    self.relay,
                    f"timeline is {recorded}, the cursor was written for {expected.timeline}, and "
                    "the new primary cannot be checked without the WAL functions",
                )

    def log_position(self, conn: _Conn) -> str | None:
        if conn is self._without_timeline:
            return None
        [(flushed,)] = conn.execute("SELECT pg_current_wal_flush_lsn()::text")
        return str(lsn(flushed))

    def missing_log(self, conn: _Conn, timeline: int, log: str) -> str | None:
        return missing_wal(conn, timeline, int(log))

    def read(self, conn: _Conn) -> dict[str, str]:
        return dict(self._rows(conn, "witnesses"))

    def update(self, conn: _Conn, change: StateChange) -> None:
        try:
            self._update_once(conn, change)
        except errors.UniqueViolation:  # there was no row to lock, and another relay was quicker
            self._update_once(conn, change)

    def _update_once(self, conn: _Conn, change: StateChange) -> None:
        with conn.transaction():
            conn.execute(_LOCAL_COMMIT)
            stored = dict(self._rows(conn, "lock_witnesses"))
            for key, value in change(stored).items():
                self._rows(conn, "write" if key in stored else "insert", key=key, value=value)

    @contextmanager
    def locked(self, conn: _Conn) -> Iterator[None]:
        with conn.transaction():
            conn.execute(_LOCAL_COMMIT)
            self.lock(conn)
            yield

    def lock(self, conn: _Conn) -> None:
        """Take the lock of `locked` in the caller's transaction."""
        self._rows(conn, "lock_outbox")

    def released_at(self, position: Position) -> str | None:
        return str(position.old) if isinstance(position, WindowPosition) else None

    def purged_past(self, released: str, position: Position) -> str | None:
        snapshot = PgSnapshot.parse(released)
        if isinstance(position, WindowPosition) and position.old.follows(snapshot):
            return None
        return f"up to {snapshot}"

    def _execute(self, conn: _Conn, name: str, params: dict[str, str]) -> list[TupleRow]:
        statement = compose(
            "relay_state",
            name,
            state=parameter_safe(self._table.home, STATE_TABLE),
            purged=parameter_safe(self._table.home, PURGED_TABLE),
            schema_text=sql.Literal(self._table.home.replace("%", "%%")),
        )
        cursor = conn.execute(statement.encode(), params)
        return cursor.fetchall() if cursor.description else []
