"""Deliver events to a projection's handler, one by one or as a batch."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from bridge.envelope.inbound import Event
from bridge.projections.handlers.calling import HandlerCaller, RepeatBatchError
from bridge.projections.handlers.sessions import is_failed_flush, with_session
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import GuardedStore

__all__ = ["BatchInterruptedError", "Deliverer", "HandlerFailedError"]


class HandlerFailedError(Exception):
    """The handler raised `error`.

    Attributes:
        index: that of the event; None if a batch handler got several.
    """

    def __init__(self, index: int | None, error: BaseException) -> None:
        super().__init__()
        self.index = index
        self.error = error


class BatchInterruptedError(Exception):
    """The worker must stop, so the events from `index` on were not delivered."""

    def __init__(self, index: int) -> None:
        super().__init__()
        self.index = index


class Deliverer:
    """Calls one function of a projection, and checks that it leaves the transaction intact.

    Args:
        on_reset: called instead of the projection's handler, by `call_with_transaction`.
    """

    def __init__(
        self, projection: ProjectionSpec, on_reset: Callable[[Any], object] | None = None
    ) -> None:
        store = projection.store
        self._in_batches = projection.batch_handler is not None
        self._in_transaction = on_reset is not None or projection.delivery == "exactly_once"
        if on_reset:
            function = _as_handler(with_session(on_reset, 0))
        elif self._in_transaction:
            function = with_session(projection.function, 1)
        else:
            function = projection.function
        self._caller = HandlerCaller(function, store)
        self._guarded = store if isinstance(store, GuardedStore) else None

    async def deliver(
        self, events: Sequence[Event], tx: Any, must_stop: Callable[[], bool] = bool
    ) -> None:
        """Apply events in order.

        Args:
            tx: the transaction; not used for ``at_least_once``.
            must_stop: asked between two events.

        Raises:
            HandlerFailedError, BatchInterruptedError, RepeatBatchError
        """
        if not self._in_batches:
            for index, event in enumerate(events):
                if index and must_stop():
                    raise BatchInterruptedError(index)
                await self._call(event, tx, index)
        elif events:
            await self._call(list(events), tx, None if len(events) > 1 else 0)

    async def call_with_transaction(self, tx: Any) -> None:
        """Call `on_reset`. Raises HandlerFailedError or RepeatBatchError."""
        await self._call(None, tx, None)

    async def _call(self, argument: Any, tx: Any, index: int | None) -> None:
        try:
            if not self._in_transaction:
                await self._caller.without_transaction(argument)
                return
            try:
                await self._caller.in_transaction(argument, tx)
            except Exception as e:
                if self._guarded is not None and not is_failed_flush(e):
                    await self._guarded.after_handler(tx, failed=True)
                raise
            if self._guarded is not None:
                await self._guarded.after_handler(tx, failed=False)
        except BaseException as e:
            if _propagates(e):
                raise
            raise HandlerFailedError(index, e) from e


def _as_handler(on_reset: Callable[[Any], object]) -> Callable[[None, Any], object]:
    """Return a handler of the same kind, async or plain, that calls `on_reset`."""

    def handler(_: None, tx: Any) -> object:
        return on_reset(tx)

    handler.__wrapped__ = on_reset  # type: ignore[attr-defined]
    return handler


def _propagates(error: BaseException) -> bool:
    """Return whether a handler's exception concerns the worker rather than the event."""
    if isinstance(error, asyncio.CancelledError):
        task = asyncio.current_task()
        return task is None or task.cancelling() > 0  # else it awaited something that was cancelled
    return isinstance(error, RepeatBatchError | KeyboardInterrupt | GeneratorExit)
