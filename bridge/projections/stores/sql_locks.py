"""The `BatchLocks` of a `SqlStore`. Each is held by a transaction of its own, beside the batch.

They keep the calls of an ``at_least_once`` handler apart from a reset, and from the calls in the
partition's next owner. Exactly-once delivery does not depend on them.

A server may end a lock's session without its worker noticing. So a lease, and not the lock, ensures
that no call starts in a former owner once the successor may have started:

1. A worker starts a call only within `_TRUSTED_S` of sending a query that found its epoch current.
2. That query was sent before the next claim committed, or it would have found a higher epoch.
3. The successor starts no call until more than `_TRUSTED_S` after its claim has returned. By 1 and
   2, the leases of all lower epochs have then run out.

Epoch 1 has no former owner, and does not wait. If one store has claimed two consecutive epochs, it
ends the first one's lease itself, so the second waits only for the rest of the first one's wait.

This assumes that a partition's epoch never goes back, as it would if a failover lost a claim, and
that the workers' monotonic clocks run at about the same rate. The lock adds that the successor
waits for a call that is still running.
"""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from hashlib import sha256
from typing import Any, Final, NamedTuple

from sqlalchemy import URL, NullPool, Select, select
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine

from bridge.core.projection.offsets import PartitionKey, PartitionOwnership
from bridge.projections.stores.base import BatchLocks, BusyError, ClaimLostError, FormerOwnerError
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.engines import open_connection
from bridge.projections.stores.errors import translate_errors
from bridge.projections.stores.sql_control import RESET_WAIT_S
from bridge.projections.stores.tables import matching

__all__ = ["sql_locks"]

type _IsLost = Callable[[], bool]

_WAIT_S: Final = 5
"""How long a worker waits for a lock before it reports that the database is busy."""

_TRUSTED_S: Final = 5.0
"""The longest lease. A successor relies on it, so no later version may raise it."""

_MARGIN: Final = 1.1
"""A successor waits this many leases: clocks drift, and a call starts just after its check."""

_DELIVERING: Final = "waiting for a reset"
_RESETTING: Final = "waiting for the batches in flight"


async def sql_locks(database: ReadModelDatabase, connection: AsyncConnection) -> BatchLocks:
    """Return the locks that suit a database."""
    if database.name != "sqlite":
        return (_PostgresLocks if database.name == "postgresql" else _RowLocks)(database)
    file = (await connection.exec_driver_sql("PRAGMA database_list")).all()[0].file
    return _FileLocks(database, file) if file else BatchLocks()


class _Lease:
    """Lasts while the query `valid` finds a row. Repeating it also keeps the lock from idling."""

    def __init__(self, max_idle_s: float, valid: Select[Any]) -> None:
        self.ended = asyncio.Event()
        self._valid = valid
        self._length_s = min(_TRUSTED_S, max_idle_s or math.inf)
        self._confirmed_s = time.monotonic()

    def has_lapsed(self) -> bool:
        return time.monotonic() > self._confirmed_s + self._length_s

    async def keep(self, connection: AsyncConnection) -> None:
        try:
            while not self.ended.is_set():
                try:
                    await asyncio.wait_for(self.ended.wait(), self._length_s / 4)
                except TimeoutError:
                    sent_s = time.monotonic()
                    is_valid = await connection.scalar(self._valid) is not None
                    self._confirmed_s = sent_s if is_valid else -math.inf
        finally:
            self._confirmed_s = -math.inf


class _Takeover(NamedTuple):
    """A store's latest claim of a partition, and the monotonic time from which calls may start."""

    epoch: int
    start_s: float


