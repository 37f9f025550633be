"""Coroutines in a world: an event loop whose time and threads are those of the scheduler."""

import asyncio
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from tests.simulation.scheduler import Fiber, Process, ProcessGoneError, Scheduler

__all__ = ["SimLoop", "run_coroutine"]

_IDLE_MS = 60_000.0


class SimLoop(asyncio.BaseEventLoop):
    """The event loop of one fiber. Other fibers run only while it waits."""

    def __init__(self, scheduler: Scheduler, process: Process) -> None:
        super().__init__()
        self._scheduler = scheduler
        self._process = process
        self._waiting: Fiber | None = None
        self._selector = self
        # Tasks of a process that was killed are never finished.
        self.set_exception_handler(lambda *_: None)

    def time(self) -> float:
        return self._scheduler.now_ms / 1000

    def select(self, timeout_s: float | None) -> tuple[()]:
        """Act as a selector without file descriptors: wait, or be woken."""
        if timeout_s == 0:
            return ()
        # Both are the thread's, and other fibers of it may run loops as well.
        hooks = sys.get_asyncgen_hooks()
        asyncio._set_running_loop(None)
        self._waiting = self._scheduler.current
        try:
            self._scheduler.sleep(_IDLE_MS if timeout_s is None else timeout_s * 1000)
        finally:
            self._waiting = None
            asyncio._set_running_loop(self)
            sys.set_asyncgen_hooks(*hooks)
        return ()

    def run_in_executor(  # type: ignore[override]
        self,
        executor: None,  # noqa: ARG002 - every call has a fiber of its own
        func: Callable[..., Any],
        *args: Any,
    ) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = self.create_future()

        def run() -> None:
            try:
                result = func(*args)
            except Exception as e:  # noqa: BLE001 - raised where the future is awaited
                self._settle(future.set_exception, future, e)
            else:
                self._settle(future.set_result, future, result)

        self._scheduler.spawn(self._process, run)
        return future

    def end(self) -> None:
        """Close it. What a killed process leaves undone stays so: its links refuse every call."""
        for task in asyncio.all_tasks(self):
            with suppress(ProcessGoneError, RuntimeError):
                task.get_coro().close()
        self.close()

    def _settle(self, settle: Callable[[Any], None], future: Any, value: object) -> None:
        def unless_done() -> None:
            if not future.done():
                settle(value)

        if not self.is_closed():
            self.call_soon_threadsafe(unless_done)

    def _process_events(self, events: tuple[()]) -> None:
        """There are none."""

    def _write_to_self(self) -> None:
        if self._waiting is not None:
            self._scheduler.wake(self._waiting)


def run_coroutine(loop: SimLoop, main: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine like `asyncio.run`."""
    try:
        loop.run_until_complete(main)
    finally:
        loop.end()
