"""The turn: a lock that lets one batch of a projection run at a time.

It is held by the batch's own connection. So it needs no second one, and a batch that has lost it,
such as a frozen worker's, cannot commit. Each `TransactionGuard` takes it in its database's way.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from functools import partial
from typing import Any, Final

from sqlalchemy import Select, and_, func, select
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import PartitionKey
from bridge.logs import get_logger
from bridge.projections.stores.base import ConflictError
from bridge.projections.stores.tables import ProjectionTables, matching

__all__ = ["TURN_WAIT_S", "Turn", "TurnNotTakenError", "progress_of_others"]

_log = get_logger("bridge.projection")

TURN_WAIT_S: Final = 600
"""After this time a worker queues again, because the driver would give up on a silent server."""

_REPORT_S: Final = 30.0


class TurnNotTakenError(Exception):
    """Other batches have had the turn for `TURN_WAIT_S`."""


class Turn:
    """One batch's turn.

    A worker with `parallel` takes none, and runs beside the others while a rollout changes that
    option. So a batch is repeated if such a worker has committed during it. The repetition locks
    that worker's offsets, or it might never get through.

    Args:
        number: the key of the lock.
        progress: a query whose result changes with every other batch; None if there are none.
        own_session: encloses that query.
    """

    def __init__(
        self,
        projection: str,
        number: int,
        progress: Select[Any] | None,
        own_session: Callable[[AsyncConnection], AbstractAsyncContextManager[None]],
    ) -> None:
        self._own_session = own_session
        self._projection = projection
        self.number = number
        self._progress = progress
        self._latest: Select[Any] | None = None
        self._before: object = None

    @contextmanager
    def awaited(self) -> Iterator[None]:
        """Enclose the wait for the lock, and report a long one."""
        report = partial(_log.warning, "turn_delayed", projection=self._projection)
        timer = asyncio.get_running_loop().call_later(_REPORT_S, report)
        try:
            yield
        finally:
            timer.cancel()

    @property
    def has_peers(self) -> bool:
        """Whether `note_progress` reads a table."""
        return self._progress is not None

    async def note_progress(self, connection: AsyncConnection, *, locking: bool = False) -> None:
        """Call this once the lock is held.

        Args:
            locking: `confirm` needs a locking read to see past the transaction's snapshot.
        """
        if (progress := self._progress) is not None:
            self._before = await self._read(connection, progress)
            locked = progress.with_for_update(read=True, skip_locked=True)
            self._latest = locked if locking else progress

    async def confirm(self, connection: AsyncConnection) -> None:
        """Raise ConflictError if another batch has committed since `note_progress`."""
        if self._latest is not None and await self._read(connection, self._latest) != self._before:
            _log.info("turn_ignored", projection=self._projection)
            raise ConflictError(
                "read model: another worker has committed during this worker's turn",
                "give all workers the same setting of `parallel`",
                code="database-unavailable",
            )

    async def _read(self, connection: AsyncConnection, query: Select[Any]) -> object:
        async with self._own_session(connection):
            return await connection.scalar(query)


def progress_of_others(tables: ProjectionTables, key: PartitionKey) -> Select[Any]:
    """Return the query for the sum of the offsets of a projection's other partitions."""
    offsets = tables.offsets
    is_own = and_(*matching(offsets, topic=key.topic, partition=key.partition))
    total = func.coalesce(func.sum(offsets.c.next_offset), 0)
    return select(total).where(offsets.c.projection == key.projection, ~is_own)
