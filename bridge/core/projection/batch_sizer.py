"""Adaptive batch size for projections."""

__all__ = ["BatchSizer"]

TARGET_S = 0.5
"""A slower batch shrinks the following ones. A rebalance waits for the batch in flight, and the
batch's work is lost if that takes too long.
"""


class BatchSizer:
    """Starts at one event and doubles while batches are fast."""

    def __init__(self, max_events: int) -> None:
        self._max_events = max_events
        self.events = 1

    def took(self, events: int, seconds: float) -> None:
        """Adjust the size after a batch of `events` that took `seconds`."""
        if seconds > TARGET_S:
            self.events = max(1, min(self.events, int(events * TARGET_S / seconds)))
        elif events >= self.events:
            self.events = min(self._max_events, self.events * 2)
