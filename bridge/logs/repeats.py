"""Saying the same thing once in a while, however often it happens."""

import time
from collections.abc import Callable, Hashable

__all__ = ["LogRateLimiter"]


class LogRateLimiter:
    """Remembers what was said.

    Args:
        quiet_s: the same is not said again for so long.
        clock_s: monotonic time in s.
    """

    def __init__(self, quiet_s: float, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._quiet_s = quiet_s
        self._clock_s = clock_s
        self._until_s: dict[Hashable, float] = {}

    def due(self, what: Hashable) -> bool:
        """Whether to say it now; the answer yes counts as saying it."""
        now_s = self._clock_s()
        self._until_s = {key: until for key, until in self._until_s.items() if until > now_s}
        if what in self._until_s:
            return False
        self._until_s[what] = now_s + self._quiet_s
        return True
