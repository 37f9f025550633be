"""Logs, at a limited rate, that a broker quota throttles the relay."""

from typing import Any

import structlog

from bridge.logs.repeats import LogRateLimiter

__all__ = ["ThrottleLogger"]

_log = structlog.get_logger("bridge.kafka")

_QUIET_S = 30.0
"""A throttled client gets an event with every response."""


class ThrottleLogger:
    """A client's ``throttle_cb``."""

    def __init__(self) -> None:
        self._log_limiter = LogRateLimiter(_QUIET_S)

    def __call__(self, event: Any) -> None:
        """Handle a librdkafka ``ThrottleEvent``."""
        if event.throttle_time > 0 and self._log_limiter.due(event.broker_name):
            _log.warning(
                "throttled",
                broker=event.broker_name,
                throttle_s=round(event.throttle_time, 3),
                hint="a quota of the brokers slows this client down; raise it (kafka-configs.sh "
                "--entity-type clients or users) or expect that the relay falls behind",
            )
