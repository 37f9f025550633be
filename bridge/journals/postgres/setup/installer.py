"""The `Installer` for PostgreSQL; each call opens its own connection."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.journals.ports.findings import Inspection
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.start import StartRecord
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup import ddl
from bridge.journals.postgres.setup import plan_and_apply as install
from bridge.journals.postgres.setup.bypassed_rows import bypassed_rows
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.trials import check_durability
from bridge.journals.shared.factories import SqlTarget

__all__ = ["PostgresInstaller"]

_INDEX_BUILD_TIMEOUT_S = 24 * 3600
"""The server is silent while it indexes a large journal."""


class PostgresInstaller(Installer):
    def __init__(self, target: SqlTarget[JournalTable], migrate: ddl.Migrate | None = None) -> None:
        self._migrate = migrate
        self._relay = target.relay
        self._url = target.url
        self._table = target.table
        self._start = target.start
        self._standbys = target.standbys

    def plan(self, relay_role: str | None) -> Sequence[str]:
        with self._connection() as conn:
            return install.plan_for(
                conn, self._table, relay_role, self._start, self._standbys, migrate=self._migrate
            )

    def install(self, relay_role: str | None) -> None:
        with self._connection(_INDEX_BUILD_TIMEOUT_S) as conn:
            install.install(
                conn, self._table, relay_role, self._start, self._standbys, migrate=self._migrate
            )

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        with self._connection() as conn:
            table = located(conn, self._table)
        return ddl.removal(table, relay_role, drop_events, self._relay).statements

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        with self._connection() as conn:
            install.uninstall(conn, self._table, relay_role, drop_events, self._relay)

    def inspect(self) -> Inspection:
        with self._connection() as conn:
            return self._inspect(conn)

    def own_schema(self) -> str | None:
        with self._connection() as conn:
            return located(conn, self._table).own_schema

    def objects(self) -> Sequence[str]:
        with self._connection() as conn:
            return catalog.objects(conn, self._table, self._table.own_schema_name)

    def copies_missed_rows(self) -> bool:
        with self._connection() as conn:
            return install.copies_missed_rows(conn, self._table)

    def bypassed(self, limit: int) -> int:
        with self._connection() as conn:
            return bypassed_rows(conn, self._table, limit)

    def accept_bypassed(self) -> None:
        with self._connection() as conn:
            names = Names(located(conn, self._table))
            conn.execute(names.fill("repair", "accept_bypassed").encode())

    def start_record(self) -> StartRecord:
        """Implement `RecordsStart`."""
        with self._connection() as conn:
            table = located(conn, self._table)
            floor = PostgresState(("", table.table), table).get(conn, "floor")
        return StartRecord(left_out_rows=floor is not None)

    def _inspect(self, conn: Connection[TupleRow]) -> Inspection:
        found = inspect(conn, self._table)
        if found.errors:
            return found
        return Inspection(
            (*found.findings, *check_durability(conn, self._standbys, conn.info.user))
        )

    @contextmanager
    def _connection(self, timeout_s: float | None = None) -> Iterator[Connection[TupleRow]]:
        with (
            closing(connect(self._url, "bridge install", timeout_s=timeout_s)) as conn,
            database_errors(f"journal {self._table.display_name}"),
        ):
            yield conn
