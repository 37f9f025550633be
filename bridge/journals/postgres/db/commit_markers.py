"""Commits of bridge's own, which stand in for LSNs where a server offers no usable ones.

A commit that writes WAL is durable only with all WAL before it. A relay's commit writes a marker,
which its cursor then names: a server that has the marker has everything that the cursor covers.
"""

import secrets
from collections.abc import Mapping
from typing import Final, NamedTuple

from psycopg import Connection, sql
from psycopg.errors import Diagnostic
from psycopg.rows import TupleRow

from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.drivers.failures import outage
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import STATE_TABLE

__all__ = ["KEPT_SESSIONS", "CommitBarrier", "Marker", "MarkerRows", "is_covered"]

KEPT_SESSIONS: Final = 8
"""Rows for each shard. A session that writes markers reuses the row of the oldest one."""

_Conn = Connection[TupleRow]


class Marker(NamedTuple):
    """Identifies one commit.

    Attributes:
        session: counts the shard's connections that have written markers.
        token: random for each session, since a restored database repeats the session numbers.
        commits: counts the session's commits.
    """

    shard: int
    session: int
    token: int
    commits: int

    @classmethod
    def parse(cls, text: str | None) -> Marker | None:
        """Return the marker in a `JournalIdentity.log`; None if that is an LSN, or missing."""
        parts = (text or "").split("_")
        return cls(*map(int, parts)) if len(parts) == len(cls._fields) else None

    @classmethod
    def first(cls, shard: int, stored: Mapping[str, str]) -> Marker:
        """Return the first marker of the session that follows the stored ones."""
        markers = filter(None, map(cls.parse, stored.values()))
        last = max((marker.session for marker in markers if marker.shard == shard), default=0)
        return cls(shard, last + 1, secrets.randbits(63), 1)

    @property
    def key(self) -> str:
        return f"marker-{self.shard}-{self.session % KEPT_SESSIONS}"

    @property
    def text(self) -> str:
        """`int` accepts it, so releases that know only LSNs refuse the cursor in an orderly way."""
        return "_".join(map(str, self))


def is_covered(marker: Marker, stored: Mapping[str, str]) -> bool:
    """Return whether the database with these rows has the marker's commit.

    A row is reused only after `KEPT_SESSIONS` later sessions have each passed this check.
    """
    found = Marker.parse(stored.get(marker.key))
    if found is None:
        return False
    if found.session != marker.session:
        return found.session > marker.session
    return found.token == marker.token and found.commits >= marker.commits


class MarkerRows:
    """Reads and synchronously commits the markers of one (app, journal) in `bridge_state`.

    Args:
        synchronous: commits also wait for the standbys of `synchronous_standby_names`.
    """

    def __init__(self, relay: tuple[str, str], home: str, *, synchronous: bool = False) -> None:
        self._params = {"app": relay[0], "journal": relay[1], "synchronous": synchronous}
        self._home = home

    def read(self, conn: _Conn) -> dict[str, str]:
        return dict(conn.execute(self._sql("markers"), self._params).fetchall())

    def flush(self, conn: _Conn, shard: int, started: str | None = None) -> None:
        """Commit a row that no cursor names; `started` is as for `write`."""
        values = {"key": f"flush-{shard}", "value": secrets.token_hex(8), "before": None}
        self._commit(conn, "begin_markers", {**values, "started": started})

    def write(self, conn: _Conn, previous: Marker | None, shard: int, started: str) -> Marker:
        """Commit and return the marker after `previous`, or the first one of a new session.

        Args:
            started: the start time of the server from which the caller has read.

        Raises:
            UnavailableError: the connection leads to another server, or the row was changed.
        """
        if previous is None:
            stored = self.read(conn)
            marker = Marker.first(shard, stored)
            statement, before = "begin_markers", stored.get(marker.key, "")
        else:
            marker = previous._replace(commits=previous.commits + 1)
            statement, before = "next_marker", previous.text
        values = {"key": marker.key, "value": marker.text, "before": before, "started": started}
        self._commit(conn, statement, values)
        return marker

    def _commit(self, conn: _Conn, statement: str, values: Mapping[str, object]) -> None:
        warnings: list[str | None] = []

        def note(notice: Diagnostic) -> None:
            # A commit whose wait for standbys is cancelled succeeds, with nothing but a warning.
            if notice.source_function == "SyncRepWaitForLSN":
                warnings.append(notice.message_primary)

        conn.add_notice_handler(note)
        try:
            written = conn.execute(self._sql(statement), {**self._params, **values}).fetchall()
        finally:
            conn.remove_notice_handler(note)
        if warnings:
            raise outage(f"PostgreSQL: a commit was not confirmed: {warnings[0]}")
        if not written:
            raise outage(
                "PostgreSQL: the connection now leads to another server, or the relay's marker in "
                "bridge_state was changed"
            )

    def _sql(self, name: str) -> bytes:
        state = parameter_safe(self._home, STATE_TABLE)
        settings = sql.SQL(load("markers")["settings"])
        return compose("markers", name, state=state, settings=settings).encode()


class CommitBarrier:
    """A `Barrier` for one connection. Its positions count the snapshots that it has taken.

    It confirms a read by a commit that starts after it, on servers that refuse the WAL functions,
    or whose flush is not durable.

    Args:
        log: the marker of the cursor from which the reader resumes, if that has one.
        leaves_markers: False for a command, whose sessions must not displace the relay's.
        standbys: the barrier for `durability: {standbys: N}`, which needs LSNs in any case.
    """

    writes = True

    def __init__(
        self,
        rows: MarkerRows,
        shard: int,
        log: str | None,
        *,
        leaves_markers: bool,
        standbys: DurabilityBarrier | None = None,
    ) -> None:
        self._rows = rows
        self._shard = shard
        self._log = log
        self._leaves_markers = leaves_markers
        self._standbys = standbys
        self._marker: Marker | None = None
        self._started = ""
        self._taken = self._confirmed = 0

    def now(self, conn: Connection[TupleRow]) -> tuple[PgSnapshot, int]:
        [(snapshot, started)] = conn.execute(load("markers")["now"].encode())
        if self._started not in ("", started):  # a pooler keeps its clients connected
            raise outage("PostgreSQL: the connection now leads to another server")
        self._started = started
        self._taken += 1
        return PgSnapshot.parse(snapshot), self._taken

    def wait_for(self, conn: Connection[TupleRow], position: int) -> None:
        if position <= self._confirmed:
            return
        marker = None
        if self._leaves_markers:
            marker = self._marker = self._rows.write(conn, self._marker, self._shard, self._started)
        else:
            self._rows.flush(conn, self._shard, self._started)
        if self._standbys:
            self._standbys.wait_for_current(conn)
        self._confirmed, self._log = self._taken, marker.text if marker else None

    def wait_for_current(self, conn: Connection[TupleRow]) -> int:
        if not self._started:
            self.now(conn)
        self._taken += 1
        self.wait_for(conn, self._taken)
        return self._taken

    def wait_for_witness(self, conn: Connection[TupleRow]) -> None:
        self.wait_for_current(conn)

    def log(self, _position: int | None) -> str | None:
        """Return the last marker, which covers every position that was waited for."""
        return self._log
