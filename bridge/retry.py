"""The loop for all code that polls or retries with pauses."""

import time
from collections.abc import Callable, Iterator
from itertools import count
from typing import Protocol

__all__ = ["attempts"]


class TimeLimit(Protocol):
    """A time limit that other events, such as a stop request, can shorten."""

    @property
    def expired(self) -> bool: ...


def attempts(limit: float | TimeLimit, pause_s: float | Callable[[int], float]) -> Iterator[int]:
    """Yield the attempt numbers 1, 2, ..., sleeping between them, until the limit has passed.

    The first attempt is immediate and always made. The caller leaves the loop on success, so code
    after the loop (or in its ``else``) handles the time-out.

    Args:
        limit: seconds from the first attempt (``math.inf``: no limit), or a `TimeLimit`.
        pause_s: seconds between two attempts, or a function of the failed attempt's number.
    """
    started = time.monotonic()
    for number in count(1):
        yield number
        if time.monotonic() - started >= limit if isinstance(limit, int | float) else limit.expired:
            return
        time.sleep(pause_s(number) if callable(pause_s) else pause_s)
