"""The retry policy for taking a lock on the application's table."""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from random import Random

__all__ = ["LockRetry", "random_pause"]

_MIN_PAUSE_S = 0.05
_MAX_PAUSE_S = 0.5


def random_pause(sleep: Callable[[float], None], random: Random) -> Callable[[], None]:
    """Return a function that sleeps 50 to 500 ms, long enough for blocked writers to proceed."""
    return lambda: sleep(random.uniform(_MIN_PAUSE_S, _MAX_PAUSE_S))


@dataclass(frozen=True)
class LockRetry:
    """How long to retry a lock.

    Attributes:
        pause: sleeps between two attempts.
        limit_s: seconds after which no further attempt is made.
        clock: monotonic seconds.
    """

    pause: Callable[[], None] = field(default_factory=lambda: random_pause(time.sleep, Random()))
    limit_s: float = 60.0
    clock: Callable[[], float] = field(default=time.monotonic)

    def attempts(self) -> Iterator[None]:
        """Yield for each attempt, pausing in between, until the limit has passed."""
        deadline = self.clock() + self.limit_s
        yield
        while self.clock() < deadline:
            self.pause()
            yield
