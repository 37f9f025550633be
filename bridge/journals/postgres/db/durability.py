"""The durability barrier: never publish a row that a server crash could roll back.

Aborted and xid-only transactions raise a snapshot's xmax without flushing any WAL. After a crash
their ids are allocated again, below a cursor that was committed meanwhile, and durable rows written
under them would never be in any window. So the flush LSN must have reached the insert LSN that was
read with the snapshot, whatever ``synchronous_commit`` is.
"""

import math
import re
import time
from collections.abc import Callable
from typing import Protocol

import psycopg
from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.config.values import StandbyCount
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.plurals import count_of
from bridge.drivers.failures import outage
from bridge.errors import SetupError, UnavailableError
from bridge.journals.postgres.db.refusals import is_refusal
from bridge.journals.postgres.db.statements import load
from bridge.retry import attempts

__all__ = ["Barrier", "DurabilityBarrier", "lsn", "lsn_text"]

FORCE_FLUSH_AFTER_S = 0.003
"""How long to wait for the server's own flush before forcing one."""

STANDBY_LIMIT_S = 10.0
_PAUSE_S = 0.0005


def lsn(text: str) -> int:
    """Convert an LSN ``X/Y`` to a byte offset."""
    high, low = text.split("/")
    return (int(high, 16) << 32) + int(low, 16)


def lsn_text(position: int) -> str:
    """Format an LSN as PostgreSQL does."""
    return f"{position >> 32:X}/{position & 0xFFFFFFFF:X}"


class Barrier(Protocol):
    """Makes reads durable.

    Attributes:
        writes: each wait is a commit, so a reader waits only for rows.
    """

    writes: bool

    def now(self, conn: Connection[TupleRow], /) -> tuple[PgSnapshot, int]:
        """Return the current snapshot, and a position that includes every commit that it sees."""

    def wait_for(self, conn: Connection[TupleRow], position: int, /) -> None:
        """Wait until everything up to `position` is durable."""

    def wait_for_current(self, conn: Connection[TupleRow], /) -> int:
        """Wait until everything written so far is durable, and return its position."""

    def wait_for_witness(self, conn: Connection[TupleRow], /) -> None:
        """Wait until a new witness is as durable as the rows."""

    def log(self, position: int | None, /) -> str | None:
        """Return the `JournalIdentity.log` for a position that was waited for."""


