"""Retries of a failing event before a projection stops."""

from dataclasses import dataclass

from bridge.core.model.backoff import Backoff

__all__ = ["RetryPolicy"]


@dataclass(slots=True)
class RetryPolicy:
    """Counts consecutive failures at one offset. A failure at another offset resets the count.

    Attributes:
        limit: the most attempts for one event.
        pause: the backoff between attempts.
    """

    limit: int
    pause: Backoff
    _location: tuple[str, int, int] | None = None
    _failures: int = 0

    def failed(self, topic: str, partition: int, offset: int) -> float | None:
        """Count a failure and return the pause in ms; None when the limit is reached."""
        location = (topic, partition, offset)
        self._failures = self._failures + 1 if location == self._location else 1
        self._location = location
        return None if self._failures >= self.limit else self.pause.delay_ms(self._failures)
