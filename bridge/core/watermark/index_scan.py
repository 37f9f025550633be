"""Scans of a store's time index: up to the watermark, backtracking, and previews beyond it."""

from collections import defaultdict
from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import NO_CUTOFF
from bridge.core.watermark.requests import (
    IndexKey,
    IndexRead,
    ReadIndex,
    StoreRequest,
    unpublished_among,
)
from bridge.core.watermark.scan import DutyCycle, Scan, ScanResult, ScanTime, WatermarkSettings

__all__ = ["IndexScan", "index_key"]

_PREVIEWS = 10
"""Most previews per watermark delay, which sets the resolution of the measured lateness."""

_PREVIEW_SHARE = 0.1
"""The share of time that previews may take; they publish nothing."""


def index_key(position: WatermarkPosition) -> IndexKey | None:
    """Return the last scanned key of the index."""
    if position.after is None:
        return None
    time_ms, persistence_id, number = position.after
    return int(time_ms), str(persistence_id), int(number)


class IndexScan:
    """One shard's scans of the time index.

    Attributes:
        current: the scan has reached the watermark at least once.
    """

    def __init__(self, settings: WatermarkSettings, collector: EventCollector) -> None:
        self._settings = settings
        self._collector = collector
        self.current = False
        self._back: IndexKey | None = None
        self._scan_at_ms = self._back_at_ms = float("-inf")
        self._previews = DutyCycle(_PREVIEW_SHARE)

    def ahead(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Scan from the position up to the watermark."""
        if scan_time.now_ms < self._scan_at_ms:
            return ScanResult(position)
        until_ms, after = scan_time.store_ms - self._settings.delay_ms, index_key(position)
        found = ScanResult(position)
        if after is None or after[0] <= until_ms:
            index: IndexRead = yield ReadIndex(after, until_ms, self._collector.limits.max_rows)
            found = yield from self._look_up(index.keys, FoundBy.INDEX, position, scan_time)
            if not found.busy:
                advanced = replace(position, after=index.end or (until_ms + 1, "", 0))
                found = ScanResult(advanced, found.taken, busy=index.end is not None)
        if not found.busy:
            self.current = True
            self._collector.first_seen.watch(scan_time.store_ms)
            self._scan_at_ms = scan_time.now_ms + self._settings.index_period_ms
        return found

    def back(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Rescan the backtracking window for events that appeared late."""
        after = index_key(position)
        if after is None or not self.current:
            return ScanResult(position)
        if self._back is None:
            if scan_time.now_ms < self._back_at_ms:
                return ScanResult(position)
            self._back = (after[0] - self._settings.backtrack_window_ms, "", 0)
        index: IndexRead = yield ReadIndex(
            self._back, after[0] - 1, self._collector.limits.max_rows
        )
        found = yield from self._look_up(index.keys, FoundBy.BACKTRACKING, position, scan_time)
        if found.busy:
            return found
        self._back = index.end
        self._back_at_ms = scan_time.now_ms + self._settings.backtrack_period_ms
        return replace(found, busy=index.end is not None)

    def preview(self, scan_time: ScanTime) -> Generator[StoreRequest, Any]:
        """Scan beyond the watermark, only to measure lateness below the delay."""
        delay_ms = self._settings.delay_ms
        period_ms = max(self._settings.index_period_ms, delay_ms / _PREVIEWS)
        if not self.current or delay_ms <= 2 * period_ms or self._previews.rests(scan_time):
            return
        watermark = (scan_time.store_ms - delay_ms, "", 0)
        index: IndexRead = yield ReadIndex(
            watermark, scan_time.store_ms, self._collector.limits.max_rows
        )
        owned = [key for key in index.keys if self._collector.owns(key[1])]
        read_ms = yield from self._previews.rest(scan_time, period_ms)
        self._collector.first_seen.note(owned, scan_time.store_ms_at(read_ms), delay_ms)

    def _look_up(
        self,
        keys: Sequence[IndexKey],
        by: FoundBy,
        position: WatermarkPosition,
        scan_time: ScanTime,
    ) -> Scan:
        owned = [key for key in keys if self._collector.owns(key[1])]
        heads = yield from self._collector.ahead.heads({key[1]: None for key in owned})
        new = [key for key in owned if not heads[key[1]].took(key[2])]
        in_time_ms = self._settings.delay_ms if by is FoundBy.INDEX else None
        self._collector.first_seen.note(new, scan_time.store_ms, in_time_ms)
        numbers: dict[str, list[int]] = defaultdict(list)
        for _, pid, number in new:
            numbers[pid].append(number)
        ranges = [
            wanted for pid in numbers for wanted in unpublished_among(pid, heads[pid], numbers[pid])
        ]
        after_a_gap = [pid for pid in numbers if min(numbers[pid]) > heads[pid].last + 1]
        deletions = yield from self._collector.deletions(after_a_gap, scan_time)
        # the index's times decide, not the events' own
        scan_time = replace(scan_time, cutoff=NO_CUTOFF)
        taken, left = yield from self._collector.take(ranges, heads, by, scan_time, deletions)
        return ScanResult(position, taken, busy=bool(left))
