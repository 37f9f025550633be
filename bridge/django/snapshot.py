"""Read a database's tables as of one moment, or detect that a projection changed them."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from django.core.management import CommandError
from django.db.transaction import atomic

__all__ = ["consistent_reads"]

_BEGIN: Final = {
    "postgresql": (
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        "SET LOCAL idle_in_transaction_session_timeout = 0",  # the output may be a slow pipe
    ),
    "mysql": (
        "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        "START TRANSACTION WITH CONSISTENT SNAPSHOT",
    ),
    "sqlite": (),
}
"""By vendor. None of these outlasts the transaction, because a pooler shares sessions.

The transaction is not READ ONLY, because another app's `dumpdata` may write, such as to a log.
"""

_REWRITTEN: Final = """
SELECT relname FROM pg_class
WHERE relkind = 'r' AND relfilenode NOT IN (0, pg_relation_filenode(oid))
  AND oid IN (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid())
"""
"""Finds the tables that were read, and whose file is no longer the one in the snapshot."""


@contextmanager
def consistent_reads(connection: Any, watched: Sequence[Any]) -> Iterator[None]:
    """Run the block in one snapshot. Without one, compare the `watched` models before and after.

    Raises:
        CommandError: the block may have read the tables at different moments.
    """
    if remedy := _remedy_without_snapshot(connection):
        before = _rows(connection, watched)
        yield
        if _rows(connection, watched) != before:
            raise CommandError(
                f"A projection wrote to database {connection.alias!r} during the dump, so loading "
                "it could lose events or apply them twice. Discard the output. "
                f"{remedy}, and dump again."
            )
        return
    with _deferred_atomic(connection):
        with connection.cursor() as cursor:
            for statement in _BEGIN[connection.vendor]:
                cursor.execute(statement)
        yield
        if connection.vendor == "postgresql":
            _refuse_rewritten_tables(connection)


def _remedy_without_snapshot(connection: Any) -> str | None:
    """Return None if a snapshot is possible, else the advice for a dump that fails."""
    if connection.vendor not in _BEGIN:
        return "Stop the projections"
    if not connection.get_autocommit():
        return "Stop the projections or call dumpdata outside a transaction"
    if connection.vendor == "sqlite":
        with connection.cursor() as cursor:
            cursor.execute("PRAGMA journal_mode")
            if cursor.fetchone() != ("wal",):  # a read transaction would block every commit
                return "Stop the projections or set PRAGMA journal_mode=WAL"
    return None


def _rows(connection: Any, models: Sequence[Any]) -> list[list[object]]:
    return [list(model.objects.using(connection.alias).order_by("pk").values()) for model in models]


@contextmanager
def _deferred_atomic(connection: Any) -> Iterator[None]:
    """Open an `atomic` block that takes no write lock, whatever SQLite's `transaction_mode` is."""
    with ExitStack() as stack:
        if connection.vendor == "sqlite":
            stack.callback(setattr, connection, "transaction_mode", connection.transaction_mode)
            connection.transaction_mode = "DEFERRED"
        with atomic(connection.alias):
            yield


def _refuse_rewritten_tables(connection: Any) -> None:
    """Fail after a TRUNCATE, as in `on_reset`: older snapshots see the table as empty too."""
    with connection.cursor() as cursor:
        cursor.execute(_REWRITTEN)
        if tables := ", ".join(name for (name,) in cursor.fetchall()):
            raise CommandError(
                f"The dump may lack rows of {tables}, which another session truncated or rewrote "
                "meanwhile. Discard the output, and dump again."
            )
