"""Read models in PostgreSQL, through psycopg or asyncpg.

Arrays are sent as literals in strings: a driver takes far longer to adapt a list item by item.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from sqlalchemy import Dialect, Executable, Table, TextClause, text
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import IncomingEvent, PartitionKey
from bridge.projections.stores.dialects.base import (
    ELSEWHERE,
    HEAD,
    LATE,
    WAITING,
    SessionSettings,
    StoreDialect,
)
from bridge.projections.stores.dialects.postgres_guard import PostgresGuard
from bridge.projections.stores.tables import ProjectionTables

__all__ = ["PostgresStoreDialect"]

_TABLES_LOCK: Final = 0x6272_6964_6765  # any number that all workers share

_SCHEMA: Final = text(
    "SELECT CAST(CAST(relnamespace AS regnamespace) AS text) FROM pg_class "
    "WHERE oid = to_regclass(:name)"
)
_SET_LOCAL: Final = text(
    "SELECT set_config('search_path', :schema, true), set_config('role', :role, true)"
)
_IDS: Final = "CAST(CAST(:ids AS text) AS bytea[])"
_SOURCE: Final = {"projection": ":projection", "topic": ":topic", "source": ":source"}
_ENTITY: Final = _SOURCE | {"entity": "wanted.id"}


class PostgresStoreDialect(StoreDialect):
    """Implements `StoreDialect` with one statement for all entities of a batch."""

    guard = PostgresGuard
    session_query = (
        "SELECT pg_backend_pid(), current_setting('search_path'), current_setting('role')"
    )
    sessions_query = "SELECT pid FROM pg_stat_activity"

    def __init__(self, tables: ProjectionTables, dialect: Dialect) -> None:
        super().__init__(tables, dialect)
        self._look_up_numbers = self._look_up_query("CAST(NULL AS bytea)")
        self._look_up = self._look_up_query("digests")
        self._remember = {table: self._upsert_query(table) for table in (tables.heads, tables.late)}

    async def isolate(self, connection: AsyncConnection, level: str) -> None:
        # The driver sends it with BEGIN. SET TRANSACTION would fail after a listener's query.
        await connection.execution_options(isolation_level=level)

    async def find_schema(self, connection: AsyncConnection) -> str:
        return str(await connection.scalar(_SCHEMA, {"name": self._names[self._tables.offsets]}))

    async def change_session(
        self, connection: AsyncConnection, _old: SessionSettings, new: SessionSettings, /
    ) -> None:
        await connection.execute(_SET_LOCAL, new._asdict())

    async def lock_schema(self, connection: AsyncConnection) -> None:
        await connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock({_TABLES_LOCK})")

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
        values = {"projection": key.projection, "topic": key.topic, "source": source}
        topics = "{" + json.dumps(list(beside or ()))[1:-1] + "}"
        query = self._look_up_numbers if beside is None else self._look_up
        arrays = {"ids": _bytea_array(ids), "beside": topics}
        found = await connection.execute(query, values | arrays)
        return found.all()

    async def remember(
        self,
        connection: AsyncConnection,
        table: Table,
        key: PartitionKey,
        events: Sequence[IncomingEvent],
    ) -> None:
        entities, numbers, _, offsets, digests = zip(*events, strict=True)
        values = {
            "source": entities[0].source,
            "ids": _bytea_array([entity.entity for entity in entities]),
            "numbers": _integer_array(numbers),
            "offsets": _integer_array(offsets),
            "digests": _bytea_array(digests),
        }
        await connection.execute(self._remember[table], key._asdict() | values)

    async def next_source(
        self, connection: AsyncConnection, projection: str, topic: str, after: str | None
    ) -> str | None:
        seek = _seek(self._names[self._tables.heads], _SOURCE, ">=" if after is None else ">")
        query = text(f"SELECT source FROM {seek} WHERE (projection, topic) = (:projection, :topic)")
        values = {"projection": projection, "topic": topic, "source": after or ""}
        source: str | None = await connection.scalar(query, values)
        return source

    def _look_up_query(self, digests: str) -> TextClause:
        tables, names = self._tables, self._names
        entity = "projection = :projection AND source = :source AND entity = wanted.id"
        matches = f"WHERE {entity} AND topic = :topic"
        heads, late = (_seek(names[t], _ENTITY, ">=") for t in (tables.heads, tables.late))
        other_head = _seek(names[tables.heads], _ENTITY | {"topic": "other.name"}, ">=")
        others = "unnest(CAST(CAST(:beside AS text) AS text[])) AS other (name)"
        found = [
            f"(SELECT {HEAD} AS kind, sequence_nr, {digests} AS digests FROM {heads} {matches})",
            f"(SELECT {LATE}, sequence_nr, {digests} FROM {names[tables.late]} {matches} "
            f"AND EXISTS (SELECT FROM {late} {matches}) ORDER BY sequence_nr)",
            f"(SELECT {WAITING}, 0, NULL FROM {names[tables.dead_letters]} WHERE {entity} LIMIT 1)",
            f"(SELECT {ELSEWHERE}, sequence_nr, NULL FROM {others}, LATERAL {other_head} "
            f"WHERE {entity} AND topic = other.name)",
        ]
        return text(
            f"SELECT kind, wanted.id, sequence_nr, digests FROM unnest({_IDS}) AS wanted (id), "
            f"LATERAL ({' UNION ALL '.join(found)}) AS found"
        )

    def _upsert_query(self, table: Table) -> TextClause:
        replaced = [column.name for column in table.c if not column.primary_key]
        return text(
            f"INSERT INTO {self._names[table]} ({self._dedupe_columns}) "
            "SELECT :projection, :topic, :source, id, nr, :partition, seen, digests "
            f"FROM unnest({_IDS}, CAST(CAST(:numbers AS text) AS bigint[]), "
            "CAST(CAST(:offsets AS text) AS bigint[]), CAST(CAST(:digests AS text) AS bytea[])) "
            "AS events (id, nr, seen, digests) "
            f"ON CONFLICT ({', '.join(table.primary_key.columns.keys())}) DO UPDATE SET "
            + ", ".join(f"{column} = excluded.{column}" for column in replaced)
        )


def _seek(table: str, key: Mapping[str, str], operator: str) -> str:
    """Return a subquery for the first row at or after a prefix of the primary key.

    Statistics know nothing of a projection that is new or was reset. Given equalities, the planner
    then finds the index for expiry just as good, and reads all entities for each one it wants.
    """
    columns, values = ", ".join(key), ", ".join(key.values())
    rows = f"SELECT * FROM {table} WHERE ({columns}) {operator} ({values})"
    return f"({rows} ORDER BY {columns} LIMIT 1) AS nearest"


def _bytea_array(items: Iterable[bytes]) -> str:
    return r"{\\x" + r",\\x".join(map(bytes.hex, items)) + "}"


def _integer_array(items: Iterable[int]) -> str:
    return "{" + str(list(items))[1:-1] + "}"
