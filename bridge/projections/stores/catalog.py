"""Look up a read model's tables in the database's catalog, and see whether they have rows.

A table is named without quotes, and with its schema unless that is the store's default one. All
statements must run in the store's own session.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final

from sqlalchemy import TableClause, exists, func, literal_column, quoted_name, select, table, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.drivers.written_tables import written_tables
from bridge.projections.stores.errors import is_transient
from bridge.projections.stores.writes import bare, schema_of

__all__ = ["count_rows", "have_rows", "look_at", "not_rolled_back", "resolve", "storage_ids"]

_TABLES_PER_QUERY: Final = 200

_POSTGRES: Final = """
SELECT CASE WHEN pg_table_is_visible(c.oid) THEN '' ELSE nspname || '.' END || relname,
  CASE WHEN has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT')
    AND NOT row_security_active(c.oid) THEN concat(c.oid, '/', relfilenode) END
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relname = ANY(CAST(:names AS name[])) AND relkind IN ('r', 'p') AND relpersistence <> 't'
"""
_IS_WRITTEN: Final = """
AND c.oid IN (SELECT relation FROM pg_locks
  WHERE pid = pg_backend_pid() AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock'))
"""
_SQLITE: Final = text(
    "SELECT lower(name), CAST(schema_version AS text) FROM sqlite_master, pragma_schema_version "
    "WHERE type = 'table'"
)
_IN_SCHEMA: Final = "COALESCE(NULLIF(:schema, ''), DATABASE())"
_MYSQL: Final = text(
    "SELECT COALESCE(CAST(create_time AS char), '') FROM information_schema.tables "
    f"WHERE table_schema = {_IN_SCHEMA} AND table_name = :name AND table_type <> 'VIEW'"
)
_WITHOUT_TRANSACTIONS: Final = text(
    f"SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema = "
    f"{_IN_SCHEMA} AND engine IN (SELECT engine FROM information_schema.engines "
    "WHERE transactions <> 'YES')"
)
_TRIGGERS: Final = text(
    "SELECT trigger_schema, event_object_table, action_statement FROM information_schema.triggers "
    f"WHERE trigger_schema = {_IN_SCHEMA}"
)


async def storage_ids(connection: AsyncConnection, names: Collection[str]) -> dict[str, str | None]:
    """Return, for each table that exists, a value that changes when it is created again.

    It also changes at some harmless operations. It is None if PostgreSQL may hide rows.
    """
    found: dict[str, Any]
    if not names:
        return {}
    if connection.dialect.name == "sqlite":
        found = {row[0]: row[1] for row in await connection.execute(_SQLITE)}
        return {name: found[name.lower()] for name in names if name.lower() in found}
    if connection.dialect.name == "postgresql":
        rows = await connection.execute(text(_POSTGRES), {"names": list(set(map(bare, names)))})
        return {name: storage_id for name, storage_id in rows if name in names}
    found = {
        name: await connection.scalar(_MYSQL, {"schema": schema_of(name), "name": bare(name)})
        for name in names
    }
    return {name: created for name, created in found.items() if created is not None}


async def resolve(
    connection: AsyncConnection, written: Collection[str], left_in: str | None
) -> Mapping[str, str]:
    """Return the tables that this transaction has written to, each with its name in `written`.

    Args:
        left_in: on MySQL, the database that the names without one belong to, if not the default.
    """
    if connection.dialect.name == "postgresql":  # the search path may have changed for each event
        names = {bare(name): name for name in written}
        rows = await connection.scalars(text(_POSTGRES + _IS_WRITTEN), {"names": list(names)})
        return {found: found if found in written else names[bare(found)] for found in rows}
    if connection.dialect.name == "sqlite":
        names = {name.lower().removeprefix("main."): name for name in written}
    else:
        default = f"{await connection.scalar(select(func.database()))}."
        prefix = f"{left_in}." if left_in else ""
        names = {(n if schema_of(n) else prefix + n).removeprefix(default): n for n in written}
    return {found: names[found] for found in await storage_ids(connection, names)}


async def have_rows(connection: AsyncConnection, names: Collection[str]) -> dict[str, bool]:
    """Return whether each table has a row; without those that the role may not read.

    On PostgreSQL, where an error would abort the transaction, each must have a storage id.
    """
    found: dict[str, bool] = {}
    wanted = sorted(names)
    for at in range(0, len(wanted), _TABLES_PER_QUERY):
        some = wanted[at : at + _TABLES_PER_QUERY]
        probes = (exists(select(literal_column("1")).select_from(_table(n))) for n in some)
        try:
            row = (await connection.execute(select(*probes))).one()
        except DBAPIError as e:
            if is_transient(e) or connection.dialect.name == "postgresql":
                raise
            for name in some if len(some) > 1 else ():
                found |= await have_rows(connection, [name])
        else:
            found.update(zip(some, map(bool, row), strict=True))
    return found


async def look_at(
    connection: AsyncConnection, names: Collection[str]
) -> tuple[Mapping[str, str | None], dict[str, bool]]:
    """Return the results of `storage_ids` and of `have_rows`."""
    ids = await storage_ids(connection, names)
    return ids, await have_rows(connection, [name for name in ids if ids[name] is not None])


async def count_rows(connection: AsyncConnection, name: str) -> int:
    """Count the rows of a table that `have_rows` can read."""
    return await connection.scalar(select(func.count()).select_from(_table(name))) or 0


async def not_rolled_back(connection: AsyncConnection, schemas: Collection[str]) -> set[str]:
    """Return the tables of MyISAM and similar engines, and those whose triggers write to one.

    A table of the default schema is there with and without it.
    """
    found: set[str] = set()
    for wanted in schemas if connection.dialect.name in ("mysql", "mariadb") else ():
        tables = set(
            map(tuple, await connection.execute(_WITHOUT_TRANSACTIONS, {"schema": wanted}))
        )
        names = {name for _, name in tables}
        triggers = await connection.execute(_TRIGGERS, {"schema": wanted}) if tables else ()
        for schema, name, body in triggers:
            if names.intersection(written_tables(body.replace(" ", "\n"), "mysql")):
                tables.add((schema, name))
        found.update(f"{schema}.{name}" for schema, name in tables)
        found.update(name for _, name in tables if not wanted)
    return found


def _table(name: str) -> TableClause:
    schema = quoted_name(schema_of(name), quote=True) or None
    return table(quoted_name(bare(name), quote=True), schema=schema)
