"""The retry policy for taking a lock on the application's table."""

from collections.abc import Iterator
from dataclasses import dataclass

from tenacity.wait import wait_base, wait_random

from bridge.retry import attempts

__all__ = ["LockRetry"]

_PAUSE = wait_random(0.05, 0.5)
"""Seconds; long enough for blocked writers to proceed."""


@dataclass(frozen=True)
class LockRetry:
    """How long to retry a lock.

    Attributes:
        limit_s: seconds after which no further attempt is made.
        pause: between two attempts.
    """

    limit_s: float = 60.0
    pause: wait_base = _PAUSE

    def attempts(self) -> Iterator[int]:
        """Yield for each attempt, pausing in between, until the limit has passed."""
        return attempts(self.limit_s, self.pause)
