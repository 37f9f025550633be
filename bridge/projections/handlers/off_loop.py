"""Run plain functions on a thread, while they use a transaction of the event loop.

SQLAlchemy's synchronous API hands each awaitable of an asyncio driver to the parent of the calling
greenlet. Here that parent is on the function's thread, and passes the awaitable on to the loop.
Statements of psycopg skip that trip, which costs more than they do: their thread waits on the
socket. The marks of such a greenlet are internal, so pyproject.toml bounds SQLAlchemy's version.
"""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import closing, suppress
from contextvars import ContextVar
from queue import SimpleQueue
from threading import Lock
from typing import Any, Final, TypeVar

from greenlet import getcurrent, greenlet
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.util import await_only

from bridge.projections.handlers.threads import start_on_thread

__all__ = ["call_plain", "in_loop", "is_off_loop", "off_loop", "run_sync", "stays_in_loop"]

T = TypeVar("T")

stays_in_loop = ContextVar("stays_in_loop", default=False)
"""Set for a handler whose plain functions need the running loop, such as to start a task."""

_POLL_S: Final = 0.01
_CANCEL_S: Final = 5.0


class AbandonedError(Exception):
    """Raised in a function that uses its transaction after its call was cancelled."""

    def __init__(self) -> None:
        super().__init__("the handler was cancelled, and its transaction is rolled back")


async def call_plain(tx: Any, function: Callable[[Any], T]) -> T:
    """Call a function on a thread, with the synchronous form of a transaction."""
    return await off_loop(tx, lambda: run_sync(tx, function))


async def off_loop(tx: Any, steps: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Run a coroutine on a thread. It must wait only through `in_loop` and `run_sync`.

    If this is cancelled, the transaction is rolled back, and the thread runs on without it.
    """
    # Any other kind of transaction is the caller's own, and may be tied to the calling thread.
    can_move = isinstance(tx, AsyncConnection | AsyncSession | dict)
    if not can_move or asyncio._get_running_loop() is None or stays_in_loop.get():
        return await steps()
    result: T = await _Call(tx).run(lambda: _complete(steps()))
    return result


async def run_sync(tx: Any, function: Callable[[Any], T]) -> T:
    """Call a function on this thread, with the synchronous form of a transaction."""
    if not isinstance(tx, AsyncConnection | AsyncSession):
        return function(tx)
    if not is_off_loop():
        return await tx.run_sync(function)
    return function(tx.sync_connection if isinstance(tx, AsyncConnection) else tx.sync_session)


async def in_loop(awaitable: Awaitable[T]) -> T:
    """Await something in the event loop, also from a coroutine that `off_loop` runs."""
    return await_only(awaitable) if is_off_loop() else await awaitable


def is_off_loop() -> bool:
    """Return whether the caller runs inside `off_loop`, on its thread."""
    return isinstance(getcurrent(), _Greenlet)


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
        self._psycopg = _psycopg_connection(tx)
        self._in_psycopg = Lock()

    # --- in the event loop -------------------------------------------------------------------

    async def run(self, function: Callable[[], object]) -> Any:
        start_on_thread(self._drive, function).add_done_callback(self._post)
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
        while self._in_psycopg.locked():  # libpq allows one thread at a time
            await asyncio.sleep(_POLL_S)
        if self._psycopg is not None:  # a running statement ignores that its socket is closed
            with suppress(Exception):
                await self._psycopg.cancel_safe(timeout=_CANCEL_S)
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
                if inspect.iscoroutine(request) and not request.cr_suspended:
                    request.close()  # it may never have started
                request = child.throw(e)
            else:
                request = child.switch(result)
        return request

    def _resolve(self, request: Any) -> object:
        if self._is_psycopg_statement(request):
            return self._run_on_socket(request)
        self._require_wanted()
        self._post(request)
        result, error = self._replies.get()
        if error is not None:
            raise error
        return result

    def _is_psycopg_statement(self, request: object) -> bool:
        """Recognize a method of a cursor of the transaction: psycopg's, or SQLAlchemy's adapter."""
        frame = getattr(request, "cr_frame", None)
        if self._psycopg is None or frame is None:
            return False
        cursor = frame.f_locals.get("self")
        cursor = getattr(cursor, "_cursor", cursor)
        return getattr(cursor, "_conn", None) is self._psycopg

    def _run_on_socket(self, request: Coroutine[Any, Any, object]) -> object:
        with self._in_psycopg:
            self._require_wanted()
            self._psycopg.wait = self._wait
            try:
                return _complete(request)
            finally:
                del self._psycopg.wait

    async def _wait(self, exchange: Any, *arguments: Any, **options: Any) -> object:
        from bridge.drivers.postgres import wait_blocking  # noqa: PLC0415 - an extra

        return wait_blocking(self._psycopg, exchange, self._require_wanted, *arguments, **options)

    def _require_wanted(self) -> None:
        if self._is_abandoned:
            raise AbandonedError

    def _post(self, request: Awaitable[object] | Future[object]) -> None:
        with suppress(RuntimeError):  # an abandoned thread may outlive the loop
            self._loop.call_soon_threadsafe(self._requests.put_nowait, request)


def _psycopg_connection(tx: Any) -> Any:
    """Return the driver's connection of a transaction, if that is psycopg."""
    if not isinstance(tx, AsyncConnection) or tx.dialect.driver != "psycopg":
        return None
    connection: Any = tx.sync_connection
    if connection.closed or connection.invalidated:
        return None
    return connection.connection.driver_connection


async def _outcome(awaitable: Awaitable[object]) -> tuple[object, BaseException | None]:
    """Return a result or an error. Only the cancellation of this task is raised."""
    try:
        return await awaitable, None
    except (GeneratorExit, KeyboardInterrupt):
        raise
    except BaseException as e:
        task = asyncio.current_task()
        if isinstance(e, asyncio.CancelledError) and task is not None and task.cancelling():
            raise
        return None, e


def _complete(steps: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends."""
    with closing(steps):
        try:
            steps.send(None)
        except StopIteration as end:
            result: T = end.value
            return result
    raise RuntimeError("a handler's call was suspended outside the event loop")
