"""When events were first seen, kept until they are published: the samples of their lateness."""

from collections.abc import Iterable
from itertools import islice

from bridge.core.watermark.requests import IndexKey

__all__ = ["FirstSeenTimes"]

_MAX_KEPT = 100_000
"""Events remembered; beyond it the older half is forgotten."""


class FirstSeenTimes:
    """Each sample is an upper bound: the event has appeared since the look before."""

    def __init__(self) -> None:
        self._since_ms: int | None = None
        self._lateness_ms: dict[tuple[str, int], int] = {}

    def watch(self, store_ms: int) -> None:
        """The relay has caught up. The age of earlier events says only how long it was away."""
        if self._since_ms is None:
            self._since_ms = store_ms

    def note(self, keys: Iterable[IndexKey], store_ms: int, most_ms: int | None = None) -> None:
        """Events that are not published can be seen at this time of the store's clock.

        Args:
            most_ms: they count as no later than this.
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
        """The lateness in ms of an event that is published now; None if it was not measured."""
        return self._lateness_ms.pop((persistence_id, number), None)
