"""Run DDL on a table in use without blocking its writers.

A DDL statement that waits for its lock makes all later writers queue up. So it waits for at most
100 ms (the statements set that themselves), rolls back, pauses for a random time and retries, up to
a limit.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from psycopg import errors

from bridge.errors import SetupError
from bridge.journals.postgres.db.catalog import Connection, query, relation_oids
from bridge.journals.postgres.db.connection import is_pooled
from bridge.journals.postgres.db.table import STATE_TABLE, JournalTable
from bridge.journals.postgres.setup.install_step import InstallStep
from bridge.journals.shared.lock_retry import LockRetry

__all__ = ["execute"]

_MAX_NAMED = 5


@dataclass(frozen=True)
class _Holder:
    who: str
    role: str | None
    application: str | None
    state: str | None
    granted: bool
    mode: str
    age_s: float | None

    def __str__(self) -> str:
        facts = (
            self.role and f"role {self.role}",
            self.application and f"application {self.application}",
            self.state,
            self.age_s is not None and f"in a transaction for {self.age_s:.1f} s",
            self.mode if self.granted else f"waits for {self.mode}",
        )
        return f"{self.who} ({', '.join(str(fact) for fact in facts if fact)})"


def execute(
    conn: Connection, table: JournalTable, steps: Sequence[InstallStep], retry: LockRetry
) -> None:
    """Execute the steps in order; each gets the whole limit.

    Raises:
        SetupError: a lock was not granted within the limit; the message names its holders.
    """
    for step in steps:
        if step.transactional:
            _transaction(conn, table, step, retry)
        else:
            _concurrently(conn, table, step, retry)


def _transaction(
    conn: Connection, table: JournalTable, step: InstallStep, retry: LockRetry
) -> None:
    blockers: list[_Holder] = []
    for _ in retry.attempts():
        try:
            for statement in step.statements:
                conn.execute(statement.encode())
        except errors.LockNotAvailable, errors.QueryCanceled, errors.DeadlockDetected:
            conn.rollback()
            oids = relation_oids(conn, table.schema, [table.table])
            oids += relation_oids(conn, table.home, [table.read_table, STATE_TABLE])
            blockers = _lasting(blockers, query(conn, _Holder, "lock_holders", oids=oids))
        except BaseException:
            conn.rollback()
            raise
        else:
            return
    raise _lock_timeout(table, retry, blockers)


def _lasting(before: list[_Holder], now: list[_Holder]) -> list[_Holder]:
    """Keep the holders that were present at each attempt, which are the likely cause."""
    known = {holder.who for holder in before}
    return [holder for holder in now if holder.who in known] or now or before


def _concurrently(
    conn: Connection, table: JournalTable, step: InstallStep, retry: LockRetry
) -> None:
    """Wait for the whole limit, because this wait blocks no writer; the build has no limit."""
    limits = {"lock_timeout": f"{max(1, round(retry.limit_s * 1000))}ms", "statement_timeout": "0"}
    try:
        with _session_settings(conn, limits):
            for statement in step.statements:
                conn.execute(statement.encode())
    except errors.LockNotAvailable:
        holders = query(conn, _Holder, "snapshot_holders", oids=[])
        raise _lock_timeout(table, retry, holders) from None


@contextmanager
def _session_settings(conn: Connection, settings: Mapping[str, str]) -> Iterator[None]:
    """Apply settings outside a transaction, unless a pooler shares the session."""
    names = [] if is_pooled(conn) else list(settings)
    for name in names:
        conn.execute("SELECT set_config(%s, %s, false)", (name, settings[name]))
    try:
        yield
    finally:
        for name in () if conn.broken else names:
            conn.execute(f"RESET {name}".encode())


def _lock_timeout(table: JournalTable, retry: LockRetry, blockers: list[_Holder]) -> SetupError:
    named = "; ".join(str(holder) for holder in blockers[:_MAX_NAMED]) or "sessions that have ended"
    return SetupError(
        f"no lock on {table.display_name} within {retry.limit_s:g} s; blocked by {named}",
        "end that transaction or try again when it has ended; nothing was left half done except "
        "an INVALID index, which the next attempt replaces",
        code="transaction-blocks",
    )
