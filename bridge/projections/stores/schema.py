"""Find, create and migrate the tables of a `SqlStore`."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from sqlalchemy import Column, Connection, Table, exists, false, select, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import BridgeError, SetupError
from bridge.journals.shared.own_schema import own_schema_name
from bridge.migrations.read_models import add_missing_columns, columns_of_format_6
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import code_of, is_transient

__all__ = ["ensure_tables", "use_own_schema"]

_Columns = Callable[[Table], Iterable[Column[Any]]]

_OPENING: Final = "opening the read model"
_CREATING: Final = "creating the tables bridge_projection_*, or adding their new columns"
_NO_PRIVILEGE: Final = ("42501", "mysql 1142")
_READ_ONLY: Final = ("25006", "mysql 1290", "mysql 1792", "SQLITE_READONLY")

_SEARCH_PATH: Final = text("SELECT CAST(unnest(current_schemas(false)) AS text)")
_SCHEMAS_WITH_TABLES: Final = text(
    "SELECT DISTINCT CAST(nspname AS text) FROM pg_class JOIN pg_namespace n "
    "ON n.oid = relnamespace WHERE relname = ANY(CAST(:names AS name[]))"
)
_MAY_CREATE: Final = text(
    "SELECT COALESCE((SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace "
    "WHERE nspname = :schema), has_database_privilege(current_database(), 'CREATE'))"
)


async def use_own_schema(database: ReadModelDatabase) -> None:
    """On PostgreSQL, keep a new store out of the schema that tools such as Alembic compare.

    Tables on the search path stay in use. A role that may not create a schema creates them there.
    """
    if database.name != "postgresql" or database.tables.metadata.schema is not None:
        return
    async with database.transaction(_CREATING) as connection:
        if connection.sync_engine.get_execution_options().get("schema_translate_map"):
            return  # the engine says where they are
        await database.dialect.lock_schema(connection)
        path = list(await connection.scalars(_SEARCH_PATH))
        names = {"names": list(database.tables.metadata.tables)}
        found = set(await connection.scalars(_SCHEMAS_WITH_TABLES, names))
        own = [own_schema_name(schema, "projections") for schema in path]
        if not path or found.intersection(path).difference(own):
            return
        if existing := [schema for schema in own if schema in found]:
            database.move_to(existing[0])
        elif await connection.scalar(_MAY_CREATE, {"schema": own[0]}):
            await _create_schema(connection, own[0])
            database.move_to(own[0])
            await connection.run_sync(database.tables.metadata.create_all)


async def _create_schema(connection: AsyncConnection, name: str) -> None:
    """Let every role look into it, as into `public`: the tables' own privileges decide."""
    if await connection.scalar(text("SELECT to_regnamespace(:name) IS NULL"), {"name": name}):
        await connection.exec_driver_sql(f"CREATE SCHEMA {name}")
        await connection.exec_driver_sql(f"GRANT USAGE ON SCHEMA {name} TO PUBLIC")


async def ensure_tables(database: ReadModelDatabase, *, were_found: bool) -> None:
    """Create missing tables and columns. If all exist, this is one query, which takes no lock.

    If the role may only not add what is new in this release, `database.outdated` is set instead.

    Args:
        were_found: an earlier call has succeeded, so this one only looks for dropped tables.

    Raises:
        SetupError: a table cannot be created or read.
    """
    if await _can_read(database, _all_columns, in_any_session=were_found):
        database.outdated = None
        return
    if database.outdated is not None:
        return
    try:
        await _migrate(database)
    except SetupError as e:
        if not await _can_read(database, columns_of_format_6, in_any_session=False):
            raise
        database.outdated = e


async def _migrate(database: ReadModelDatabase) -> None:
    schema = database.tables.metadata.schema
    grant = (
        "grant the projection's role SELECT, INSERT, UPDATE and DELETE on all tables "
        f"{f'{schema}.' if schema else ''}bridge_projection_*"
    )
    try:
        await _create(database)
    except (BridgeError, DBAPIError) as e:
        cause = e if isinstance(e, DBAPIError) else e.__cause__
        if cause is None or code_of(cause) not in (*_NO_PRIVILEGE, *_READ_ONLY):
            raise
        hint = (
            "start the projection once with the role that owns these tables, or may create them "
            f"(in Django, run `manage.py migrate`); then {grant}"
        )
        what = e.what if isinstance(e, BridgeError) else f"read model: {_CREATING}: {e.orig}"
        raise SetupError(what, hint, code="database-privilege") from e

    try:
        async with database.transaction(_OPENING) as connection:
            await connection.run_sync(_read, database, _all_columns)
    except SetupError as e:
        hint = f"{grant}; without them it could apply events twice, or past their dead letters"
        raise SetupError(e.what, hint, code=e.code) from e


async def _can_read(
    database: ReadModelDatabase, columns: _Columns, *, in_any_session: bool
) -> bool:
    async with database.transaction(_OPENING, in_any_session=in_any_session) as connection:
        try:
            await connection.run_sync(_read, database, columns)
        except DBAPIError as e:
            if is_transient(e):
                raise
            await connection.rollback()
            return False
    return True


async def _create(database: ReadModelDatabase) -> None:
    async with database.transaction(_CREATING) as connection:
        # Two workers that find a table missing at once would collide.
        await database.dialect.lock_schema(connection)
        try:
            await connection.run_sync(database.tables.metadata.create_all)
            await connection.run_sync(add_missing_columns, database.tables.metadata)
        finally:
            await database.dialect.unlock_schema(connection)


def _all_columns(table: Table) -> Iterable[Column[Any]]:
    return table.c


def _read(connection: Connection, database: ReadModelDatabase, columns: _Columns) -> None:
    wanted = (list(columns(table)) for table in database.tables.metadata.tables.values())
    connection.execute(select(*(exists(select(*some).where(false())) for some in wanted if some)))
