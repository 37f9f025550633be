"""Executing DDL on a table that others write to, without holding them up.

A DDL statement that waits for its lock makes every later writer queue behind it. So it waits for
100 ms at most (the statements say so themselves), gives way, pauses for a random time and tries
again, until a limit.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from psycopg import errors
from psycopg.rows import class_row

from bridge.errors import SetupError
from bridge.journals.postgres.db.catalog import Connection, relation_oids
from bridge.journals.postgres.db.session import is_pooled
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import STATE_TABLE, JournalTable
from bridge.journals.postgres.setup.steps import InstallStep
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
    conn: Connection, table: JournalTable, steps: Sequence[InstallStep], patience: LockRetry
) -> None:
    """Execute the steps in order; each gets the whole limit.

    Raises:
        SetupError: a lock could not be had within the limit; names who holds it.
    """
    for step in steps:
        if step.transactional:
            _transaction(conn, table, step, patience)
        else:
            _concurrently(conn, table, step, patience)


def _transaction(
    conn: Connection, table: JournalTable, step: InstallStep, patience: LockRetry
) -> None:
    deadline = patience.clock() + patience.limit_s
    names = (table.table, table.read_table, STATE_TABLE)
    blockers: list[_Holder] = []
    while True:
        try:
            for statement in step.statements:
                conn.execute(statement.encode())
        except (errors.LockNotAvailable, errors.QueryCanceled, errors.DeadlockDetected):
            conn.rollback()
            oids = relation_oids(conn, table.schema, names)
            blockers = _lasting(blockers, _holders(conn, "lock_holders", oids))
        except BaseException:
            conn.rollback()
            raise
        else:
            return
        if patience.clock() >= deadline:
            raise _gave_up(table, patience, blockers)
        patience.pause()


def _lasting(before: list[_Holder], now: list[_Holder]) -> list[_Holder]:
    """Writers come and go at each try; who is there each time is the likely cause."""
    known = {holder.who for holder in before}
    return [holder for holder in now if holder.who in known] or now or before


def _concurrently(
    conn: Connection, table: JournalTable, step: InstallStep, patience: LockRetry
) -> None:
    """Waiting holds up nobody here, so it may take the whole limit; building may take longer."""
    limits = {
        "lock_timeout": f"{max(1, round(patience.limit_s * 1000))}ms",
        "statement_timeout": "0",
    }
    try:
        with _session_settings(conn, limits):
            for statement in step.statements:
                conn.execute(statement.encode())
    except errors.LockNotAvailable:
        raise _gave_up(table, patience, _holders(conn, "snapshot_holders", [])) from None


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


def _holders(conn: Connection, statement: str, oids: list[int]) -> list[_Holder]:
    with conn.cursor(row_factory=class_row(_Holder)) as cursor:
        return cursor.execute(load("catalog")[statement], {"oids": oids}).fetchall()


def _gave_up(table: JournalTable, patience: LockRetry, blockers: list[_Holder]) -> SetupError:
    named = "; ".join(str(holder) for holder in blockers[:_MAX_NAMED]) or "nobody seen any more"
    return SetupError(
        f"no lock on {table.shown} within {patience.limit_s:g} s; held up by {named}",
        "end that transaction or try again when it has ended; nothing was left half done except "
        "an INVALID index, which the next try replaces",
        code="transaction-blocks",
    )
