"""Run plain functions on a thread, while they use a transaction of the event loop.

SQLAlchemy's synchronous API hands each awaitable of an asyncio driver to the parent of the calling
greenlet. Here that parent is on the function's thread, and passes the awaitable on to the loop.
The marks of such a greenlet are internal, so pyproject.toml bounds SQLAlchemy's version.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from functools import partial
from queue import SimpleQueue
from typing import Any, Final

from greenlet import getcurrent, greenlet
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.util import await_only

from bridge.projections.handlers.blocking_cursors import BlockingCursors, complete
from bridge.projections.handlers.threads import start_on_thread

__all__ = ["call_plain", "in_loop", "is_off_loop", "off_loop", "run_sync", "stays_in_loop"]


stays_in_loop = ContextVar("stays_in_loop", default=False)
"""Set for a handler whose plain functions need the running loop, such as to start a task."""

_POLL_S: Final = 0.01
_CANCEL_S: Final = 5.0


class AbandonedError(Exception):
    """Raised in a function that uses its transaction after its call was cancelled."""

    def __init__(self) -> None:
        super().__init__("the handler was cancelled, and its transaction is rolled back")


async def call_plain[T](tx: Any, function: Callable[[Any], T]) -> T:
    """Call a function on a thread, with the synchronous form of a transaction."""
    if is_off_loop():
        return function(_plain_form(tx))
    return await off_loop(tx, partial(run_sync, tx, function))


async def off_loop[T](tx: Any, steps: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Run a coroutine on a thread. It must wait only through `in_loop` and `run_sync`.

    If this is cancelled, the transaction is rolled back, and the thread runs on without it.
    """
    # Any other kind of transaction is the caller's own, and may be tied to the calling thread.
    can_move = isinstance(tx, AsyncConnection | AsyncSession | dict)
    if not can_move or asyncio._get_running_loop() is None or stays_in_loop.get():
        return await steps()
    result: T = await _Call(tx).run(lambda: complete(steps()))
    return result


async def run_sync[T](tx: Any, function: Callable[[Any], T]) -> T:
    """Call a function on this thread, with the synchronous form of a transaction."""
    if isinstance(tx, AsyncConnection | AsyncSession) and not is_off_loop():
        return await tx.run_sync(function)
    return function(_plain_form(tx))


async def in_loop[T](awaitable: Awaitable[T]) -> T:
    """Await something in the event loop, also from a coroutine that `off_loop` runs."""
    return await_only(awaitable) if is_off_loop() else await awaitable


def is_off_loop() -> bool:
    """Return whether the caller runs inside `off_loop`, on its thread."""
    return isinstance(getcurrent(), _Greenlet)


def _plain_form(tx: Any) -> Any:
    if isinstance(tx, AsyncConnection):
        return tx.sync_connection
    return tx.sync_session if isinstance(tx, AsyncSession) else tx


class _Greenlet(greenlet):  # type: ignore[misc]
    __sqlalchemy_greenlet_provider__ = True

    def __init__(self, function: Callable[[], object]) -> None:
        super().__init__(function)
        self.driver = getcurrent()  # SQLAlchemy 2.0's name for the parent
        self.gr_context = self.driver.gr_context


class _Call:
    """One function's thread, and the task that serves it."""

    def __init__(self, tx: Any) -> None:
        self._tx = tx
        self._loop = asyncio.get_running_loop()
        self._requests: asyncio.Queue[Awaitable[object] | Future[object]] = asyncio.Queue()
        self._replies: SimpleQueue[tuple[object, BaseException | None]] = SimpleQueue()
        self._is_abandoned = False
        self._cursors = BlockingCursors.of(tx, self._require_wanted)

    # --- in the event loop -------------------------------------------------------------------

    async def run(self, function: Callable[[], object]) -> Any:
        with self._cursors.serving(is_off_loop) if self._cursors else nullcontext():
            start_on_thread(self._drive, function).add_done_callback(self._post)
            return await self._serve()

    async def _serve(self) -> Any:
        try:
            while not isinstance(request := await self._requests.get(), Future):
                self._replies.put(await _outcome(request))
        except asyncio.CancelledError:
            self._abandon()
            await self._end_transaction()
            raise
        finally:
            self._abandon()
        return request.result()

    def _abandon(self) -> None:
        self._is_abandoned = True
        self._replies.put((None, AbandonedError()))

    async def _end_transaction(self) -> None:
        if self._cursors is not None:
            while self._cursors.in_use.locked():
                await asyncio.sleep(_POLL_S)
            with suppress(Exception):  # a running statement ignores that its socket is closed
                await self._cursors.driver.cancel_safe(timeout=_CANCEL_S)
        if not isinstance(self._tx, dict):
            with suppress(Exception):  # the function has closed it
                await self._tx.invalidate()

    # --- on the thread -----------------------------------------------------------------------

    def _drive(self, function: Callable[[], object]) -> object:
        child = _Greenlet(function)
        request = child.switch()
        while not child.dead:
            try:
                result = self._resolve(request)
            except BaseException as e:  # noqa: BLE001 - the function gets it
                if getattr(request, "cr_await", True) is None:  # also asyncmy's compiled coroutines
                    request.close()  # it may never have started
                request = child.throw(e)
            else:
                request = child.switch(result)
        return request

    def _resolve(self, request: Any) -> object:
        self._require_wanted()
        self._post(request)
        result, error = self._replies.get()
        if error is not None:
            raise error
        return result

    def _require_wanted(self) -> None:
        if self._is_abandoned:
            raise AbandonedError

    def _post(self, request: Awaitable[object] | Future[object]) -> None:
        with suppress(RuntimeError):  # an abandoned thread may outlive the loop
            self._loop.call_soon_threadsafe(self._requests.put_nowait, request)


async def _outcome(awaitable: Awaitable[object]) -> tuple[object, BaseException | None]:
    """Return a result or an error. Only the cancellation of this task is raised."""
    try:
        return await awaitable, None
    except GeneratorExit, KeyboardInterrupt:
        raise
    except BaseException as e:
        task = asyncio.current_task()
        if isinstance(e, asyncio.CancelledError) and task is not None and task.cancelling():
            raise
        return None, e
