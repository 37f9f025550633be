"""Executing DDL on a table that others write to, without holding them up.

A DDL statement that waits for its lock makes every later writer queue behind it; and one that has
read the table and now wants to write is in a deadlock with it, which the server ends by rolling the
writer back. So a moment is looked for in which nobody uses the table. Only when none comes the lock
is waited for: the statement gives way soon, pauses for a random time and tries again, until a
limit.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from bridge.errors import SetupError
from bridge.journals.mysql.db.blockers import blockers
from bridge.journals.mysql.db.session import BusyError, MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.setup.ddl import MysqlStep
from bridge.journals.shared.lock_retry import LockRetry

__all__ = ["execute"]

_MAX_NAMED = 5
_MARIADB_LIMIT = ("max_statement_time", "0.1")
_MYSQL_LIMIT = ("lock_wait_timeout", "1")
"""Seconds that one try takes; MySQL knows no shorter time for a lock on a table."""

_MARIADB_AT_ONCE = ("lock_wait_timeout", "0")
_LOOKS = 500
_LOOK_PAUSE_S = 0.01


def execute(session: MysqlSession, step: MysqlStep, journal: str, patience: LockRetry) -> None:
    """Execute one step.

    Raises:
        SetupError: a lock could not be had within the limit; names who may hold it.
    """
    if step.may_fail:
        try:
            session.rows(step.text)
        except SetupError:
            return
    elif not step.on_journal:
        session.rows(step.text)
    elif not _done_while_unused(session, step.text, journal):
        _try_again(session, step.text, journal, patience)


def _done_while_unused(session: MysqlSession, text: str, journal: str) -> bool:
    """MariaDB can be told not to wait; MySQL can only be asked just before."""
    with _limited(session, *(_MARIADB_AT_ONCE if session.is_mariadb else _MYSQL_LIMIT)):
        for _ in range(_LOOKS):
            if session.is_mariadb:
                if _done(session, text):
                    return True
            elif not _seen_in_use(session, journal):
                return _done(session, text)
            time.sleep(_LOOK_PAUSE_S)
    return False


def _seen_in_use(session: MysqlSession, journal: str) -> bool:
    try:
        return bool(session.value(load("catalog", "in_use"), {"table": journal}))
    except SetupError:  # this user may not look
        return False


def _try_again(session: MysqlSession, text: str, journal: str, patience: LockRetry) -> None:
    deadline = patience.clock() + patience.limit_s
    with _limited(session, *(_MARIADB_LIMIT if session.is_mariadb else _MYSQL_LIMIT)):
        while not _done(session, text):
            if patience.clock() >= deadline:
                raise _gave_up(session, journal, patience)
            patience.pause()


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
    except BusyError:
        return False
    return True


def _gave_up(session: MysqlSession, journal: str, patience: LockRetry) -> SetupError:
    holders = [
        f"session {one.pid or one.prepared} of {one.user}, open for {one.age_s:.1f} s"
        for one in (blockers(session) or ())[:_MAX_NAMED]
    ]
    return SetupError(
        f"no lock on {journal} within {patience.limit_s:g} s; open transactions: "
        f"{'; '.join(holders) or 'none that could be seen'}",
        "end that transaction or try again when it has ended",
        code="transaction-blocks",
    )
