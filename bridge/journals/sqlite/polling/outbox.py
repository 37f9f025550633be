"""Purge the outbox in a SQLite file.

SQLite has one writer at a time, so a purge is a short transaction, with a pause for the writers
before the next one. Freed pages are reused: the file neither grows nor shrinks.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bridge.core.model.rows import RowKey
from bridge.errors import UnavailableError
from bridge.journals.ports.outbox import ParkedRange
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.sqlite.db.connection import (
    connect,
    database_errors,
    file_id,
    immediate,
    path_of,
)
from bridge.journals.sqlite.db.state import SqliteState
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.trigger.purge import PURGE_ROWS, SqlOutbox
from bridge.journals.trigger.purged_keys import CopyDigest

__all__ = ["SqliteOutbox"]


class SqliteOutbox(SqlOutbox[sqlite3.Connection]):
    """The `Outbox` of one reader."""

    def __init__(self, target: SqlTarget[SqliteTable], kept: int = 0) -> None:
        table = target.table
        super().__init__(SqliteState(target.relay, table.table), target.retention_ms, kept)
        self._url = target.url
        self._page = table.sql("outbox", "page")
        self._note = table.sql("outbox", "note")
        self._digests = table.sql("outbox", "page_digests")
        self._path = path_of(target.url)
        self._file: tuple[int, int] | None = None
        self._after = 0
        self._waiting: frozenset[ParkedRange] = frozenset()

    def _run(self, conn: sqlite3.Connection, statement: str, /, **params: object) -> list[Any]:
        return conn.execute(_sql(statement), params).fetchall()

    def purge(self) -> bool:
        with self._session() as conn, immediate(conn):
            released, parked = self._released(conn)
            if not released:
                return False
            self._set_parked(parked, conn)
            last = min(map(int, released)) - self._kept
            params = {"after": self._after, "last": last, "limit": PURGE_ROWS}
            conn.execute(_sql("forget_page"))
            conn.execute(self._page, params)
            rows, end = conn.execute(_sql("page_end")).fetchone()
            conn.execute(_sql("leave_waiting"))
            self._keep_digests(conn, list(map(CopyDigest._make, conn.execute(self._digests))))
            for statement in (self._note, _sql("delete")):
                conn.execute(statement)
            self._keep_keys(conn, [RowKey(*key) for key in self._run(conn, "page_keys")])
        self._after = end or self._after
        return bool(rows == PURGE_ROWS)

    def _set_parked(self, waiting: frozenset[ParkedRange], conn: sqlite3.Connection) -> None:
        """Load the parked events; if they have changed, scan the older rows again."""
        if waiting == self._waiting:
            return
        conn.execute(_sql("forget_waiting"))
        conn.executemany(_sql("add_waiting"), waiting)
        self._waiting, self._after = waiting, 0

    @contextmanager
    def _session(self) -> Iterator[sqlite3.Connection]:
        with database_errors(f"purging the copy table of {self._state.display_name}"):
            if self._conn is not None and file_id(self._path) != self._file:
                # Side files are found by name, so further writes could damage the new file.
                raise UnavailableError(
                    f"file {self._path} was replaced or removed", code="database-unavailable"
                )
            yield self._connected()

    def _connect(self) -> sqlite3.Connection:
        self._file = file_id(self._path)
        return connect(self._url)

    def _prepare(self, conn: sqlite3.Connection) -> None:
        if conn.execute("PRAGMA journal_mode").fetchone()[0] == "wal":
            # Do not make writers wait for our flush: a purge that a power failure rolls back is
            # repeated. In other modes, less flushing could damage the file.
            conn.execute("PRAGMA synchronous = NORMAL")
        conn.execute(_sql("page_table"))
        conn.execute(_sql("waiting_table"))
        self._waiting, self._after = frozenset(), 0


def _sql(name: str) -> str:
    return named_statements("bridge.journals.sqlite", "outbox")[name]
