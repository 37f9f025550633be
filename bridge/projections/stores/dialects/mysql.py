"""Read models in MariaDB and MySQL.

A transaction is an XA transaction that commits in one phase. Inside it the server refuses COMMIT,
ROLLBACK and every statement with an implicit commit, and after a deadlock it refuses to go on. It
is never prepared, so it ends with its connection like any other.
"""

import math
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Any, Final
from uuid import uuid4

from sqlalchemy import Connection, Dialect, Executable, Table, event, text
from sqlalchemy.dialects.mysql import insert
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import IncomingEvent, PartitionKey
from bridge.errors import SetupError, shortened
from bridge.logs import get_logger
from bridge.projections.stores.base import BusyError, HandlerMisuseError
from bridge.projections.stores.dialects.base import StoreDialect, chunks
from bridge.projections.stores.errors import code_of, is_busy
from bridge.projections.stores.tables import MYSQL_KEY_BYTES, ProjectionTables
from bridge.projections.stores.transaction_guard import ENDED, TransactionGuard

__all__ = ["MysqlStoreDialect"]

_log = get_logger("bridge.projection")

_SCHEMA_WAIT_S: Final = 30
_REFUSED_IN_XA: Final = "mysql 1399"
_LOCK_WAIT_TIMEOUT: Final = "mysql 1205"
_NOT_INNODB: Final = text(
    "SELECT table_name FROM information_schema.tables "
    "WHERE table_schema = COALESCE(:schema, DATABASE()) AND engine <> 'InnoDB' ORDER BY 1"
)


