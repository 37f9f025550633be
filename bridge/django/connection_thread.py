"""A connection of Django's, on the thread that owns it."""

import asyncio
import os
import socket
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from contextvars import copy_context
from functools import partial
from queue import SimpleQueue
from threading import Thread
from typing import Any, Final

from django.db import Error, connections

from bridge.django.unpooled import unpooled_connections, use_connections
from bridge.retry import attempts

__all__ = ["ConnectionThread"]

type _Outcome = Future[tuple[Any, BaseException | None]]

_CANCEL_S: Final = 5.0
_INTERRUPT_PAUSE_S: Final = 0.05

UNWIND_S = 1.0
"""How long an interrupted function may take to return."""


class ConnectionThread:
    """Runs functions one after the other. Django finds a connection by the calling thread.

    Attributes:
        wrapper: Django's connection, once it is open. It does not autocommit.
        driver: the driver's connection inside it.
        is_abandoned: the transaction will never commit, and no further function runs.
    """

    def __init__(self, alias: str) -> None:
        self.wrapper: Any = None
        self.driver: Any = None
        self.is_abandoned = False
        self._alias = alias
        self._calls: SimpleQueue[tuple[Callable[[], object], _Outcome] | None] = SimpleQueue()
        self._thread = Thread(target=self._serve, name="bridge-django", daemon=True)
        self._thread.start()

    async def open(self) -> None:
        """Connect with Django's settings, beside its pool. Raises the driver's error."""
        try:
            await self.run(self._connect)
        except BaseException as e:
            self._calls.put(None)
            if isinstance(e, Error) and e.__cause__ is not None:
                raise e.__cause__ from None
            raise

    async def run[T](self, function: Callable[..., T], *arguments: object) -> T:
        """Return a function's result. If this is cancelled, the connection is abandoned."""
        if self.is_abandoned:
            raise ValueError("the connection is closed")
        outcome: _Outcome = Future()
        outcome.set_running_or_notify_cancel()
        self._calls.put((partial(copy_context().run, function, *arguments), outcome))
        try:
            result: tuple[T, BaseException | None] = await asyncio.wrap_future(outcome)
        except asyncio.CancelledError:
            self._abandon()
            raise
        if result[1] is not None:
            raise result[1]
        return result[0]

    async def close(self) -> None:
        """Close the connection and end the thread. It does not wait for an abandoned function."""
        try:
            if not self.is_abandoned:
                await self.run(self._disconnect)
        finally:
            self.is_abandoned = True
            self._calls.put(None)

    @property
    def is_open(self) -> bool:
        """Whether Django still has the connection that was opened."""
        return self.driver is not None and self.wrapper.connection is self.driver

    def _serve(self) -> None:
        for call, outcome in iter(self._calls.get, None):
            try:
                outcome.set_result((call(), None))
            except BaseException as e:  # noqa: BLE001 - the caller gets it
                outcome.set_result((None, e))
        self._disconnect()

    def _connect(self) -> None:
        use_connections(unpooled_connections())
        self.wrapper = connections[self._alias]
        self.wrapper.set_autocommit(False)
        self.driver = self.wrapper.connection

    def _disconnect(self) -> None:
        # Django would keep SQLite in memory open.
        if self.is_open:
            with suppress(self.wrapper.Database.Error):
                self.driver.close()
        for wrapper in connections.all(initialized_only=True):
            with suppress(Error):
                wrapper.close()

    def _abandon(self) -> None:
        """End the transaction from outside, because the thread may hang while it holds locks."""
        self.is_abandoned = True
        if not self.is_open:
            return
        driver, steps = self.driver, ExitStack()  # the last step runs first
        if self.wrapper.vendor == "sqlite":
            self._calls.put(None)
            steps.callback(self._end_sqlite_transaction)
        else:
            with suppress(Exception):  # it is broken already
                source = getattr(driver, "_sock", driver)  # PyMySQL has no `fileno`
                channel = steps.enter_context(socket.socket(fileno=os.dup(source.fileno())))
                steps.callback(channel.shutdown, socket.SHUT_RDWR)
            if self.wrapper.vendor == "postgresql":  # a running statement ignores the socket
                steps.callback(driver.cancel_safe, timeout=_CANCEL_S)
        Thread(target=_try, args=[steps.close], name="bridge-django-abort", daemon=True).start()

    def _end_sqlite_transaction(self) -> None:
        """Interrupt the statement, so that the thread ends and closes its connection.

        Roll back from here only if the thread hangs outside SQLite. Beside a statement, that can
        freeze the process: the rollback holds SQLite's mutex while the authorizer waits for the
        GIL, and the statement holds the GIL while it waits for that mutex.
        """
        for _ in attempts(UNWIND_S, _INTERRUPT_PAUSE_S):
            if not self._thread.is_alive():
                return
            self.driver.interrupt()  # has no effect on a statement that is about to begin
        self.driver.rollback()


def _try(function: Callable[[], object]) -> None:
    with suppress(Exception):  # the server's idle time-out is the fallback
        function()
