"""Read models in SQLite, where a transaction that writes locks the whole file."""

import sqlite3
import traceback
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, closing, suppress
from typing import Any

import aiosqlite
from sqlalchemy import Connection, Executable, Table
from sqlalchemy.dialects.sqlite import insert
from sqlalchemy.ext.asyncio import AsyncConnection
from sqlalchemy.util import await_only

from bridge.core.projection.offsets import IncomingEvent, PartitionKey
from bridge.errors import SetupError
from bridge.projections.stores.dialects.base import StoreDialect, chunks
from bridge.projections.stores.dialects.sqlite_queue import first_in_queue
from bridge.projections.stores.transaction_guard import TransactionGuard

__all__ = ["SqliteStoreDialect", "close_failed_cursor"]


def close_failed_cursor(error: BaseException) -> None:
    """Close the cursor that SQLAlchemy 2.0 leaves open in a local variable if a statement fails.

    Otherwise the garbage collector may free it while its connection waits for the write lock.
    That blocks the event loop, and with it a projection that holds the lock, until the time-out.
    """
    if isinstance(error, sqlite3.Error):
        for frame, _ in traceback.walk_tb(error.__traceback__):
            if isinstance(cursor := frame.f_locals.get("_cursor"), aiosqlite.Cursor):
                await_only(cursor.close())


class _SqliteGuard(TransactionGuard):
    async def begin(self, lock_wait_s: int | None, isolation_level: str | None) -> None:  # noqa: ARG002
        self._max_idle_s = 0  # SQLite ends no transaction, and has one time-out for all locks

    async def start(self) -> None:
        # SQLite rolls back by itself for ON CONFLICT ROLLBACK. Releasing proves that it did not.
        await self._connection.exec_driver_sql("SAVEPOINT bridge_guard")
        await super().start()
        await self._set_authorizer(self._authorize)

    async def stop(self) -> None:
        await super().stop()
        with suppress(ValueError, sqlite3.ProgrammingError):  # the connection is closed
            await self._set_authorizer(None)

    async def _prove_intact(self) -> None:
        await self._connection.exec_driver_sql("RELEASE bridge_guard")

    def _is_idle(self) -> bool:
        return not self._driver.in_transaction

    def _authorize(self, action: int, verb: str | None, *_: str | None) -> int:
        if action != sqlite3.SQLITE_TRANSACTION:
            return sqlite3.SQLITE_OK
        self._ended = True
        return sqlite3.SQLITE_OK if verb == "ROLLBACK" else sqlite3.SQLITE_DENY

    async def _set_authorizer(self, authorizer: object) -> None:
        driver = self._driver
        if hasattr(driver, "set_authorizer"):
            await driver.set_authorizer(authorizer)
        else:  # aiosqlite 0.20 and 0.21
            await driver._execute(driver._conn.set_authorizer, authorizer)


class SqliteStoreDialect(StoreDialect):
    """Implements `StoreDialect` for aiosqlite."""

    guard = _SqliteGuard
    _file = ""  # none for a database in memory

    @staticmethod
    def ignores_rollback(connection: Connection) -> bool:
        """Detect sqlite3's `autocommit=True` by its effect; aiosqlite hides the attribute."""
        with closing(connection.connection.cursor()) as cursor:
            cursor.execute("SAVEPOINT bridge_probe")
            connection.connection.rollback()
            try:
                cursor.execute("RELEASE bridge_probe")
            except sqlite3.OperationalError as e:  # the rollback has removed it
                close_failed_cursor(e)
                return False
        return True

    async def find_schema(self, connection: AsyncConnection) -> str:
        self._file = (await connection.exec_driver_sql("PRAGMA database_list")).all()[0].file
        return ""

    async def check_tables(self, connection: AsyncConnection) -> None:
        if (await connection.exec_driver_sql("PRAGMA journal_mode")).scalar() == "off":
            raise SetupError(
                "read model: with journal_mode = OFF, SQLite cannot roll a write back",
                "remove that PRAGMA from the set-up of the engine's connections",
                code="unsupported",
            )

    def queue(self) -> AbstractAsyncContextManager[None]:
        return first_in_queue(self._file) if self._file else super().queue()

    async def lock_schema(self, connection: AsyncConnection) -> None:
        driver: Any = (await connection.get_raw_connection()).driver_connection
        if driver.in_transaction:  # a listener of the engine has sent BEGIN
            await connection.exec_driver_sql("COMMIT")
        await connection.exec_driver_sql("BEGIN IMMEDIATE")

    def upsert(self, table: Table, replace: Sequence[str]) -> Executable:
        statement = insert(table)
        changed = {column: statement.excluded[column] for column in replace}
        return statement.on_conflict_do_update(index_elements=table.primary_key, set_=changed)

    async def look_up(
        self,
        connection: AsyncConnection,
        key: PartitionKey,
        source: str,
        ids: Sequence[bytes],
        beside: Sequence[str] | None = None,
    ) -> Sequence[Any]:
        rows: list[Any] = []
        for chunk in chunks(ids):
            marks = ",".join(["?"] * len(chunk))
            query = self._look_up_sql("?", "?", "?", marks, beside and ["?"] * len(beside))
            entities = (key.projection, source, *chunk)
            values = (*entities, key.topic) * 2 + entities
            if beside:
                values += (*entities, *beside)
            rows += (await connection.exec_driver_sql(query, values)).all()
        return rows

    async def remember(
        self,
        connection: AsyncConnection,
        table: Table,
        key: PartitionKey,
        events: Sequence[IncomingEvent],
    ) -> None:
        projection, topic, partition = key
        await connection.exec_driver_sql(
            f"REPLACE INTO {self._names[table]} ({self._dedupe_columns}) VALUES (?,?,?,?,?,?,?,?)",
            [
                (projection, topic, *e.key, e.sequence_nr, partition, e.offset, e.digests)
                for e in events
            ],
        )
