"""The `BatchLocks` of a `SqlStore`. Each is held by a transaction of its own, beside the batch.

Exactly-once delivery does not depend on them, so a lock that is lost with its connection fails
nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from hashlib import sha256
from typing import Any, Final

from sqlalchemy import URL, NullPool, Select, and_, select
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine

from bridge.core.projection.offsets import PartitionKey, PartitionOwnership
from bridge.projections.stores.base import BatchLocks, BusyError, ClaimLostError
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import translate_errors
from bridge.projections.stores.sql_control import RESET_WAIT_S, lock_projection
from bridge.projections.stores.tables import matching

__all__ = ["sql_locks"]

_WAIT_S: Final = 5
"""How long a worker waits for a lock before it reports that the database is busy."""

_DELIVERING: Final = "waiting for a reset"
_RESETTING: Final = "waiting for the batches in flight"


async def sql_locks(database: ReadModelDatabase, connection: AsyncConnection) -> BatchLocks:
    """Return the locks that suit a database."""
    if database.name != "sqlite":
        return (_PostgresLocks if database.name == "postgresql" else _RowLocks)(database)
    file = (await connection.exec_driver_sql("PRAGMA database_list")).all()[0].file
    return _FileLocks(database, file) if file else BatchLocks()


class _RowLocks(BatchLocks):
    """Locks rows of offsets, which a batch and a reset change before anything else."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self._database = database

    def turn(self, key: PartitionKey) -> AbstractAsyncContextManager[object]:
        database, offsets = self._database, self._database.tables.offsets
        if not database.dialect.has_control:
            return super().turn(key)
        is_own = and_(*matching(offsets, topic=key.topic, partition=key.partition))
        others = select(offsets.c.epoch).where(offsets.c.projection == key.projection, ~is_own)

        async def lock(connection: AsyncConnection) -> None:
            # Without this, two workers would each hold the row that the other's batch needs.
            await lock_projection(database, connection, key.projection)
            await connection.execute(others.with_for_update())

        return self._holding(
            key.projection, "waiting for the other workers' batches", lock, _WAIT_S
        )

    def delivery(self, claim: PartitionOwnership) -> AbstractAsyncContextManager[object]:
        async def lock(connection: AsyncConnection) -> None:
            await _require(connection, _owned(self._database, claim).with_for_update())

        return self._holding(claim.key.projection, _DELIVERING, lock, _WAIT_S)

    @asynccontextmanager
    async def _holding(
        self,
        projection: str,
        doing: str,
        lock: Callable[[AsyncConnection], Awaitable[object]],
        wait_s: int,
    ) -> AsyncIterator[None]:
        done, database = asyncio.Event(), self._database.beside(projection)
        async with AsyncExitStack() as taking:
            connection = await taking.enter_async_context(database.locking(doing, wait_s))
            await lock(connection)
            transaction = taking.pop_all()
        keeping = asyncio.create_task(self._keep_alive(connection, done))
        try:
            yield
        finally:
            done.set()
            with suppress(Exception):
                async with transaction:
                    await keeping

    async def _keep_alive(self, connection: AsyncConnection, done: asyncio.Event) -> None:
        """Keep the server from ending the transaction as idle, unless this process is frozen."""
        while not done.is_set():
            try:
                await asyncio.wait_for(done.wait(), self._database.max_idle_s / 3 or None)
            except TimeoutError:
                await connection.exec_driver_sql("SELECT 1")


class _PostgresLocks(_RowLocks):
    """Uses advisory locks for slow handlers: a row lock would hold back vacuum, and a takeover."""

    def delivery(self, claim: PartitionOwnership) -> AbstractAsyncContextManager[object]:
        async def lock(connection: AsyncConnection) -> None:
            number = self._number(claim.key.projection)
            await connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock_shared({number})")
            await _require(connection, _owned(self._database, claim))

        return self._holding(claim.key.projection, _DELIVERING, lock, _WAIT_S)

    def no_delivery(self, projection: str) -> AbstractAsyncContextManager[object]:
        lock = f"SELECT pg_advisory_xact_lock({self._number(projection)})"
        return self._holding(
            projection, _RESETTING, lambda held: held.exec_driver_sql(lock), RESET_WAIT_S
        )

    def _number(self, projection: str) -> int:
        name = f"{self._database.tables.offsets.fullname} {projection}"
        return int.from_bytes(sha256(name.encode()).digest()[:7])


class _FileLocks(BatchLocks):
    """Locks an empty SQLite file beside the read model's, whose own lock would stop all writers."""

    def __init__(self, database: ReadModelDatabase, file: str) -> None:
        self._database = database
        self._file = file

    @asynccontextmanager
    async def delivery(self, claim: PartitionOwnership) -> AsyncIterator[None]:
        read = ("BEGIN", "SELECT count(*) FROM sqlite_master")
        async with self._locked(claim.key.projection, _DELIVERING, *read):
            async with self._database.transaction(_DELIVERING) as connection:
                await _require(connection, _owned(self._database, claim))
            yield

    @asynccontextmanager
    async def no_delivery(self, projection: str) -> AsyncIterator[None]:
        async with AsyncExitStack() as held:
            for tries_left in reversed(range(RESET_WAIT_S // _WAIT_S)):  # a wait is not cancellable
                try:
                    lock = self._locked(projection, _RESETTING, "BEGIN EXCLUSIVE")
                    await held.enter_async_context(lock)
                    break
                except BusyError:
                    if not tries_left:
                        raise
            yield

    @asynccontextmanager
    async def _locked(self, projection: str, doing: str, *statements: str) -> AsyncIterator[None]:
        url = URL.create("sqlite+aiosqlite", database=f"{self._file}-{projection}.lock")
        engine = create_async_engine(url, poolclass=NullPool, connect_args={"timeout": _WAIT_S})
        async with AsyncExitStack() as held:
            with translate_errors(doing):
                connection = await held.enter_async_context(engine.connect())
                for statement in statements:
                    await connection.exec_driver_sql(statement)
            yield


def _owned(database: ReadModelDatabase, claim: PartitionOwnership) -> Select[Any]:
    offsets = database.tables.offsets
    return select(offsets.c.epoch).where(
        *matching(offsets, **claim.key._asdict(), epoch=claim.epoch)
    )


async def _require(connection: AsyncConnection, owned: Select[Any]) -> None:
    if await connection.scalar(owned) is None:
        raise ClaimLostError
