"""Keep a handler from ending the transaction that holds its effects and the offset.

A commit in the middle of a batch would store the offset of events that are not applied yet, so the
database is made to refuse it. A rollback cannot be prevented; it is detected before the commit.
"""

import sqlite3
from contextlib import suppress
from typing import Any, Final

from sqlalchemy import Connection, event
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.base import HandlerMisuseError
from bridge.projections.stores.errors import is_gone

__all__ = ["TransactionGuard", "guard_for"]

_ENDED: Final = (
    "the handler committed, rolled back or closed its transaction; it must leave that to the "
    "projection, and use tx.begin_nested() to undo its own work"
)
_ABORTED: Final = (
    "the handler caught the error of a statement, which has aborted the transaction; run such a "
    "statement inside tx.begin_nested()"
)

# PostgreSQL evaluates a cursor WITH HOLD when its transaction commits. This one fails then, and
# the failure rolls back. A cursor ends with its transaction, so closing it proves that none ended.
_DECLARE: Final = (
    "DECLARE bridge_guard CURSOR WITH HOLD FOR "
    "SELECT current_setting('bridge.a_handler_must_not_commit')"
)
_CLOSE: Final = "CLOSE bridge_guard"

# SQLite rolls back by itself for ON CONFLICT ROLLBACK. Releasing proves that it did not.
_SAVEPOINT: Final = "SAVEPOINT bridge_guard"
_RELEASE: Final = "RELEASE bridge_guard"


class TransactionGuard:
    """Watches one transaction from before the first handler until after the last."""

    _opening: str
    _closing: str

    def __init__(self, connection: AsyncConnection, driver: Any) -> None:
        self._connection = connection
        self._driver = driver
        self._ended = False

    async def start(self) -> None:
        """Refuse commits from now on."""
        await self._connection.exec_driver_sql(self._opening)
        event.listen(self._connection.sync_connection, "commit", self._refuse_commit)

    async def after_handler(self, *, failed: bool) -> None:
        """Check the transaction as `GuardedStore` specifies, without sending a query."""
        connection = self._connection
        if not connection.closed and connection.invalidated:
            return  # the connection broke; its next use reports that
        if self._ended or connection.closed or not connection.in_transaction() or self._is_idle():
            raise HandlerMisuseError(_ENDED)
        if failed:
            return
        if self._is_aborted():
            raise HandlerMisuseError(_ABORTED)
        # A later rollback of a savepoint left open would undo the events after this one.
        while (savepoint := connection.get_nested_transaction()) is not None:
            await savepoint.commit()

    async def confirm(self) -> None:
        """Raise HandlerMisuseError unless this is still the transaction that was started."""
        try:
            await self._connection.exec_driver_sql(self._closing)
        except DBAPIError as e:
            if is_gone(e):
                raise
            aborted = getattr(e.orig, "sqlstate", None) == "25P02"
            raise HandlerMisuseError(_ABORTED if aborted else _ENDED) from e

    async def stop(self) -> None:
        """Allow the transaction to end."""
        connection = self._connection.sync_connection
        if event.contains(connection, "commit", self._refuse_commit):
            event.remove(connection, "commit", self._refuse_commit)

    def _refuse_commit(self, connection: Connection) -> None:
        self._ended = True
        # SQLAlchemy now considers the transaction ended, and would not roll it back.
        connection.dialect.do_rollback(connection.connection)
        raise HandlerMisuseError(_ENDED)

    def _is_idle(self) -> bool:
        return False

    def _is_aborted(self) -> bool:
        return False


class _PostgresGuard(TransactionGuard):
    """With a driver other than psycopg, only `confirm` detects a raw COMMIT or ROLLBACK."""

    _opening, _closing = _DECLARE, _CLOSE

    def _is_idle(self) -> bool:
        return self._status() == "IDLE"

    def _is_aborted(self) -> bool:
        return self._status() == "INERROR"

    def _status(self) -> str | None:
        info = getattr(self._driver, "info", None)
        return None if info is None else str(info.transaction_status.name)


class _SqliteGuard(TransactionGuard):
    _opening, _closing = _SAVEPOINT, _RELEASE

    async def start(self) -> None:
        await super().start()
        await self._set_authorizer(self._authorize)

    async def stop(self) -> None:
        await super().stop()
        with suppress(ValueError, sqlite3.ProgrammingError):  # the connection is closed
            await self._set_authorizer(None)

    def _is_idle(self) -> bool:
        return not self._driver.in_transaction

    def _authorize(self, action: int, verb: str | None, *_: str | None) -> int:
        if action != sqlite3.SQLITE_TRANSACTION:
            return sqlite3.SQLITE_OK
        self._ended = True
        return sqlite3.SQLITE_OK if verb == "ROLLBACK" else sqlite3.SQLITE_DENY

    async def _set_authorizer(self, authorizer: object) -> None:
        driver = self._driver  # aiosqlite has a method for this only from 0.22 on
        await driver._execute(driver._conn.set_authorizer, authorizer)


async def guard_for(connection: AsyncConnection) -> TransactionGuard:
    """Return the guard for a connection to PostgreSQL or SQLite; it is not started."""
    kind = _PostgresGuard if connection.dialect.name == "postgresql" else _SqliteGuard
    return kind(connection, (await connection.get_raw_connection()).driver_connection)
