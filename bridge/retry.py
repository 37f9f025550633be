"""The loop for all code that polls or retries with pauses."""

from collections.abc import Iterator
from typing import Protocol

from tenacity import Retrying, retry_always, stop_after_delay, wait_fixed
from tenacity.wait import wait_base

__all__ = ["attempts"]


class TimeLimit(Protocol):
    """A time limit that other events, such as a stop request, can shorten."""

    @property
    def expired(self) -> bool: ...


def attempts(limit: float | TimeLimit, pause: float | wait_base) -> Iterator[int]:
    """Yield the attempt numbers 1, 2, ..., sleeping between them, until the limit has passed.

    The first attempt is immediate and always made. The caller leaves the loop on success, so code
    after the loop (or in its ``else``) handles the time-out.

    The caller's errors do not pass through tenacity, which would keep them in a reference cycle,
    and with them a Kafka client and its threads.

    Args:
        limit: seconds from the first attempt (``math.inf``: no limit), or a `TimeLimit`.
        pause: seconds between two attempts, or one of tenacity's waits.
    """
    for attempt in Retrying(
        stop=stop_after_delay(limit) if isinstance(limit, int | float) else lambda _: limit.expired,
        wait=pause if isinstance(pause, wait_base) else wait_fixed(pause),
        retry=retry_always,
        retry_error_callback=lambda _: None,
    ):
        yield attempt.retry_state.attempt_number
        attempt.retry_state.set_result(None)
