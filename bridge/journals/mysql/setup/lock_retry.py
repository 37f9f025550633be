"""Run DDL on a table in use without blocking its writers.

A DDL statement that waits for its lock makes all later writers queue up. A writer that has read the
table and then writes even deadlocks with it, and the server rolls that writer back. So the
installer first polls for a moment in which the table is unused. Only if none comes does it wait for
the lock: briefly, with random pauses between attempts, up to a limit.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from bridge.drivers.failures import DeadlockError
from bridge.errors import SetupError
from bridge.journals.mysql.db.open_transactions import blockers
from bridge.journals.mysql.db.session import LockWaitError, MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.setup.ddl import MysqlStep
from bridge.journals.shared.lock_retry import LockRetry
from bridge.retry import attempts

__all__ = ["execute"]

_MAX_NAMED = 5
_MARIADB_LIMIT = ("max_statement_time", "0.1")
_MYSQL_LIMIT = ("lock_wait_timeout", "1")
"""Seconds for one attempt; MySQL has no shorter time-out for a table lock."""

_MARIADB_AT_ONCE = ("lock_wait_timeout", "0")
_IDLE_WAIT_S = 5.0
_IDLE_POLL_S = 0.01


def execute(session: MysqlSession, step: MysqlStep, journal: str, retry: LockRetry) -> None:
    """Execute one step.

    Raises:
        SetupError: a lock was not granted within the limit; the message names likely holders.
    """
    if step.may_fail:
        try:
            session.rows(step.text)
        except SetupError:
            return
    elif not step.on_journal:
        session.rows(step.text)
    elif not _done_while_unused(session, step.text, journal):
        _retry(session, step.text, journal, retry)


def _done_while_unused(session: MysqlSession, text: str, journal: str) -> bool:
    """Run a statement while the table is idle: MariaDB can skip waiting, MySQL is checked first."""
    with _limited(session, *(_MARIADB_AT_ONCE if session.is_mariadb else _MYSQL_LIMIT)):
        for _ in attempts(_IDLE_WAIT_S, _IDLE_POLL_S):
            if session.is_mariadb:
                if _done(session, text):
                    return True
            elif not _seen_in_use(session, journal):
                return _done(session, text)
    return False


def _seen_in_use(session: MysqlSession, journal: str) -> bool:
    try:
        return bool(session.value(load("catalog", "in_use"), {"table": journal}))
    except SetupError:  # this user lacks the privilege
        return False


def _retry(session: MysqlSession, text: str, journal: str, retry: LockRetry) -> None:
    with _limited(session, *(_MARIADB_LIMIT if session.is_mariadb else _MYSQL_LIMIT)):
        if not any(_done(session, text) for _ in retry.attempts()):
            raise _lock_timeout(session, journal, retry)


@contextmanager
def _limited(session: MysqlSession, limit: str, seconds: str) -> Iterator[None]:
    before = session.value(f"SELECT @@{limit}")
    session.rows(f"SET SESSION {limit} = {seconds}")
    try:
        yield
    finally:
        session.rows(f"SET SESSION {limit} = {before}")


def _done(session: MysqlSession, text: str) -> bool:
    try:
        session.rows(text)
    except LockWaitError, DeadlockError:
        return False
    return True


def _lock_timeout(session: MysqlSession, journal: str, retry: LockRetry) -> SetupError:
    holders = [
        f"session {blocker.pid or blocker.prepared} of {blocker.user}, "
        f"open for {blocker.age_s:.1f} s"
        for blocker in (blockers(session) or ())[:_MAX_NAMED]
    ]
    return SetupError(
        f"no lock on {journal} within {retry.limit_s:g} s; open transactions: "
        f"{'; '.join(holders) or 'none that could be seen'}",
        "end that transaction or try again when it has ended",
        code="transaction-blocks",
    )
