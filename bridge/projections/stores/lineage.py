"""What a `SqlStore` knows of a projection beyond its offsets: its past, and its successors."""

from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from typing import Final

from sqlalchemy import delete, exists, select, update
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.tables import matching

__all__ = ["Lineage", "lock_projection"]

_LOCK_WAIT_S: Final = 2
_RETIRE_WAIT_S: Final = 60


class Lineage:
    """Reads and writes the other columns of a projection's row of tags."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self._database = database
        self._tags = database.tables.tags

    async def may_have_lost_offsets(self, projection: str) -> bool:
        """Return whether it has no progress, and the consumer group has yet to be asked why."""
        tags, offsets = self._tags, self._database.tables.offsets
        rows = exists().where(offsets.c.projection == projection)
        is_noted = exists().where(tags.c.projection == projection, tags.c.lost_offsets.is_not(None))
        async with self._reading() as connection:
            wanted = select(rows, rows.where(offsets.c.next_offset != 0), is_noted)
            has_rows, has_progress, was_asked = (await connection.execute(wanted)).one()
        return not has_rows or not (has_progress or was_asked)

    async def note_lost_offsets(self, projection: str, total: int) -> None:
        """Store the sum of the group's offsets, unless another worker has begun meanwhile."""
        tags, offsets = self._tags, self._database.tables.offsets
        has_rows = select(exists().where(offsets.c.projection == projection))
        async with self._database.locking("storing the tags", _LOCK_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            change = update(tags).where(tags.c.projection == projection)
            if await connection.scalar(has_rows):
                change = change.where(tags.c.lost_offsets.is_(None))
            await connection.execute(change.values(lost_offsets=total))

    async def note(self, projection: str, **values: object) -> None:
        """Set columns of a projection's row, unless they have these values."""
        tags = self._tags
        is_so = select(exists().where(*matching(tags, projection=projection, **values)))
        async with self._reading() as connection:
            if await connection.scalar(is_so):
                return
        async with self._database.locking("storing the tags", _LOCK_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            await connection.execute(
                update(tags).where(tags.c.projection == projection).values(**values)
            )

    async def is_known(self, projection: str) -> bool:
        """Return whether a projection has run on this store, or has been retired in it."""
        tables = (self._tags, self._database.tables.offsets)
        wanted = select(*(exists().where(table.c.projection == projection) for table in tables))
        async with self._reading() as connection:
            return any((await connection.execute(wanted)).one())

    async def successors(self, projection: str) -> Collection[str]:
        """Return the projections that replace one."""
        wanted = select(self._tags.c.projection).where(self._tags.c.replaces == projection)
        async with self._reading() as connection:
            return list(await connection.scalars(wanted))

    async def retire(self, projection: str) -> None:
        """Delete a projection's rows, except its audit records and a mark that stops workers."""
        tables, names = self._database.tables, (projection, f"{projection}:replay")
        async with self._database.locking("retiring the projection", _RETIRE_WAIT_S) as connection:
            await lock_projection(self._database, connection, projection)
            rest = (tables.heads, tables.late, tables.dead_letters, tables.failures, tables.written)
            for table in (tables.offsets, *rest):  # the offsets first, as a batch locks them
                await connection.execute(delete(table).where(table.c.projection.in_(names)))
            change = update(self._tags).where(self._tags.c.projection == projection)
            await connection.execute(change.values(retired=True, replaces=None))

    def _reading(self) -> AbstractAsyncContextManager[AsyncConnection]:
        self._database.require_migrated()
        return self._database.transaction("reading the tags")


async def lock_projection(
    database: ReadModelDatabase, connection: AsyncConnection, projection: str
) -> None:
    """Lock a projection's row of tags, which is created without tags if it is missing."""
    database.dialect.check_key(projection=projection)
    lock = database.dialect.upsert(database.tables.tags, ["projection"])
    await connection.execute(lock, {"projection": projection})
