"""How long a lock on somebody else's table is tried for, and the pauses between the tries."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

__all__ = ["LockRetry", "random_pause"]

_MIN_PAUSE_S = 0.05
_MAX_PAUSE_S = 0.5


def random_pause(sleep: Callable[[float], None], random: Random) -> Callable[[], None]:
    """A pause between two tries, long enough for writers to get through: 50 to 500 ms."""
    return lambda: sleep(random.uniform(_MIN_PAUSE_S, _MAX_PAUSE_S))


@dataclass(frozen=True)
class LockRetry:
    """How long to try.

    Attributes:
        pause: waits a random short time between two tries.
        limit_s: seconds after which the tries end.
        clock: monotonic seconds.
    """

    pause: Callable[[], None]
    limit_s: float
    clock: Callable[[], float] = field(default=time.monotonic)
