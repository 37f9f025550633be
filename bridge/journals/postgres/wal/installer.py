"""The installer port for journals that are read from the write-ahead log.

Nothing is added to a table of somebody else: there are a publication, a slot and tables of ours.
"""

import random
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.errors import SetupError
from bridge.journals.ports.findings import Inspection
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.session import connect, database_errors, is_pooled
from bridge.journals.postgres.db.table import STATE_TABLE, JournalTable
from bridge.journals.postgres.setup import ddl
from bridge.journals.postgres.setup import plan as install
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.setup.installer import LOCK_LIMIT_S
from bridge.journals.postgres.wal.checks import check_server
from bridge.journals.postgres.wal.publication_watch import tables_of
from bridge.journals.postgres.wal.slot import WalNames, damage, look, recorded, slot_name
from bridge.journals.postgres.wal.slot_creation import (
    create_publication,
    create_slot,
    removal_statements,
    slot_statements,
)
from bridge.journals.shared.lock_retry import random_pause

__all__ = ["WalInstaller"]


class WalInstaller:
    """See :class:`bridge.journals.ports.journal.Installer`.

    Args:
        table: one that names its reader.
    """

    def __init__(self, url: str, table: JournalTable) -> None:
        self._url = url
        self._table = table
        self._pause = random_pause(time.sleep, random.Random())

    def plan(self, relay_role: str | None) -> Sequence[str]:
        """See the port."""
        with self._connection() as (conn, names):
            base = install.plan_for(conn, self._table, relay_role=relay_role)
            made = () if _is_sound(conn, self._table, names) else slot_statements(names)
            return (*base, *_tables(names, relay_role), *made)

    def install(self, relay_role: str | None) -> None:
        """See the port; a slot that is sound stays, any other one is made anew."""
        with self._connection() as (conn, names):
            self._require_replication(conn)
            unfit = tables_of(conn, names).problem(self._table.shown)
            for found in (*check_server(conn, names), unfit):
                if found is not None and found.severity == "error":
                    raise SetupError(found.what, found.hint, code="journal-unfit")
            install.install(
                conn,
                self._table,
                pause=self._pause,
                limit_s=LOCK_LIMIT_S,
                relay_role=relay_role,
            )
            for statement in _tables(names, relay_role):
                conn.execute(statement.encode())
            if not _is_sound(conn, self._table, names):
                create_publication(conn, names)
                create_slot(conn, self._url, names)
                conn.execute(names.statement("forget_witnesses").encode())

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        """See the port."""
        rest = ddl.removal_plan(self._table, relay_role, drop_events, self._table.reader)
        with self._connection() as (_, names):
            return (*removal_statements(names), *rest)

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        """See the port; the slot goes first, for it holds back the log."""
        with self._connection() as (conn, names):
            for statement in removal_statements(names):
                conn.execute(statement.encode())
            install.uninstall(
                conn,
                self._table,
                pause=self._pause,
                limit_s=LOCK_LIMIT_S,
                relay_role=relay_role,
                drop_events=drop_events,
                relay=self._table.reader,
            )

    def inspect(self) -> Inspection:
        """See the port."""
        with self._connection() as (conn, _):
            self._require_replication(conn)
            return inspect(conn, self._table)

    def bypassed(self, limit: int) -> int:  # noqa: ARG002
        """See the port; nothing gets past the log."""
        return 0

    def _require_replication(self, conn: Connection[TupleRow]) -> None:
        """Raise SetupError behind a pooler that does not pass replication connections on."""
        if is_pooled(conn):
            connect(self._url, "bridge install", replication=True).close()

    @contextmanager
    def _connection(self) -> Iterator[tuple[Connection[TupleRow], WalNames]]:
        conn = connect(self._url, "bridge install")
        try:
            with database_errors(f"journal {self._table.shown}"):
                yield conn, WalNames(self._table, slot_name(conn, self._table))
        finally:
            conn.close()


def _tables(names: WalNames, relay_role: str | None) -> tuple[str, ...]:
    create = names.statement("create_before")
    if relay_role is None:
        return (create,)
    return (create, names.statement("grant_before", role=sql.Identifier(relay_role)))


def _is_sound(conn: Connection[TupleRow], table: JournalTable, names: WalNames) -> bool:
    """Whether the slot can give everything that was written since it was made."""
    if catalog.relation(conn, table.schema, STATE_TABLE) is None:
        return False
    slot = recorded(conn, names)
    return slot is not None and damage(slot, look(conn, names)) is None
