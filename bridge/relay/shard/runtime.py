"""The relay's clocks, sleeps, queues and threads, behind a port that the simulation replaces."""

import queue
import threading
import time
from collections.abc import Callable
from typing import Any, Protocol

from bridge.clock import wall_clock_ms

__all__ = ["Inbox", "Runtime", "Task", "ThreadRuntime"]


class Inbox[T](Protocol):
    """A FIFO queue with any number of producers and one consumer."""

    def put(self, item: T, /) -> None:
        """Add an item without blocking; safe in a signal handler."""

    def get(self, wait_ms: float, /) -> T | None:
        """Return the next item; None if none arrives within `wait_ms`."""


class Task(Protocol):
    """A running thread."""

    def join(self, wait_ms: float) -> bool:
        """Wait up to `wait_ms`, and return whether the task has ended."""


class Runtime(Protocol):
    """The port to time and concurrency."""

    def clock_ms(self) -> float:
        """Return the monotonic time in ms."""

    def wall_ms(self) -> int:
        """Return the Unix time in ms."""

    def pause(self, ms: float) -> None:
        """Sleep for `ms`."""

    def inbox(self) -> Inbox[Any]:
        """Create an inbox."""

    def spawn(self, name: str, run: Callable[[], None]) -> Task:
        """Start a task that does not prevent the process from exiting."""


class ThreadRuntime:
    """The real clock, and threads."""

    def clock_ms(self) -> float:
        return time.monotonic() * 1000

    def wall_ms(self) -> int:
        return wall_clock_ms()

    def pause(self, ms: float) -> None:
        time.sleep(ms / 1000)

    def inbox(self) -> Inbox[Any]:
        return _QueueInbox()

    def spawn(self, name: str, run: Callable[[], None]) -> Task:
        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return _ThreadTask(thread)


class _QueueInbox:
    def __init__(self) -> None:
        # SimpleQueue is reentrant: a signal handler may call `put` during a `get`.
        self._items: queue.SimpleQueue[Any] = queue.SimpleQueue()

    def put(self, item: Any) -> None:
        self._items.put(item)

    def get(self, wait_ms: float) -> Any:
        try:
            if wait_ms <= 0:
                return self._items.get_nowait()
            return self._items.get(timeout=wait_ms / 1000)
        except queue.Empty:
            return None


class _ThreadTask:
    def __init__(self, thread: threading.Thread) -> None:
        self._thread = thread

    def join(self, wait_ms: float) -> bool:
        self._thread.join(wait_ms / 1000)
        return not self._thread.is_alive()
