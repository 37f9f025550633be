"""Measures lateness: the time from an event's timestamp until a scan first sees it."""

from collections.abc import Iterable
from itertools import islice

from bridge.core.watermark.requests import IndexKey

__all__ = ["FirstSeenTimes"]

_MAX_KEPT = 100_000
"""At this many unpublished events the older half is forgotten."""


class FirstSeenTimes:
    """Keeps each sample until its event is published. A sample is an upper bound: the event
    appeared at some time since the previous scan.
    """

    def __init__(self) -> None:
        self._since_ms: int | None = None
        self._lateness_ms: dict[tuple[str, int], int] = {}

    @property
    def watching(self) -> bool:
        """Whether `note` records anything."""
        return self._since_ms is not None

    def watch(self, store_ms: int) -> None:
        """Start measuring once the relay has caught up; older events only reflect its downtime."""
        if self._since_ms is None:
            self._since_ms = store_ms

    def note(self, keys: Iterable[IndexKey], store_ms: int, most_ms: int | None = None) -> None:
        """Record that these unpublished events are visible at `store_ms`.

        Args:
            most_ms: an upper limit for their lateness.
        """
        if self._since_ms is None:
            return
        known = self._lateness_ms
        for time_ms, pid, number in keys:
            if time_ms >= self._since_ms:
                age_ms = store_ms - time_ms
                known.setdefault((pid, number), age_ms if most_ms is None else min(age_ms, most_ms))
        if len(known) > _MAX_KEPT:
            self._lateness_ms = dict(islice(known.items(), len(known) // 2, None))

    def pop(self, persistence_id: str, number: int) -> int | None:
        """Remove and return an event's lateness in ms; None if it was not measured."""
        return self._lateness_ms.pop((persistence_id, number), None)
