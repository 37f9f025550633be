"""The `Installer` for SQLite; each call opens its own connection."""

import json
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial

from bridge.errors import SetupError
from bridge.journals.ports.findings import Inspection, duplicate_key, refuse
from bridge.journals.ports.journal import Installer
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.messages import holds_events, refuse_role
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.sqlite.db.column_sql import literal
from bridge.journals.sqlite.db.connection import connect, database_errors, immediate
from bridge.journals.sqlite.db.required_columns import has_unique_key, table_exists, without_rowid
from bridge.journals.sqlite.db.state import read_state, write_state
from bridge.journals.sqlite.db.table import STATE_TABLE, SqliteTable
from bridge.journals.sqlite.setup.inspect import inspect, installed, preconditions
from bridge.journals.sqlite.setup.trigger_check import (
    audit,
    is_audited,
    is_current,
    lost_objects,
    record_interruption,
)

__all__ = ["SqliteInstaller"]

LOCK_LIMIT_S = 60.0
"""How long to wait for the write lock, which a long application transaction may hold."""

_INSTALLED_ROWID = "installed_rowid"

_refuse_role = partial(
    refuse_role, database="SQLite", instead="it has no roles, and file permissions control access"
)


class SqliteInstaller(Installer):
    """Refuses a `relay_role`, because SQLite has no roles."""

    def __init__(self, target: SqlTarget[SqliteTable]) -> None:
        self._relay = target.relay
        self._url = target.url
        self._table = target.table

    def plan(self, relay_role: str | None) -> Sequence[str]:
        _refuse_role(relay_role)
        with self._connection() as conn:
            self._precheck(conn)
            return self._statements(conn)

    def install(self, relay_role: str | None) -> None:
        _refuse_role(relay_role)
        with self._connection() as conn, immediate(conn):
            self._precheck(conn)
            table = self._table
            was_installed = table.install is not None and table.table in installed(conn)
            if was_installed and (lost := lost_objects(conn, table)):
                record_interruption(conn, table, f"`bridge init` found that {lost}")
            for statement in self._statements(conn):
                conn.execute(statement)
            self._record(conn)
            if table.install is not None and not is_audited(conn, table):
                audit(conn, table)

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        """`bridge_state` is dropped only if it is empty afterwards."""
        _refuse_role(relay_role)
        kept = "" if drop_events or self._table.install else " -- only if it is empty"
        *statements, last = self._drops()
        forgets = [
            f"DELETE FROM {STATE_TABLE} WHERE app = {literal(app)} AND journal = {literal(journal)}"
            for app, journal in self._owners()
        ]
        forgets += [self._sql("delete_checkpoints")] if self._table.install else []
        return [*statements, last + kept, *forgets, self._sql("drop_state")]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        """Only `sqlite_sequence`, which SQLite itself created, cannot be removed."""
        _refuse_role(relay_role)
        with self._connection() as conn, immediate(conn):
            self._require_alone(conn)
            if not drop_events:
                self._require_no_events(conn)
            for statement in self._drops():
                conn.execute(statement)
            if table_exists(conn, STATE_TABLE):
                self._forget(conn)

    def inspect(self) -> Inspection:
        with self._connection() as conn:
            return inspect(conn, self._table)

    def objects(self) -> Sequence[str]:
        with self._connection() as conn:
            return [name for (name,) in conn.execute(self._sql("objects"))]

    def bypassed(self, limit: int) -> int:
        """Identify new rows by their rowid; a table WITHOUT ROWID is therefore not counted."""
        with self._connection() as conn:
            state = read_state(conn, "", self._table.table)
            if self._table.install is None or _INSTALLED_ROWID not in state:
                return 0
            params = {"installed": int(state[_INSTALLED_ROWID]), "limit": limit}
            return int(conn.execute(self._sql("bypassed"), params).fetchone()[0])

    def accept_bypassed(self) -> None:
        with self._connection() as conn:
            [last] = conn.execute(self._sql("last_rowid")).fetchone()
            write_state(conn, ("", self._table.table), {_INSTALLED_ROWID: str(last)}, once=False)

    def _precheck(self, conn: sqlite3.Connection) -> None:
        """Raise for unfixable problems before anything is changed."""
        table = self._table
        self._require_alone(conn)
        refuse(preconditions(conn, table))
        may_repeat = table.table not in installed(conn) and not has_unique_key(conn, table)
        if may_repeat and (key := conn.execute(self._sql("duplicate_key")).fetchone()):
            raise duplicate_key(table.table, *key)

    def _require_alone(self, conn: sqlite3.Connection) -> None:
        """Allow one third-party journal for each file, because bridge's object names are fixed."""
        for journal, record in installed(conn).items():
            both_foreign = record["install"] is not None and self._table.install is not None
            if both_foreign and journal != self._table.table:
                raise SetupError(
                    f"the file has install {record['install']} for table {journal}",
                    "uninstall that first; a file has room for one such journal",
                    code="install-conflict",
                )

    def _statements(self, conn: sqlite3.Connection) -> list[str]:
        own = named_statements("bridge.journals.sqlite", "bridge")
        if self._table.install is None:
            return [own["create_state"], own["create_events"]]
        tables = [own["create_state"], self._sql("create_outbox"), self._sql("create_purged")]
        if is_current(conn, self._table):
            return tables
        return [*tables, self._sql("drop_trigger"), self._table.trigger]

    def _record(self, conn: sqlite3.Connection) -> None:
        table = self._table
        what = {"layout": table.layout_name, "install": table.install, "table": table.table}
        values = {"install": json.dumps(what), "system": new_token()}
        if table.install is not None and not without_rowid(conn, table.table):
            last = conn.execute(self._sql("last_rowid")).fetchone()[0]
            values[_INSTALLED_ROWID] = str(last)
        write_state(conn, ("", table.table), values, once=True)

    def _drops(self) -> list[str]:
        more = [] if self._table.install is None else ["drop_trigger", "drop_purged"]
        return [self._sql(name) for name in (*more, "drop_read_table")]

    def _owners(self) -> list[tuple[str, str]]:
        return [("", self._table.table), self._relay]

    def _require_no_events(self, conn: sqlite3.Connection) -> None:
        table = self._table
        if table.install is not None or not table_exists(conn, table.table):
            return
        if conn.execute(self._sql("has_rows")).fetchone()[0]:
            raise holds_events(table.table)

    def _forget(self, conn: sqlite3.Connection) -> None:
        for app, journal in self._owners():
            forget = named_statements("bridge.journals.sqlite", "state")["forget"]
            conn.execute(forget, {"app": app, "journal": journal})
        if self._table.install is not None:
            conn.execute(self._sql("delete_checkpoints"))
        if conn.execute(f"SELECT count(*) FROM {STATE_TABLE}").fetchone()[0] == 0:
            conn.execute(self._sql("drop_state"))

    def _sql(self, name: str) -> str:
        return self._table.sql("install", name)

    @contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        with (
            closing(connect(self._url, LOCK_LIMIT_S)) as conn,
            database_errors(f"journal {self._table.table}"),
        ):
            yield conn
