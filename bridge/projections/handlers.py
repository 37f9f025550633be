"""Call a handler, whatever kind of callable it is, and await whatever it returns."""

import asyncio
import concurrent.futures
import inspect
from collections.abc import Callable
from functools import partial
from typing import Any

from bridge.envelope.inbound import Event
from bridge.projections.stores.base import HandlerMisuseError, OffsetStore

__all__ = ["HandlerCaller", "RepeatBatchError", "is_generator"]

_Handler = Callable[..., Any]


class RepeatBatchError(Exception):
    """The handler was given the wrong kind of connection: roll back, and apply the batch again."""


class HandlerCaller:
    """Calls the handler of one projection."""

    def __init__(self, handler: _Handler, store: OffsetStore[Any]) -> None:
        self._handler = handler
        self._store = store
        self._is_async = _is_kind(handler, inspect.iscoroutinefunction)
        self._wraps_async = _is_kind(inspect.unwrap(handler), inspect.iscoroutinefunction)
        self._returned_awaitable = False

    async def without_transaction(self, event: Event) -> None:
        """Apply an event for ``at_least_once``."""
        if self._is_async:
            await _finish(self._handler(event))
        else:  # A blocking handler must not stop the consumer's heartbeats.
            await _finish(await asyncio.to_thread(self._on_thread, event))

    async def in_transaction(self, event: Event, tx: Any) -> None:
        """Apply an event for ``exactly_once``.

        Raises:
            RepeatBatchError: once, when a plain function turns out to return an awaitable.
        """
        if self._is_async or self._wraps_async:
            await _finish(self._handler(event, tx))
            return
        results: list[object] = []

        def call(plain: Any) -> None:
            if plain is tx:
                results.append(self._handler(event, tx))
            elif self._returned_awaitable:
                proxy = _ConnectionProxy(plain)
                results.append(self._handler(event, proxy))
                proxy.bridge_target = tx
            else:
                results.append(self._call_plain(event, plain))

        await self._store.call_plain(tx, call)
        await _finish(results[0])

    def _call_plain(self, event: Event, plain: Any) -> object:
        result = self._handler(event, plain)
        if not inspect.isawaitable(result):
            return result
        if inspect.iscoroutine(result):
            result.close()
        elif asyncio.isfuture(result):
            result.cancel()
        self._returned_awaitable = True
        raise RepeatBatchError

    def _on_thread(self, event: Event) -> object:
        try:
            return self._handler(event)
        except StopIteration as e:  # a future cannot carry it, and would never complete
            raise RuntimeError("the handler raised StopIteration") from e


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


async def _finish(result: object) -> None:
    """Await a handler's result, and the result of that, until nothing is left to do."""
    while result is not None:
        if isinstance(result, concurrent.futures.Future):
            result = asyncio.wrap_future(result)
        if inspect.isawaitable(result):
            result = await result
        elif inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise HandlerMisuseError("the handler returned a generator, whose body does not run")
        else:
            return


def _is_kind(handler: _Handler, test: Callable[[object], bool]) -> bool:
    while isinstance(handler, partial):
        handler = handler.func
    return test(handler) or test(type(handler).__call__)


def is_generator(handler: _Handler) -> bool:
    """Return whether a handler contains `yield`, so that calling it runs nothing."""
    kinds = (inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    return any(_is_kind(handler, kind) for kind in kinds)
