"""The durability barrier: nothing leaves the journal that a crash of its server could take back.

InnoDB makes a commit visible before its redo log is on the disk. With a binary log that is not
synced, or `innodb_flush_log_at_trx_commit` other than 1, it stays so for a second or more. After a
crash the row is gone and its id is handed out again. So the log must be on the disk up to where it
was written when the rows were read.
"""

import time

from bridge.errors import UnavailableError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import write_state
from bridge.journals.mysql.db.statements import load

__all__ = ["log_positions", "make_durable"]

PATIENCE_S = 0.003
"""How long the writers' own flushes are awaited before one is forced."""

FLUSH_LIMIT_S = 30.0
"""`innodb_flush_log_at_timeout` is one second, unless somebody has raised it."""

_PAUSE_S = 0.001


def log_positions(session: MysqlSession) -> tuple[int, int] | None:
    """How far the redo log is written, and how far it is on the disk; None: it does not tell.

    MySQL's `Innodb_redo_log_current_lsn` will not do: it is a copy that is renewed now and then,
    and mostly lies before a commit that has just become visible.
    """
    if not session.is_mariadb:
        return None
    status = {name.lower(): int(value) for name, value in session.rows(load("catalog", "flushed"))}
    return (status["innodb_lsn_current"], status["innodb_lsn_flushed"]) if status else None


def make_durable(session: MysqlSession, relay: tuple[str, str]) -> None:
    """Return once everything that was visible at the call is on the disk.

    Args:
        relay: (app, journal), whose row in `bridge_state` is written to force a flush.
    """
    positions = log_positions(session)
    if positions is None:
        # A commit flushes the log of those before it: `inspect` has seen to that.
        _commit_something(session, relay)
        return
    wanted, flushed = positions
    began, forced = time.monotonic(), False
    while flushed < wanted:
        waited_s = time.monotonic() - began
        if waited_s > FLUSH_LIMIT_S:
            raise UnavailableError(
                f"MySQL: the redo log was not flushed within {FLUSH_LIMIT_S:.0f} s",
                "check the server's disk and innodb_flush_log_at_timeout",
                code="database-unavailable",
            )
        if waited_s > PATIENCE_S and not forced:
            _commit_something(session, relay)
            forced = True
        else:
            time.sleep(_PAUSE_S)
        _, flushed = log_positions(session) or (0, wanted)


def _commit_something(session: MysqlSession, relay: tuple[str, str]) -> None:
    write_state(session, relay, {"flushed": str(time.time_ns())})
