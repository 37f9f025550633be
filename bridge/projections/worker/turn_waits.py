"""Open the transactions of a worker's batches, and end a wait for the turn at a rebalance."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace

from bridge.core.projection.offsets import IncomingEvent, PartitionOwnership
from bridge.projections.handlers.delivery import BatchInterruptedError
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.failures import now_s

__all__ = ["TurnWaiter"]

_LAST_WAIT_S = 3.0
"""How long a batch goes on waiting for its turn once partitions are being revoked."""


class TurnWaiter:
    """Calls the store's `advance`, with a turn if the projection needs one.

    Args:
        is_releasing: whether partitions are being revoked.
    """

    def __init__(self, projection: ProjectionSpec, is_releasing: Callable[[], bool]) -> None:
        self._store = projection.store
        self._in_turn = projection.delivery == "exactly_once" and not projection.parallel
        self._is_releasing = is_releasing
        self._waiting: asyncio.Timeout | None = None

    def stop_waiting(self) -> None:
        """Call this when partitions are being revoked."""
        if self._waiting is not None and self._waiting.when() is None:
            self._waiting.reschedule(now_s() + _LAST_WAIT_S)

    @asynccontextmanager
    async def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AsyncIterator[object]:
        """Open a batch's transaction.

        Raises:
            BatchInterruptedError: partitions were revoked while it waited.
        """
        claim = replace(claim, in_turn=self._in_turn)
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(None) as waiting:
                    self._waiting = waiting if self._in_turn else None
                    if self._is_releasing():
                        self.stop_waiting()
                    tx = await stack.enter_async_context(self._store.advance(claim, to, seen))
            except TimeoutError:
                if waiting.expired():
                    raise BatchInterruptedError(0) from None
                raise
            finally:
                self._waiting = None
            yield tx