class _MysqlGuard(TransactionGuard):
    _xid: str | None = None
    _restore: str | None = None
    _is_active = True

    async def begin(self, lock_wait_s: int | None) -> None:
        run = self._connection.exec_driver_sql
        event.listen(self._connection.sync_connection, "rollback", self._roll_back)
        # Neither server has settings that end with the transaction.
        limits = {
            "wait_timeout": math.ceil(self._max_idle_s),
            "innodb_lock_wait_timeout": lock_wait_s,
        }
        if limits := {name: value for name, value in limits.items() if value}:
            saved = (f"@bridge_{name} = @@{name}, @@{name} = {s}" for name, s in limits.items())
            await run(f"SET {', '.join(saved)}")
            self._restore = "SET " + ", ".join(f"@@{name} = @bridge_{name}" for name in limits)
        if lock_wait_s is not None:
            await run("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        xid = f"'bridge-{uuid4().hex}'"
        await run(f"XA START {xid}")
        self._xid = xid

    async def commit(self) -> None:
        run = self._connection.exec_driver_sql
        if self._is_active:
            await self._prove_intact()
        await run(f"XA COMMIT {self._xid} ONE PHASE")
        self._xid = None
        if self._restore is not None:
            await run(self._restore)
        await super().commit()

    async def _prove_intact(self) -> None:
        await self._connection.exec_driver_sql(f"XA END {self._xid}")
        self._is_active = False

    async def _hides_abort(self, error: BaseException | None, *, failed: bool) -> bool:
        if error is None:
            return False
        if code_of(error) == _REFUSED_IN_XA:
            raise HandlerMisuseError(
                f"{ENDED}; TRUNCATE, LOCK TABLES and DDL statements also commit"
            ) from error
        # After a deadlock the rollback of a savepoint fails too, and its error replaces the first.
        return is_busy(error) and (failed or code_of(error) != _LOCK_WAIT_TIMEOUT)

    def _roll_back(self, connection: Connection) -> None:
        """End the XA transaction, which the driver's ROLLBACK cannot, and restore the settings."""
        xid, restore, self._xid, self._restore = self._xid, self._restore, None, None
        if connection.invalidated:
            return
        refusal = connection.dialect.loaded_dbapi.Error
        try:
            with closing(connection.connection.cursor()) as cursor:
                if xid is not None:
                    with suppress(refusal):  # a deadlock has ended it, or `commit` has
                        cursor.execute(f"XA END {xid}")
                    cursor.execute(f"XA ROLLBACK {xid}")
                if restore is not None:
                    cursor.execute(restore)
            super()._roll_back(connection)
        except BaseException as e:
            connection.invalidate()  # the server rolls back when the connection closes
            if not isinstance(e, Exception):
                raise


class MysqlStoreDialect(StoreDialect):
    """Implements `StoreDialect`. Keys are sent as hex literals, which no character set changes."""

    guard = _MysqlGuard

    def __init__(self, tables: ProjectionTables, dialect: Dialect) -> None:
        super().__init__(tables, dialect)
        self._dialect: Any = dialect

    async def lock_schema(self, connection: AsyncConnection) -> None:
        lock = f"SELECT GET_LOCK('bridge_projection_tables', {_SCHEMA_WAIT_S})"
        if not (await connection.exec_driver_sql(lock)).scalar():
            raise BusyError(
                "read model: another worker is still creating the tables",
                "another transaction holds a lock",
                code="database-unavailable",
            )

    async def unlock_schema(self, connection: AsyncConnection) -> None:
        if not connection.invalidated:
            await connection.exec_driver_sql("DO RELEASE_LOCK('bridge_projection_tables')")

    async def check_tables(self, connection: AsyncConnection) -> None:
        metadata = self._tables.metadata
        names = list(await connection.scalars(_NOT_INNODB, {"schema": metadata.schema}))
        if own := [table.name for table in metadata.tables.values() if table.name in names]:
            raise SetupError(
                f"read model: table {own[0]} does not use InnoDB, so it cannot be rolled back",
                f"run ALTER TABLE {own[0]} ENGINE=InnoDB",
                code="unsupported",
            )
        if metadata.schema is not None:
            names = list(await connection.scalars(_NOT_INNODB, {"schema": None}))
        if names:
            _log.warning("tables_not_transactional", tables=names)

    def check_key(self, **columns: str | bytes) -> None:
        # Without a strict sql_mode the server would cut the value, and merge two keys.
        for column, value in columns.items():
            size = len(value.encode() if isinstance(value, str) else value)
            if size > MYSQL_KEY_BYTES[column]:
                raise SetupError(
                    f"read model: the {column} {shortened(repr(value))} has {size} bytes, and "
                    f"MariaDB and MySQL can index {MYSQL_KEY_BYTES[column]}",
                    "shorten it, or keep this read model in PostgreSQL",
                    code="unsupported",
                )

    def upsert(self, table: Table, replace: Sequence[str]) -> Executable:
        statement = insert(table)
        return statement.on_duplicate_key_update({c: statement.inserted[c] for c in replace})

    async def look_up(
        self, connection: AsyncConnection, key: PartitionKey, source: str, ids: Sequence[bytes]
    ) -> Sequence[Any]:
        names = (_literal(key.projection), _literal(key.topic), _literal(source))
        rows: list[Any] = []
        for chunk in chunks(ids):
            query = self._look_up_sql(*names, "x'" + "',x'".join(map(bytes.hex, chunk)) + "'")
            rows += (await connection.exec_driver_sql(query)).all()
        return rows

    async def remember(
        self,
        connection: AsyncConnection,
        table: Table,
        key: PartitionKey,
        events: Sequence[IncomingEvent],
    ) -> None:
        source = events[0].key.source
        self.check_key(source=source, entity=max((e.key.entity for e in events), key=len))
        names = ",".join(map(_literal, (key.projection, key.topic, source)))
        alias, new = ("", "VALUES({})") if self._dialect.is_mariadb else ("AS new", "new.{}")
        replaced = [self._quote.quote(c.name) for c in table.c if not c.primary_key]
        changes = ", ".join(f"{column} = {new.format(column)}" for column in replaced)
        for chunk in chunks(events):
            rows = ",".join(
                f"({names},x'{entity.entity.hex()}',{number:d},{key.partition:d},{offset:d})"
                for entity, number, _, offset in chunk
            )
            await connection.exec_driver_sql(
                f"INSERT INTO {self._names[table]} ({self._dedupe_columns}) VALUES {rows} "
                f"{alias} ON DUPLICATE KEY UPDATE {changes}"
            )


def _literal(name: str) -> str:
    return f"x'{name.encode().hex()}'"
