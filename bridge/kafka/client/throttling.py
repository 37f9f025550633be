"""Tracks the pauses that brokers impose on a client that exceeds a quota."""

import math
import time
from typing import Any

from bridge.logs import get_logger
from bridge.logs.rate_limit import LogRateLimiter

__all__ = ["Throttling"]

_log = get_logger("bridge.kafka")

_QUIET_S = 30.0
"""A throttled client gets an event with every response."""


class Throttling:
    """Notes each pause, and logs them at a limited rate; also a ``throttle_cb``.

    Args:
        above_s: only a longer pause moves `until_s`.

    Attributes:
        until_s: the monotonic time at which the last pause ends.
    """

    def __init__(self, above_s: float = 0.0) -> None:
        self._above_s = above_s
        self._log_limiter = LogRateLimiter(_QUIET_S)
        self.until_s = -math.inf

    def __call__(self, event: Any) -> None:
        """Handle a librdkafka ``ThrottleEvent``."""
        self.note(event.broker_name, event.throttle_time)

    def note(self, broker: str, throttle_s: float) -> None:
        """Handle a response's throttle time."""
        if throttle_s > self._above_s:
            self.until_s = max(self.until_s, time.monotonic() + throttle_s)
        if throttle_s > 0 and self._log_limiter.due(broker):
            _log.info(
                "throttled",
                broker=broker,
                throttle_s=round(throttle_s, 3),
                hint="a quota of the brokers slows this client down; raise it (kafka-configs.sh "
                "--entity-type clients or users) or expect that the relay falls behind",
            )
