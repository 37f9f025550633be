"""The pace of a projection: its adaptive batch size, and the retries of a failing event."""

from dataclasses import dataclass

from bridge.core.model.backoff import Backoff

__all__ = ["BatchSizer", "RetryPolicy"]

TARGET_S = 0.5
"""A slower batch shrinks the following ones. A rebalance waits for the batch in flight, and the
batch's work is lost if that takes too long.
"""

_HELD_BATCHES = 100
"""After `BatchSizer.hold`, so that few batches are repeated for being too large."""

_WAVES = 4
"""A batch ends with its slowest call, and an entity's events run one after the other."""


class BatchSizer:
    """Starts small and doubles while batches are fast.

    Args:
        concurrency: how many events are applied at once. A batch has enough to keep them busy.
    """

    def __init__(self, max_events: int, concurrency: int = 1) -> None:
        self._max_events = max_events
        self._min_events = min(max_events, 1 if concurrency == 1 else concurrency * _WAVES)
        self.events = self._min_events
        self._held = 0

    def hold(self) -> None:
        """Keep the size from growing for a while."""
        self._held = _HELD_BATCHES

    def took(self, events: int, seconds: float) -> None:
        """Adjust the size after a batch of `events` that took `seconds`."""
        if seconds > TARGET_S:
            self.events = max(self._min_events, min(self.events, int(events * TARGET_S / seconds)))
        elif self._held:
            self._held -= 1
        elif events >= self.events:
            self.events = min(self._max_events, self.events * 2)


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
