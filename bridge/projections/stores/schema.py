"""Create the tables of a `SqlStore`."""

from collections.abc import Sequence
from typing import Final

from sqlalchemy import Connection, Table, exists, false, select
from sqlalchemy.exc import DBAPIError

from bridge.errors import SetupError
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import code_of, is_transient

__all__ = ["ensure_tables"]

_OPENING: Final = "opening the read model"
_NO_PRIVILEGE: Final = ("42501", "mysql 1142")
_GRANT: Final = (
    "grant the projection's role SELECT, INSERT, UPDATE and DELETE on all tables "
    "bridge_projection_*"
)


async def ensure_tables(database: ReadModelDatabase, *, were_found: bool) -> None:
    """Create missing tables. If all exist, this is one query, which takes no lock.

    Args:
        were_found: an earlier call has succeeded, so this one only looks for dropped tables.

    Raises:
        SetupError: a table cannot be created or read.
    """
    tables = list(database.tables.metadata.tables.values())
    if await _can_read(database, tables, in_any_session=were_found):
        return

    try:
        await _create(database)
    except SetupError as e:
        if e.__cause__ is None or code_of(e.__cause__) not in _NO_PRIVILEGE:
            raise
        hint = f"start the projection once with a role that may create tables; then {_GRANT}"
        raise SetupError(e.what, hint, code=e.code) from e

    try:
        async with database.transaction(_OPENING) as connection:
            await connection.run_sync(_read, tables)
    except SetupError as e:
        hint = f"{_GRANT}; without them it would apply events past their dead letters"
        raise SetupError(e.what, hint, code=e.code) from e


async def _can_read(
    database: ReadModelDatabase, tables: Sequence[Table], *, in_any_session: bool
) -> bool:
    async with database.transaction(_OPENING, in_any_session=in_any_session) as connection:
        try:
            await connection.run_sync(_read, tables)
        except DBAPIError as e:
            if is_transient(e):
                raise
            await connection.rollback()
            return False
    return True


async def _create(database: ReadModelDatabase) -> None:
    async with database.transaction("creating the tables bridge_projection_*") as connection:
        # Two workers that find a table missing at once would collide.
        await database.dialect.lock_schema(connection)
        try:
            await connection.run_sync(database.tables.metadata.create_all)
        finally:
            await database.dialect.unlock_schema(connection)


def _read(connection: Connection, tables: Sequence[Table]) -> None:
    connection.execute(select(*(exists(select(table).where(false())) for table in tables)))