class DurabilityBarrier:
    """A `Barrier` that waits until an LSN is flushed by the primary, and by physical standbys.

    Args:
        standbys: their number; ``synchronous`` for those that `synchronous_standby_names` requires.
        commit: synchronously commits a row; with ``synchronous``, also on those standbys. It is
            called if the role may not emit a logical message or see the standbys' positions, and
            where a local flush is not durable.
    """

    writes = False

    def __init__(
        self, standbys: StandbyCount, commit: Callable[[Connection[TupleRow]], None] | None = None
    ) -> None:
        self._standbys = standbys
        self._commit = commit
        self._may_emit = self._flush_is_durable = True
        self._durable = self._flushed = 0
        self._has_synchronous = False
        self._seen = 0  # the LSN at which `_has_synchronous` was read
        self._timeline: int | None = None

    def reset(self, timeline: int) -> None:
        """Forget the durable LSN: a new connection may reach a server that has lost it."""
        self._durable = self._flushed = self._seen = 0
        self._timeline, self._may_emit = timeline, True

    def now(self, conn: Connection[TupleRow]) -> tuple[PgSnapshot, int]:
        """Return the current snapshot, and an LSN that includes every commit that it sees."""
        try:
            [(snapshot, inserted, flushed, timeline, durable, has_synchronous)] = conn.execute(
                load("barrier")["now"]
            )
        except psycopg.Error as error:
            if not is_refusal(error):
                raise
            # The next connection chooses another barrier, or reports the refusal.
            raise outage(f"PostgreSQL: reading the WAL position: {error}") from None
        self._flush_is_durable = durable or self._commit is None
        if self._timeline not in (None, int(timeline, 16)):  # a pooler keeps its clients connected
            raise outage("PostgreSQL: the connection now leads to another primary")
        self.note_flushed(lsn(flushed))
        self.note_standbys(lsn(inserted), has_synchronous=has_synchronous)
        return PgSnapshot.parse(snapshot), lsn(inserted)

    def note_standbys(self, position: int, *, has_synchronous: bool) -> None:
        """Record whether `synchronous_standby_names` was set when the WAL had reached an LSN."""
        self._seen, self._has_synchronous = position, has_synchronous

    def note_flushed(self, position: int) -> None:
        """Record a flush LSN that the server has reported."""
        self._flushed = max(self._flushed, position)

    def wait_for(self, conn: Connection[TupleRow], position: int) -> None:
        """Wait until all WAL up to `position` is durable."""
        if position <= self._durable:
            return
        is_synchronous = self._standbys == "synchronous"
        if is_synchronous and position > self._seen:
            self.now(conn)
        is_committed = not self._flush_is_durable
        if self._commit and is_committed:
            self._commit(conn)
        elif position > self._flushed:
            self._flush(conn, position)
        if self._has_standbys and not (is_synchronous and is_committed):
            self._await_standbys(conn, position)
        self._durable = position

    def wait_for_current(self, conn: Connection[TupleRow]) -> int:
        """Wait until all WAL written so far is durable, and return its end."""
        _, inserted = self.now(conn)
        self.wait_for(conn, inserted)
        return inserted

    def wait_for_witness(self, conn: Connection[TupleRow]) -> None:
        """Wait until the standbys have a new witness; one that lacked it would look restored."""
        if self._has_standbys or not self._flush_is_durable:
            self.wait_for_current(conn)

    def log(self, position: int | None) -> str | None:
        return None if position is None else str(position)

    @property
    def _has_standbys(self) -> bool:
        return self._has_synchronous if self._standbys == "synchronous" else bool(self._standbys)

    def _flush(self, conn: Connection[TupleRow], position: int) -> None:
        deadline = time.monotonic() + FORCE_FLUSH_AFTER_S
        for _ in attempts(math.inf, _PAUSE_S):
            if _flushed(conn) >= position:
                return
            if time.monotonic() > deadline:
                self._force_flush(conn)
                deadline += STANDBY_LIMIT_S

    def _force_flush(self, conn: Connection[TupleRow]) -> None:
        """Commit something: an open transaction's WAL can stay unflushed for many seconds."""
        if self._may_emit:
            try:
                # `local`, because `on` would also wait without limit for synchronous standbys,
                # which `durability` decides about here.
                with conn.transaction():
                    conn.execute("SET LOCAL synchronous_commit = local")
                    conn.execute(load("read")["force_flush"])
            except psycopg.Error as error:
                if not is_refusal(error):
                    raise
                self._may_emit = False
            else:
                return
        if self._commit:
            self._commit(conn)
        else:
            conn.execute(load("barrier")["empty_commit"].encode())

    def _await_standbys(self, conn: Connection[TupleRow], position: int) -> None:
        text = lsn_text(position)
        is_synchronous = self._standbys == "synchronous"
        # A commit that the standbys confirm shows that they have all earlier WAL, to any role.
        confirm = self._commit if is_synchronous else None
        values = {"lsn": text, "synchronous": is_synchronous}
        for _ in attempts(STANDBY_LIMIT_S, _PAUSE_S):
            try:
                [row] = conn.execute(load("barrier")["standbys"], values)
            except psycopg.Error as error:
                if not (confirm and is_refusal(error)):
                    raise
                confirm(conn)
                return
            reached, connected, cloning, hidden, names = row
            needed = _required(names) if self._standbys == "synchronous" else self._standbys
            if reached >= needed:
                return
            if hidden and confirm:
                confirm(conn)
                return
            if hidden:
                raise SetupError(
                    "PostgreSQL hides the standbys' positions from the relay's role",
                    "grant it pg_monitor, or use durability: synchronous",
                    code="database-privilege",
                )
        clone = "; a base backup is running, which may be cloning one" if cloning else ""
        standbys = count_of(needed, "standby has", "standbys have")
        counted = count_of(connected, "physical standby is", "physical standbys are")
        raise UnavailableError(
            f"PostgreSQL: {reached} of {standbys} flushed WAL position {text}, {counted} "
            f"connected{clone}",
            "bring the standbys back; until then nothing is published, unless you set "
            "`durability: flushed`",
            code="database-standbys",
        )


def _required(names: str) -> int:
    """Return for how many standbys a commit waits with this `synchronous_standby_names`."""
    counted = re.match(r"\s*(?:FIRST\s+|ANY\s+)?(\d+)\s*\(", names, re.IGNORECASE)
    return int(counted[1]) if counted else int(bool(names.strip()))


def _flushed(conn: Connection[TupleRow]) -> int:
    row = conn.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()
    return lsn(row[0]) if row else 0
