"""Time, waiting and threads, as everything in the relay gets them: a simulation gives others."""

import queue
import threading
import time
from collections.abc import Callable
from typing import Any, Protocol, TypeVar

__all__ = ["Inbox", "Runtime", "Task", "ThreadRuntime"]

T = TypeVar("T")


class Inbox(Protocol[T]):
    """Items from any task to the one that takes them, in order."""

    def put(self, item: T, /) -> None:
        """Add an item; never waits, and may be called by a signal handler."""

    def get(self, wait_ms: float, /) -> T | None:
        """The next item; None when none came within `wait_ms`."""


class Task(Protocol):
    """Something that runs beside its maker."""

    def join(self, wait_ms: float) -> bool:
        """Wait for its end, not longer than this; True when it has ended."""


class Runtime(Protocol):
    """What the relay knows of time, and how it does two things at once."""

    def clock_ms(self) -> float:
        """Milliseconds of a clock that never goes back."""

    def wall_ms(self) -> int:
        """Milliseconds since 1970-01-01 UTC, as the machine's clock has them."""

    def pause(self, ms: float) -> None:
        """Do nothing for a while."""

    def inbox(self) -> Inbox[Any]:
        """A new inbox."""

    def spawn(self, name: str, run: Callable[[], None]) -> Task:
        """Run something beside the caller; it must not keep the process from ending."""


class ThreadRuntime:
    """The real clock, and threads."""

    def clock_ms(self) -> float:
        """See :class:`Runtime`."""
        return time.monotonic() * 1000

    def wall_ms(self) -> int:
        """See :class:`Runtime`."""
        return time.time_ns() // 1_000_000

    def pause(self, ms: float) -> None:
        """See :class:`Runtime`."""
        time.sleep(ms / 1000)

    def inbox(self) -> Inbox[Any]:
        """See :class:`Runtime`."""
        return _QueueInbox()

    def spawn(self, name: str, run: Callable[[], None]) -> Task:
        """See :class:`Runtime`."""
        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return _ThreadTask(thread)


class _QueueInbox:
    def __init__(self) -> None:
        # Its `put` may interrupt its `get` in the same thread: a signal handler puts.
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
