"""Bring what earlier releases have left in the database of a read model up to date.

Only the application knows that database, so its store calls this module, and `bridge init` cannot.
"""

import re
from contextlib import suppress
from typing import Any, Final

from sqlalchemy import Column, Connection, MetaData, Table, inspect
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection
from sqlalchemy.schema import CreateColumn

from bridge.clock import wall_clock_ms
from bridge.core.projection.digests import forgotten
from bridge.logs import get_logger

__all__ = ["add_missing_columns", "columns_of_format_6", "roll_back_prepared_batches"]

_log = get_logger("bridge.projection")

_XID_OF_A_BATCH: Final = re.compile(rb"bridge-[0-9a-f]{32}")
_UNKNOWN_XID: Final = 1397

_ADDED_SINCE_FORMAT_6: Final = {
    "bridge_projection_dead_letters": (),
    "bridge_projection_failures": ("digests",),
    "bridge_projection_heads": ("digests",),
    "bridge_projection_late": ("digests",),
    "bridge_projection_offsets": (),
    "bridge_projection_skipped": (),
    "bridge_projection_tags": ("replaces", "lost_offsets", "retired"),
}
"""The tables that every store of format 6 has, with the columns that they have gained."""


def columns_of_format_6(table: Table) -> list[Column[Any]]:
    """Return the columns that a reader can rely on before the migration; none of a newer table."""
    added = _ADDED_SINCE_FORMAT_6.get(table.name)
    return [] if added is None else [column for column in table.c if column.name not in added]


def add_missing_columns(connection: Connection, metadata: MetaData) -> None:
    """Migrate existing tables to format 7. Only the heads are rewritten.

    Their events have no digests. The time of the migration tells them from later ones.
    """
    inspector, quote = inspect(connection), connection.dialect.identifier_preparer
    for table in metadata.tables.values():
        schema = connection.schema_for_object(table)
        found = {column["name"] for column in inspector.get_columns(table.name, schema)}
        name = f"{quote.quote_schema(schema)}.{table.name}" if schema else table.name
        for column in table.c:
            if column.nullable and column.name not in found:
                definition = CreateColumn(column).compile(dialect=connection.dialect)
                connection.exec_driver_sql(f"ALTER TABLE {name} ADD COLUMN {definition}")
                if table.name == "bridge_projection_heads":
                    connection.execute(table.update().values(digests=forgotten(wall_clock_ms())))


async def roll_back_prepared_batches(connection: AsyncConnection) -> None:
    """Roll back the XA transactions of version 0.2.0 that a crash of MariaDB has left prepared.

    Such a batch holds both its effects and its offset, so it is simply applied again. If there was
    any, the connection is closed.
    """
    if not getattr(connection.dialect, "is_mariadb", False):
        return
    run = connection.exec_driver_sql
    found = (row.data for row in await run("XA RECOVER"))
    xids = [x.encode() if isinstance(x, str) else x for x in found]
    if not (xids := list(filter(_XID_OF_A_BATCH.fullmatch, xids))):
        return
    try:
        await run("SET autocommit = 1")  # XA ROLLBACK is refused otherwise
        with suppress(DBAPIError):  # replicas have never seen it prepared; needs a privilege
            await run("SET sql_log_bin = 0")
        for xid in xids:
            await _roll_back(connection, xid)
    finally:
        await connection.invalidate()  # with its settings
        await connection.rollback()


async def _roll_back(connection: AsyncConnection, xid: bytes) -> None:
    try:
        await connection.exec_driver_sql(f"XA ROLLBACK x'{xid.hex()}'")
    except DBAPIError as e:
        is_taken = e.orig is not None and e.orig.args[:1] == (_UNKNOWN_XID,)
        if not is_taken:  # by another worker's session, which has it or had it
            raise
    else:
        _log.warning("prepared_batch_rolled_back", xid=xid.decode())
