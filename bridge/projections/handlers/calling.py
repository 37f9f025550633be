"""Call a handler, whatever kind of callable it is, and await whatever it returns."""

import asyncio
import concurrent.futures
import inspect
import traceback
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from typing import Any, Final

from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession

from bridge.projections.handlers.hosting import PLAIN_ONLY, HandlerHost
from bridge.projections.handlers.off_loop import call_plain, in_loop, is_off_loop, stays_in_loop
from bridge.projections.handlers.signatures import is_async, is_generator, is_kind
from bridge.projections.handlers.threads import call_on_thread
from bridge.projections.stores.base import HandlerMisuseError, OffsetStore
from bridge.projections.stores.repeats import RepeatBatchError
from bridge.records.inbound import Event

__all__ = ["HandlerCaller", "RepeatBatchError", "call_with", "finish", "is_generator"]

_Handler = Callable[..., Any]


_NO_LOOP: Final = ("no running event loop", "There is no current event loop")


class HandlerCaller:
    """Calls the handler of one projection.

    Args:
        wraps_plain: the handler is a coroutine function of bridge's that calls only plain ones.
    """

    def __init__(
        self, handler: _Handler, store: OffsetStore[Any], *, wraps_plain: bool = False
    ) -> None:
        self._handler = handler
        self._host = store if isinstance(store, HandlerHost) else None
        self._is_async = is_kind(handler, inspect.iscoroutinefunction)
        self._wraps_async = is_async(handler)
        self._wraps_plain = wraps_plain
        self._returned_awaitable = self._needs_loop = False

    @property
    def runs_off_loop(self) -> bool:
        """Whether `in_transaction` may run inside `off_loop`."""
        is_plain = self._wraps_plain or not self._wraps_async
        # What a handler returns is awaited in the context of its call, such as its span.
        uses_loop = self._needs_loop or self._returned_awaitable
        return is_plain and self._host is None and not uses_loop

    async def without_transaction(self, *arguments: object) -> None:
        """Apply an event for ``at_least_once``, or call a hook."""
        async with self._host.outside_transaction() if self._host else nullcontext():
            if self._is_async:
                await finish(self._handler(*arguments))
            else:  # A blocking handler must not stop the consumer's heartbeats.
                await finish(await call_on_thread(self._handler, *arguments))

    async def in_transaction(self, event: Event, tx: Any) -> None:
        """Apply an event for ``exactly_once``.

        Raises:
            RepeatBatchError: once, when a plain function turns out to return an awaitable, and
                once when it turns out to need the event loop.
        """
        if self._host is not None:
            await self._host.call_in_transaction(tx, partial(self._handler, event))
            return
        token = stays_in_loop.set(True) if self._needs_loop else None
        try:
            if self._wraps_plain:  # it stays on this thread
                result = await self._handler(event, tx)
            elif self._wraps_async:
                result = self._handler(event, tx)
            elif type(tx) is AsyncConnection and is_off_loop():  # the usual case, in fewer calls
                result = self._call_plain(event, tx, tx.sync_connection)
            else:
                result = await call_plain(tx, partial(self._call_plain, event, tx))
            if result is not None:
                await finish(result)
        except RuntimeError as e:
            if self._needs_loop or not str(e).startswith(_NO_LOOP):
                raise
            self._needs_loop = True
            traceback.clear_frames(e.__traceback__)  # they hold the coroutine that got no task
            raise RepeatBatchError from None
        finally:
            if token is not None:
                stays_in_loop.reset(token)

    def _call_plain(self, event: Event, tx: Any, plain: Any) -> object:
        if plain is tx:
            return self._handler(event, tx)
        if self._returned_awaitable:
            proxy = _ConnectionProxy(plain)
            result = self._handler(event, proxy)
            proxy.bridge_target = tx
            return result
        result = self._handler(event, plain)
        if result is None or not inspect.isawaitable(result):
            return result
        _abandon(result)
        self._returned_awaitable = True
        raise RepeatBatchError


class _ConnectionProxy:
    """Proxies the synchronous connection during a plain call, and the asynchronous one afterwards.

    A handler may dispatch some events to plain functions and others to coroutine functions.
    """

    def __init__(self, target: Any) -> None:
        self.bridge_target = target

    def __getattr__(self, name: str) -> Any:
        return getattr(self.bridge_target, name)

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # an ORM session checks its bind with isinstance
        return type(self.bridge_target)


async def finish(result: object) -> None:
    """Await a handler's result, and the result of that, until nothing is left to do."""
    while result is not None:
        is_pending = inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future)
        if is_pending and is_off_loop():
            await in_loop(finish(result))
            return
        if is_pending and asyncio._get_running_loop() is None:  # on the thread of a HandlerHost
            _abandon(result)
            raise HandlerMisuseError(f"the handler is async: {PLAIN_ONLY}")
        if isinstance(result, concurrent.futures.Future):
            result = asyncio.wrap_future(result)
        if inspect.isawaitable(result):
            result = await result
        elif inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise HandlerMisuseError("the handler returned a generator, whose body does not run")
        else:
            return


async def call_with(tx: Any, call: Callable[[Any], object], *, plain: bool) -> None:
    """Run `call` to its end with a transaction; with its synchronous form if `plain`."""
    result = await call_plain(tx, call) if plain else call(tx)
    if plain and isinstance(tx, AsyncConnection | AsyncSession) and inspect.isawaitable(result):
        _abandon(result)
        raise HandlerMisuseError(
            "a plain function got a synchronous transaction, but returned an awaitable; write it "
            "as `async def`"
        )
    await finish(result)


def _abandon(awaitable: object) -> None:
    if inspect.iscoroutine(awaitable):
        awaitable.close()
    elif asyncio.isfuture(awaitable):
        awaitable.cancel()
