"""Deliver events to a projection's handler, one by one or as a batch."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from heapq import heappop, heappush
from typing import Any

from sqlalchemy.ext.asyncio import AsyncConnection

from bridge import span_hooks
from bridge.projections.handlers.calling import HandlerCaller, RepeatBatchError
from bridge.projections.handlers.dispatch import is_plain_dispatcher
from bridge.projections.handlers.off_loop import in_loop, is_off_loop, off_loop
from bridge.projections.handlers.sessions import is_failed_flush, with_session
from bridge.projections.handlers.signatures import is_async
from bridge.projections.handlers.time_limit import CallTimer, HandlerTimeoutError
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import GuardedStore
from bridge.records.inbound import Event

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
        on_slow: gets the first event of a call that has run for `slow_s`.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        on_reset: Callable[[Any], object] | None = None,
        on_slow: Callable[[Event], None] = lambda _: None,
    ) -> None:
        store = projection.store
        self._name = projection.name
        self._timeout_s = None if on_reset else projection.timeout_s
        self._latest: CallTimer | None = None
        self._on_slow = on_slow
        self._concurrency = projection.concurrency
        self._in_batches = projection.batch_handler is not None
        self._in_transaction = on_reset is not None or projection.delivery == "exactly_once"
        wraps_plain = False
        if on_reset:
            function = _as_handler(with_session(on_reset, 0))
        elif self._in_transaction:
            function = with_session(projection.function, 1)
            has_plain_session = is_async(function) and not is_async(projection.function)
            wraps_plain = has_plain_session or is_plain_dispatcher(function)
        else:
            function = projection.function
        self._caller = HandlerCaller(function, store, wraps_plain=wraps_plain)
        self._guarded = store if isinstance(store, GuardedStore) else None
        self._until_ended = getattr(store, "until_ended", None) if self._in_transaction else None
        self._end_waits = getattr(store, "end_lock_waits", None) if self._in_transaction else None

    @property
    def current(self) -> Event | None:
        """The first event of the call that began last, while it runs."""
        return self._latest.event if self._latest else None

    async def deliver(
        self, events: Sequence[Event], tx: Any, must_stop: Callable[[], bool] = bool
    ) -> None:
        """Apply events in order; with `concurrency`, each entity's.

        An error's index is that of the first event that was not applied.

        Args:
            tx: the transaction; not used for ``at_least_once``.
            must_stop: asked between two events, on any thread.

        Raises:
            HandlerFailedError, BatchInterruptedError, RepeatBatchError
        """
        if self._concurrency > 1 and len(events) > 1:
            await self._deliver_concurrently(events, must_stop)
            return
        with self._limit(tx) as limit:
            if self._in_batches:
                await self._deliver_as_batch(events, tx, limit)
            elif isinstance(tx, AsyncConnection) and self._runs_off_loop and events:
                await self._deliver_off_loop(events, tx, must_stop, limit)
            else:
                await self._deliver_each(events, tx, must_stop, limit)

    async def call_with_transaction(self, tx: Any) -> None:
        """Call `on_reset`. Raises HandlerFailedError or RepeatBatchError."""
        with self._limit(tx) as limit:
            await self._call(None, tx, None, limit)

    @property
    def _runs_off_loop(self) -> bool:
        return self._in_transaction and self._caller.runs_off_loop

    async def _deliver_as_batch(self, events: Sequence[Event], tx: Any, limit: CallTimer) -> None:
        if len(events) > 1 and self._end_waits:
            await self._end_waits(tx)
        if events:
            await self._call(list(events), tx, None if len(events) > 1 else 0, limit)

    async def _deliver_each(
        self, events: Sequence[Event], tx: Any, must_stop: Callable[[], bool], limit: CallTimer
    ) -> None:
        for index, event in enumerate(events):
            if index and must_stop():
                raise BatchInterruptedError(index)
            if index == 1 and self._end_waits:
                await in_loop(self._end_waits(tx))
            await self._call(event, tx, index, limit)

    async def _deliver_off_loop(
        self, events: Sequence[Event], tx: Any, must_stop: Callable[[], bool], limit: CallTimer
    ) -> None:
        """Make all calls in one trip to a thread, because a trip costs as much as a statement."""
        index, has_ended = 0, False

        def before_next() -> bool:
            nonlocal index
            index += 1
            return has_ended or must_stop()

        try:
            await off_loop(tx, lambda: self._deliver_each(events, tx, before_next, limit))
        except BaseException:
            has_ended = True
            try:
                limit.end(failed=True)
            except HandlerTimeoutError as e:
                raise HandlerFailedError(index, e) from e
            raise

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
            with self._limit() as limit:
                await work_within(limit)

        async def work_within(limit: CallTimer) -> None:
            while ready and not (ends and ready[0] > min(ends)):
                index = heappop(ready)
                try:
                    if must_stop():  # also for the first: other tasks ran since the caller's check
                        raise BatchInterruptedError(index)
                    await self._call(events[index], None, index, limit)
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

    def _limit(self, tx: Any = None) -> CallTimer:
        until_ended = self._until_ended and partial(self._until_ended, tx)
        return CallTimer(self._timeout_s, self._on_slow, until_ended)

    async def _call(self, argument: Any, tx: Any, index: int | None, limit: CallTimer) -> None:
        guarded = self._guarded if self._in_transaction else None
        self._latest = limit
        limit.begin(argument[0] if argument and self._in_batches else argument)
        try:
            with span_hooks.process(self._name, argument, _propagates):
                try:
                    if self._in_transaction:
                        await self._caller.in_transaction(argument, tx)
                    else:
                        await self._caller.without_transaction(argument)
                except BaseException as e:
                    limit.end(failed=True)
                    if guarded is not None and isinstance(e, Exception) and not is_failed_flush(e):
                        await guarded.after_handler(tx, failed=True)
                    raise
                limit.end(failed=False)
                if guarded is not None:
                    await guarded.after_handler(tx, failed=False)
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
        if is_off_loop():  # no cancellation reaches a thread
            return False
        task = asyncio.current_task()
        return task is None or task.cancelling() > 0  # else it awaited something that was cancelled
    return isinstance(error, RepeatBatchError | KeyboardInterrupt | GeneratorExit)
