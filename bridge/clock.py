"""The wall clock. `core` never reads it: there, time is an argument."""

import time

__all__ = ["wall_clock_ms"]


def wall_clock_ms() -> int:
    """Return the current time in ms since 1970-01-01 UTC."""
    return time.time_ns() // 1_000_000
