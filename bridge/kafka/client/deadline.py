"""Time limits for waits on Kafka, which a request to stop the process shortens."""

import time

__all__ = ["STOP_GRACE_S", "Deadline", "restore_waits", "shorten_waits"]

STOP_GRACE_S = 5.0
"""How long a wait may still last after SIGTERM: a healthy broker commits well within it."""

_stop_requests_s: list[float] = []


def shorten_waits() -> None:
    """Limit every wait of this process, running or future, to `STOP_GRACE_S`; signal-safe."""
    _stop_requests_s.append(time.monotonic())


def restore_waits() -> None:
    """Undo `shorten_waits`, for a process that outlives the command it has stopped."""
    _stop_requests_s.clear()


class Deadline:
    """A time limit that starts now."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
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
        return now_s - self._began_s >= self._limit_s or any(stopped)
