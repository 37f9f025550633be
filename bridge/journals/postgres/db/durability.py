"""The durability barrier: never publish a row that a server crash could roll back.

Aborted and xid-only transactions raise a snapshot's xmax without flushing any WAL. After a crash
their ids are allocated again, below a cursor that was committed meanwhile, and durable rows written
under them would never be in any window. So the flush LSN must have reached the insert LSN that was
read with the snapshot, whatever ``synchronous_commit`` is.
"""

import math
import time

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.errors import SetupError, UnavailableError
from bridge.journals.postgres.db.statements import load
from bridge.retry import attempts

__all__ = ["DurabilityBarrier", "lsn"]

FORCE_FLUSH_AFTER_S = 0.003
"""How long to wait for the server's own flush before forcing one."""

STANDBY_LIMIT_S = 10.0
_PAUSE_S = 0.0005


def lsn(text: str) -> int:
    """Convert an LSN ``X/Y`` to a byte offset."""
    high, low = text.split("/")
    return (int(high, 16) << 32) + int(low, 16)


class DurabilityBarrier:
    """Waits until an LSN is flushed by the primary, and by `standbys` physical standbys."""

    def __init__(self, standbys: int) -> None:
        self._standbys = standbys
        self._durable = 0

    def reset(self) -> None:
        """Forget the durable LSN: the next connection may reach a server that has lost it."""
        self._durable = 0

    def note_flushed(self, position: int) -> None:
        """Record a flush LSN that the server has reported."""
        if not self._standbys:
            self._durable = max(self._durable, position)

    def wait_for(self, conn: Connection[TupleRow], position: int) -> None:
        """Wait until all WAL up to `position` is durable."""
        if position <= self._durable:
            return
        self._flush(conn, position)
        if self._standbys:
            self._await_standbys(conn, position)
        self._durable = position

    def wait_for_current(self, conn: Connection[TupleRow]) -> None:
        """Wait until all WAL written so far is durable."""
        row = conn.execute(load("read")["now"]).fetchone()
        if row is None:
            raise UnavailableError(
                "PostgreSQL returned no WAL position", "try again", code="database-unavailable"
            )
        _, inserted, flushed = row
        self.note_flushed(lsn(flushed))
        self.wait_for(conn, lsn(inserted))

    def _flush(self, conn: Connection[TupleRow], position: int) -> None:
        deadline = time.monotonic() + FORCE_FLUSH_AFTER_S
        for _ in attempts(math.inf, _PAUSE_S):
            if _flushed(conn) >= position:
                return
            if time.monotonic() > deadline:
                # An open transaction's WAL can stay unflushed for many seconds, and our commit
                # flushes all WAL before it. `local`, because `on` would also wait without limit for
                # synchronous standbys, which `durability` decides about here.
                with conn.transaction():
                    conn.execute("SET LOCAL synchronous_commit = local")
                    conn.execute(load("read")["force_flush"])
                deadline += STANDBY_LIMIT_S

    def _await_standbys(self, conn: Connection[TupleRow], position: int) -> None:
        text = f"{position >> 32:X}/{position & 0xFFFFFFFF:X}"
        for _ in attempts(STANDBY_LIMIT_S, _PAUSE_S):
            row = conn.execute(load("barrier")["standbys"], {"lsn": text}).fetchone()
            reached, connected, cloning, hidden = row or (0, 0, 0, 0)
            if reached >= self._standbys:
                return
            if hidden:
                raise SetupError(
                    "PostgreSQL hides the standbys' positions from the relay's role",
                    "grant it pg_monitor, or use durability: flushed",
                    code="database-privilege",
                )
        clone = "; a base backup is running, which may be cloning one" if cloning else ""
        raise UnavailableError(
            f"PostgreSQL: {reached} of {self._standbys} standbys have flushed WAL position "
            f"{text}, {connected} physical standbys are connected{clone}",
            "bring the standbys back; until then nothing is published",
            code="database-standbys",
        )


def _flushed(conn: Connection[TupleRow]) -> int:
    row = conn.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()
    return lsn(row[0]) if row else 0