class _RowLocks(BatchLocks):
    """Locks rows of offsets, which a batch and a reset change before anything else."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self._database = database
        self._takeovers: dict[PartitionKey, _Takeover] = {}

    def note_claim(self, claim: PartitionOwnership) -> float:
        now_s, last = time.monotonic(), self._takeovers.get(claim.key)
        if claim.epoch == 1:
            start_s = now_s
        elif last is not None and claim.epoch in (last.epoch, last.epoch + 1):
            start_s = last.start_s
        else:
            start_s = now_s + _TRUSTED_S * _MARGIN
        self._takeovers[claim.key] = _Takeover(claim.epoch, start_s)
        return max(0.0, start_s - now_s)

    @asynccontextmanager
    async def delivery(self, claim: PartitionOwnership) -> AsyncIterator[_IsLost]:
        def is_superseded() -> bool:
            last = self._takeovers.get(claim.key)
            return last is not None and last.epoch != claim.epoch

        lock, owned = partial(self._lock, claim), _owned(self._database, claim)
        async with self._holding(claim.key.projection, _DELIVERING, lock, _WAIT_S, owned) as lapsed:
            yield lambda: lapsed() or is_superseded()

    async def _lock(self, claim: PartitionOwnership, connection: AsyncConnection) -> None:
        await _require(connection, _owned(self._database, claim).with_for_update())

    @asynccontextmanager
    async def _holding(
        self,
        projection: str,
        doing: str,
        lock: Callable[[AsyncConnection], Awaitable[object]],
        wait_s: int,
        valid: Select[Any],
    ) -> AsyncIterator[_IsLost]:
        database = self._database.beside(projection)
        async with AsyncExitStack() as taking:
            connection = await taking.enter_async_context(database.locking(doing, wait_s))
            lease = _Lease(database.max_idle_s, valid)
            await lock(connection)
            transaction = taking.pop_all()
        keeping = asyncio.create_task(lease.keep(connection))
        try:
            yield lease.has_lapsed
        finally:
            lease.ended.set()
            with suppress(Exception):
                async with transaction:
                    await keeping


class _PostgresLocks(_RowLocks):
    """Uses advisory locks for slow handlers: a row lock would hold back vacuum."""

    async def _lock(self, claim: PartitionOwnership, connection: AsyncConnection) -> None:
        key = claim.key
        taken = await connection.exec_driver_sql(
            f"SELECT pg_try_advisory_xact_lock({self._database.dialect.lock_number(*key)}), "
            f"pg_advisory_xact_lock_shared({self._number(key.projection)})"
        )
        await _require(connection, _owned(self._database, claim))
        if not taken.scalar():
            raise FormerOwnerError(key)

    def no_delivery(self, projection: str) -> AbstractAsyncContextManager[object]:
        lock = f"SELECT pg_advisory_xact_lock({self._number(projection)})"
        return self._holding(
            projection, _RESETTING, lambda held: held.exec_driver_sql(lock), RESET_WAIT_S, select(1)
        )

    def _number(self, projection: str) -> int:
        name = f"{self._database.tables.offsets.fullname} {projection}"
        return int.from_bytes(sha256(name.encode()).digest()[:7])


class _FileLocks(BatchLocks):
    """Locks empty SQLite files beside the read model's, whose own lock would stop all writers."""

    def __init__(self, database: ReadModelDatabase, file: str) -> None:
        self._database = database
        self._file = file

    @asynccontextmanager
    async def delivery(self, claim: PartitionOwnership) -> AsyncIterator[_IsLost]:
        key, read = claim.key, ("BEGIN", "SELECT count(*) FROM sqlite_master")
        partition = f"{key.projection}.{self._database.dialect.lock_number(*key):x}"
        async with self._locked(key.projection, _DELIVERING, *read), AsyncExitStack() as held:
            exclusive = ("PRAGMA busy_timeout = 0", "PRAGMA journal_mode = OFF", "BEGIN EXCLUSIVE")
            try:
                await held.enter_async_context(self._locked(partition, _DELIVERING, *exclusive))
            except BusyError:
                raise FormerOwnerError(key) from None
            async with self._database.transaction(_DELIVERING) as connection:
                await _require(connection, _owned(self._database, claim))
            yield bool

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
    async def _locked(self, name: str, doing: str, *statements: str) -> AsyncIterator[None]:
        url = URL.create("sqlite+aiosqlite", database=f"{self._file}-{name}.lock")
        engine = create_async_engine(url, poolclass=NullPool, connect_args={"timeout": _WAIT_S})
        async with AsyncExitStack() as held:
            with translate_errors(doing):
                connection = held.push_async_exit(await open_connection(engine))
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
