"""Rate-limit log lines that would otherwise repeat at every poll."""

import math
import threading
import time
from collections.abc import Callable, Hashable

from cachetools import TTLCache

__all__ = ["LogRateLimiter"]


class LogRateLimiter:
    """Allows each key once per `quiet_s` seconds of the monotonic clock `clock_s`."""

    def __init__(self, quiet_s: float, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._logged = TTLCache[Hashable, None](math.inf, quiet_s, clock_s)
        self._lock = threading.Lock()

    def due(self, key: Hashable) -> bool:
        """Return whether to log now. True starts a quiet period for `key`."""
        with self._lock:
            if key in self._logged:
                return False
            self._logged[key] = None
            return True
