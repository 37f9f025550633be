"""The durability barrier: never publish a row that a server crash could roll back.

InnoDB makes a commit visible before its redo log is on disk. With an unsynced binary log, or
`innodb_flush_log_at_trx_commit` other than 1, that lasts a second or more. After a crash the row is
gone and its id is allocated again. So the redo log must be flushed up to the LSN that it had when
the rows were read.
"""

import math
import time
from weakref import WeakSet

from bridge.errors import UnavailableError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import write_state
from bridge.journals.mysql.db.statements import load
from bridge.retry import attempts

__all__ = ["SemiSyncBarrier", "log_positions", "make_durable"]

FORCE_FLUSH_AFTER_S = 0.003
"""How long to wait for the writers' own flushes before forcing one."""

FLUSH_LIMIT_S = 30.0
"""Far above `innodb_flush_log_at_timeout`, whose default is one second."""

_PAUSE_S = 0.001
_SETTING_AGE_S = 5.0

_forcing: WeakSet[MysqlSession] = WeakSet()
"""The sessions whose last barrier had to force a flush."""


def log_positions(session: MysqlSession) -> tuple[int, int] | None:
    """Return the redo log's current and flushed LSN; None if the server does not report them.

    MySQL's `Innodb_redo_log_current_lsn` is unusable: it is refreshed only periodically, and is
    usually before a commit that has just become visible.
    """
    if not session.is_mariadb:
        return None
    status = {name.lower(): int(value) for name, value in session.rows(load("catalog", "flushed"))}
    return (status["innodb_lsn_current"], status["innodb_lsn_flushed"]) if status else None


def make_durable(session: MysqlSession, relay: tuple[str, str], *, by_commit: bool = False) -> None:
    """Wait until everything that was visible at the call is on disk.

    Args:
        relay: (app, journal), whose row in `bridge_state` is written to force a flush.
        by_commit: the server flushes at each commit, and has a binary log. Then it flushes only
            the prepare, so asking for the positions would nearly always be in vain.
    """
    positions = None if by_commit else log_positions(session)
    if positions is None:
        # A commit flushes all earlier ones; on MySQL, `inspect` has checked the setting for that.
        _commit_something(session, relay)
        return
    wanted, flushed = positions
    # A lone writer's commit is flushed only by its next one. Then waiting would be in vain again.
    waits = session not in _forcing
    if flushed >= wanted or (waits and _await_flush(session, wanted, FORCE_FLUSH_AFTER_S)):
        _forcing.discard(session)
        return
    _forcing.add(session)
    _commit_something(session, relay)
    if not _await_flush(session, wanted, FLUSH_LIMIT_S):
        raise UnavailableError(
            f"MySQL: the redo log was not flushed within {FLUSH_LIMIT_S:.0f} s",
            "check the server's disk and innodb_flush_log_at_timeout",
            code="database-unavailable",
        )


class SemiSyncBarrier:
    """Waits for MariaDB's semi-synchronous replica, if the server has one.

    MariaDB shows a transaction before a replica has acknowledged it. MySQL's readers need no such
    wait: their own commit or `gtid_executed` follows the acknowledgement.

    Args:
        is_wanted: False for ``durability: flushed``, and for a command that may not write.
    """

    def __init__(self, relay: tuple[str, str], *, is_wanted: bool) -> None:
        self._relay = relay
        self._is_wanted = is_wanted
        self._is_enabled, self._checked_s = False, -math.inf

    def wait(self, session: MysqlSession) -> None:
        """Commit something: a replica acknowledges it only with the whole log before it."""
        if not (self._is_wanted and session.is_mariadb):
            return
        if time.monotonic() > self._checked_s + _SETTING_AGE_S:
            self._is_enabled = bool(session.value("SELECT @@GLOBAL.rpl_semi_sync_master_enabled"))
            self._checked_s = time.monotonic()
        if self._is_enabled:
            _commit_something(session, self._relay)


def _await_flush(session: MysqlSession, lsn: int, limit_s: float) -> bool:
    return any((log_positions(session) or (0, lsn))[1] >= lsn for _ in attempts(limit_s, _PAUSE_S))


def _commit_something(session: MysqlSession, relay: tuple[str, str]) -> None:
    write_state(session, relay, {"flushed": str(time.time_ns())})
