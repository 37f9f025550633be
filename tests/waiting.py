"""Waiting for a condition with a limit: the only way a test may wait."""

import time
from collections.abc import Callable

__all__ = ["wait_until"]

_PAUSE_S = 0.01
_LONGEST_PAUSE_S = 0.2


def wait_until[T](
    predicate: Callable[[], T | None], timeout_s: float = 10.0, what: str = "condition"
) -> T:
    """Call `predicate` until it returns something true; that value is the result.

    Raises:
        AssertionError: the condition did not become true in `timeout_s` seconds.
    """
    began_s = time.monotonic()
    while True:
        asked_s = time.monotonic()
        value = predicate()
        if value:
            return value
        if (now_s := time.monotonic()) > began_s + timeout_s:
            raise AssertionError(f"not within {timeout_s} s: {what}")
        # Back off for an expensive predicate or a long wait, to leave CPU for the awaited work.
        pause_s = max(_PAUSE_S, 2 * (now_s - asked_s), (now_s - began_s) / 50)
        time.sleep(min(pause_s, _LONGEST_PAUSE_S))
