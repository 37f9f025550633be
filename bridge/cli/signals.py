"""Handlers for SIGTERM and SIGINT."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from bridge.kafka.client.deadline import shorten_waits

__all__ = ["DeferredInterrupt", "StopRequest", "cancelled_by_sigterm"]


class StopRequest:
    """Remembers a stop signal, which may arrive before there is anything to stop.

    Attributes:
        received: a signal has arrived.
    """

    def __init__(self) -> None:
        self.received = False
        self._callback: Callable[[], None] | None = None

    def listen(self) -> None:
        """Install the signal handlers. Call it before any slow work."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self)

    def __call__(self, _signal: int, _frame: FrameType | None) -> None:
        self.received = True
        shorten_waits()
        if self._callback is not None:
            self._callback()

    def on_stop(self, callback: Callable[[], None]) -> None:
        """Call `callback` when a signal arrives, or now if one already has."""
        self._callback = callback
        if self.received:
            callback()


class DeferredInterrupt:
    """Defers SIGTERM and SIGINT until the caller calls `check`.

    Raised in the signal handler, KeyboardInterrupt could occur anywhere: between starting a thread
    and registering its cleanup, or in a finalizer, which swallows it. A second signal does raise at
    once.
    """

    def __init__(self) -> None:
        self._received = False
        request = StopRequest()
        request.on_stop(self._note)
        request.listen()

    def check(self) -> None:
        """Raise KeyboardInterrupt if a signal has arrived."""
        if self._received:
            raise KeyboardInterrupt

    def _note(self) -> None:
        self.check()
        self._received = True


@contextmanager
def cancelled_by_sigterm() -> Iterator[None]:
    """Let SIGTERM cancel the current task, and take effect once the block has cleaned up."""
    import asyncio  # noqa: PLC0415 - most commands do without it

    task, received = asyncio.current_task(), False
    if task is None or threading.current_thread() is not threading.main_thread():
        yield
        return

    def cancel() -> None:
        nonlocal received
        received = True
        task.cancel()

    loop, before = task.get_loop(), signal.getsignal(signal.SIGTERM)
    loop.add_signal_handler(signal.SIGTERM, cancel)
    try:
        yield
    finally:
        loop.remove_signal_handler(signal.SIGTERM)
        signal.signal(signal.SIGTERM, before)
        if received:
            signal.raise_signal(signal.SIGTERM)
