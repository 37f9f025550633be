"""Log the anomalies of a store without an order, so that no event is skipped silently."""

from collections.abc import Iterable

import structlog

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import Page

__all__ = ["Alarms"]

_PERIOD_MS = 10_000.0
"""Pause between two warnings of one kind; `bridge status` has the exact counts."""

_log = structlog.get_logger("bridge.journals.watermark")


class Alarms:
    """The log lines of one shard."""

    def __init__(self) -> None:
        self._quiet_until_ms: dict[str, float] = {}

    def attached(self, *, fed: bool) -> None:
        """Log the ordering that the server supports, which the configuration alone does not
        show.
        """
        _log.info("ordering_chosen", ordering="change_stream" if fed else "watermark")

    def page(self, before: WatermarkPosition, page: Page, now_ms: float, *, indexed: bool) -> None:
        """Log the anomalies of the page that was read after a position."""
        window, end = page.window, page.end
        if not isinstance(window, WatermarkPosition) or not isinstance(end, WatermarkPosition):
            raise TypeError(f"expected a watermark page, but it ends at {end}")
        if bool(before.feed) != bool(end.feed):
            _log.info("ordering_changed", ordering=end.ordering)
        for row, find in zip(page.rows, window.finds, strict=True):
            if find.given_up:
                first, last = row.sequence_nr - find.given_up, row.sequence_nr - 1
                _log.error("events_given_up", persistence_id=row[0], first=first, last=last)
            if find.ahead_ms:
                self._warn("clock_ahead", now_ms, persistence_id=row[0], ahead_ms=find.ahead_ms)
        usual = FoundBy.FEED if before.feed else FoundBy.INDEX if indexed else FoundBy.SWEEP
        if page.rows and window.finds[0].by is not usual:
            self._warn("events_found_late", now_ms, **end.tally.by_name)

    def feed_lost(self, why: str) -> None:
        """Log that the change feed cannot be resumed."""
        _log.error("change_stream_lost", why=why, goes_on="by the index and a sweep")

    def full(self, persistence_ids: Iterable[str]) -> None:
        """Log the entities that have reached the limit for holes."""
        for pid in sorted(persistence_ids):
            _log.error("entity_waits_for_good", persistence_id=pid, why="too many missing numbers")

    def _warn(self, event: str, now_ms: float, **facts: object) -> None:
        if now_ms >= self._quiet_until_ms.get(event, now_ms):
            self._quiet_until_ms[event] = now_ms + _PERIOD_MS
            _log.warning(event, **facts)
