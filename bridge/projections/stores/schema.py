"""Create the tables of a `SqlStore`, as far as the role may."""

from collections.abc import Sequence
from typing import Final

from sqlalchemy import Connection, Table, exists, false, inspect, select
from sqlalchemy.exc import DBAPIError

from bridge.errors import SetupError
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import code_of, is_transient

__all__ = ["ensure_tables"]

_OPENING: Final = "opening the read model"
_NO_PRIVILEGE: Final = "42501"


async def ensure_tables(database: ReadModelDatabase) -> bool:
    """Create missing tables. Return False if the role may not create those of `StoreControl`.

    If all tables exist, this is one query, which takes no lock.

    Raises:
        SetupError: a required table cannot be created, or a table cannot be read.
    """
    tables = database.tables
    everything = (*tables.required, *tables.control)
    if await _can_read(database, everything):
        return True
    await _create(database, tables.required)
    try:
        await _create(database, tables.control)
    except SetupError as e:
        is_denied = e.__cause__ is not None and code_of(e.__cause__) == _NO_PRIVILEGE
        if database.dialect.requires_control or not is_denied:
            raise
        async with database.transaction(_OPENING) as connection:
            if await connection.run_sync(_has_any, tables.control):
                raise
        return False
    try:
        async with database.transaction(_OPENING) as connection:
            await connection.run_sync(_read, everything)
    except SetupError as e:
        raise SetupError(
            e.what,
            "grant the projection's role SELECT, INSERT, UPDATE and DELETE on all tables "
            "bridge_projection_*; without them it would apply events past their dead letters",
            code=e.code,
        ) from e
    return True


async def _can_read(database: ReadModelDatabase, tables: Sequence[Table]) -> bool:
    were_found = database.dialect.has_control  # so this only looks for dropped ones
    async with database.transaction(_OPENING, in_any_session=were_found) as connection:
        try:
            await connection.run_sync(_read, tables)
        except DBAPIError as e:
            if is_transient(e):
                raise
            await connection.rollback()
            return False
    return True


async def _create(database: ReadModelDatabase, tables: Sequence[Table]) -> None:
    async with database.transaction("creating the tables bridge_projection_*") as connection:
        # Two workers that find a table missing at once would collide.
        await database.dialect.lock_schema(connection)
        try:
            await connection.run_sync(database.tables.metadata.create_all, tables)
        finally:
            await database.dialect.unlock_schema(connection)


def _read(connection: Connection, tables: Sequence[Table]) -> None:
    connection.execute(select(*(exists(select(table).where(false())) for table in tables)))


def _has_any(connection: Connection, tables: Sequence[Table]) -> bool:
    return any(inspect(connection).has_table(table.name, table.schema) for table in tables)
