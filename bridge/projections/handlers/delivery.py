"""Deliver events to a projection's handler, one by one or as a batch."""

import asyncio
import math
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from typing import Any

from bridge.envelope.inbound import Event
from bridge.projections.handlers.calling import HandlerCaller, RepeatBatchError
from bridge.projections.handlers.sessions import is_failed_flush, with_session
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import GuardedStore, HandlerMisuseError

__all__ = [
    "BatchInterruptedError",
    "Deliverer",
    "HandlerFailedError",
    "HandlerTimeoutError",
    "slow_s",
]


class HandlerTimeoutError(HandlerMisuseError, TimeoutError):
    """A call of the handler was cancelled after `timeout_s`. Its context shows where it hung."""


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
        on_slow: gets the first event of a call that has run for `slow_s`.

    Attributes:
        current: the first event of the latest call, while it runs.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        on_reset: Callable[[Any], object] | None = None,
        on_slow: Callable[[Event], None] = lambda _: None,
    ) -> None:
        store = projection.store
        self._timeout_s = None if on_reset else projection.timeout_s
        self.current: Event | None = None
        self._slow_s = slow_s(projection)
        self._on_slow = on_slow
        self._concurrency = projection.concurrency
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
        """Apply events in order; with `concurrency`, each entity's.

        An error's index is that of the first event that was not applied.

        Args:
            tx: the transaction; not used for ``at_least_once``.
            must_stop: asked between two events.

        Raises:
            HandlerFailedError, BatchInterruptedError, RepeatBatchError
        """
        if self._concurrency > 1 and len(events) > 1:
            await self._deliver_concurrently(events, must_stop)
        elif not self._in_batches:
            for index, event in enumerate(events):
                if index and must_stop():
                    raise BatchInterruptedError(index)
                await self._call(event, tx, index)
        elif events:
            await self._call(list(events), tx, None if len(events) > 1 else 0)

    async def call_with_transaction(self, tx: Any) -> None:
        """Call `on_reset`. Raises HandlerFailedError or RepeatBatchError."""
        await self._call(None, tx, None)

    async def _deliver_concurrently(
        self, events: Sequence[Event], must_stop: Callable[[], bool]
    ) -> None:
        """After a failure, only the calls in flight and the earlier events are finished."""
        ready: list[int] = []  # a heap of the next event of each entity that has no call in flight
        following: dict[int, int] = {}
        last: dict[tuple[str, str], int] = {}
        for index, event in enumerate(events):
            if (entity := (event.source, event.persistence_id)) in last:
                following[last[entity]] = index
            else:
                ready.append(index)
            last[entity] = index
        ends: dict[int, Exception] = {}

        async def work() -> None:
            while ready and not (ends and ready[0] > min(ends)):
                index = heappop(ready)
                try:
                    if index and must_stop():
                        raise BatchInterruptedError(index)
                    await self._call(events[index], None, index)
                except (BatchInterruptedError, HandlerFailedError) as e:
                    ends[index] = e
                else:
                    if index in following:
                        heappush(ready, following[index])

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work()) for _ in range(min(self._concurrency, len(ready)))]
        for task in tasks:
            task.result()  # a group overlooks a task that the handler has cancelled
        if ends:
            raise ends[min(ends)]

    async def _call_in_time(self, argument: Any, tx: Any) -> None:
        caller, limit_s = self._caller, self._timeout_s
        if self._in_transaction:
            call = caller.in_transaction(argument, tx)
        else:
            call = caller.without_transaction(argument)
        if limit_s is None:
            return await call
        loop, limit = asyncio.get_running_loop(), asyncio.timeout(None)
        began_s = loop.time()
        self.current = event = argument[0] if self._in_batches else argument

        def is_slow() -> None:
            limit.reschedule(began_s + limit_s)
            self._on_slow(event)

        timer = loop.call_at(began_s + self._slow_s, is_slow)
        try:
            async with limit:
                await call
        except Exception:
            if not limit.expired():
                raise
            # Not raised from it: a connection that the cancellation has ended is no outage.
            raise HandlerTimeoutError(  # noqa: B904
                f"the handler did not return within {limit_s:g} s; shorten it, or raise timeout_s"
            )
        finally:
            timer.cancel()
            self.current = None

    async def _call(self, argument: Any, tx: Any, index: int | None) -> None:
        try:
            if not self._in_transaction:
                await self._call_in_time(argument, tx)
                return
            try:
                await self._call_in_time(argument, tx)
            except HandlerTimeoutError:
                raise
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


def slow_s(projection: ProjectionSpec) -> float:
    """Return after how long a call of the handler makes the projection unready."""
    return (projection.timeout_s or math.inf) / 10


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
