"""Read models in MariaDB and MySQL."""

from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import Dialect, Executable, Table, text
from sqlalchemy.dialects.mysql import insert
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import IncomingEvent, PartitionKey
from bridge.errors import SetupError, shortened
from bridge.projections.stores.base import BusyError
from bridge.projections.stores.dialects.base import SessionSettings, StoreDialect, chunks
from bridge.projections.stores.dialects.mysql_guard import MysqlGuard
from bridge.projections.stores.tables import MYSQL_KEY_BYTES, ProjectionTables

__all__ = ["MysqlStoreDialect"]


_SCHEMA_WAIT_S: Final = 30
_NOT_INNODB: Final = text(
    "SELECT table_name FROM information_schema.tables "
    "WHERE table_schema = COALESCE(:schema, DATABASE()) AND engine <> 'InnoDB' ORDER BY 1"
)


class MysqlStoreDialect(StoreDialect):
    """Implements `StoreDialect`. Keys are sent as hex literals, which no character set changes."""

    guard = MysqlGuard
    session_query = "SELECT CONNECTION_ID(), DATABASE(), CURRENT_ROLE()"
    sessions_query = "SELECT id FROM information_schema.processlist"

    def __init__(self, tables: ProjectionTables, dialect: Dialect) -> None:
        super().__init__(tables, dialect)
        self._dialect: Any = dialect

    async def find_schema(self, connection: AsyncConnection) -> str:
        return self._tables.metadata.schema or str(
            await connection.scalar(text("SELECT DATABASE()"))
        )

    async def change_session(
        self, connection: AsyncConnection, old: SessionSettings, new: SessionSettings, /
    ) -> None:
        run, quote = connection.exec_driver_sql, self._quote.quote_identifier
        if new.role != old.role:
            if new.role and self._dialect.is_mariadb:
                await run(f"SET ROLE {quote(new.role)}")
            else:  # MySQL has quoted its list of roles
                await run(f"SET ROLE {(new.role or 'NONE').replace('%', '%%')}")
        if new.schema and new.schema != old.schema:
            await run(f"USE {quote(new.schema)}")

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
        self,
        connection: AsyncConnection,
        key: PartitionKey,
        source: str,
        ids: Sequence[bytes],
        beside: Sequence[str] | None = None,
    ) -> Sequence[Any]:
        names = (_literal(key.projection), _literal(key.topic), _literal(source))
        rows: list[Any] = []
        for chunk in chunks(ids):
            entities = "x'" + "',x'".join(map(bytes.hex, chunk)) + "'"
            query = self._look_up_sql(*names, entities, beside and list(map(_literal, beside)))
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
                f"({names},x'{entity.entity.hex()}',{number:d},{key.partition:d},{offset:d},"
                f"x'{digests.hex()}')"
                for entity, number, _, offset, digests in chunk
            )
            await connection.exec_driver_sql(
                f"INSERT INTO {self._names[table]} ({self._dedupe_columns}) VALUES {rows} "
                f"{alias} ON DUPLICATE KEY UPDATE {changes}"
            )


def _literal(name: str) -> str:
    return f"x'{name.encode().hex()}'"
