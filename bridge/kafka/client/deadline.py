"""Time limits for waits on Kafka, which a request to stop the process shortens."""

import time

__all__ = ["STOP_GRACE_S", "Deadline", "restore_waits", "shorten_waits"]

STOP_GRACE_S = 5.0
"""How long a wait may still last after SIGTERM: a healthy broker commits well within it."""

_MAX_EXCUSED_S = 300.0
"""A broker throttles for ever the fetch of a batch that is larger than its whole quota window."""

_stop_requests_s: list[float] = []


def shorten_waits() -> None:
    """Limit every wait of this process, running or future, to `STOP_GRACE_S`; signal-safe."""
    _stop_requests_s.append(time.monotonic())


def restore_waits() -> None:
    """Undo `shorten_waits`, for a process that outlives the command it has stopped."""
    _stop_requests_s.clear()


class Deadline:
    """A time limit that starts now.

    Attributes:
        excused_until_s: the time before this monotonic time does not count against the limit.
    """

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self.excused_until_s = 0.0
        self._began_s = time.monotonic()

    def restart(self) -> None:
        """Start again, after progress."""
        self._began_s = time.monotonic()

    @property
    def elapsed_s(self) -> float:
        """Time since the start."""
        return time.monotonic() - self._began_s

    @property
    def expired(self) -> bool:
        """Whether the limit, or the grace period after a stop request, has passed."""
        now_s = time.monotonic()
        stopped = (now_s - max(at, self._began_s) >= STOP_GRACE_S for at in _stop_requests_s[:1])
        excused_s = min(max(0.0, self.excused_until_s - self._began_s), _MAX_EXCUSED_S)
        return now_s - self._began_s >= self._limit_s + excused_s or any(stopped)
