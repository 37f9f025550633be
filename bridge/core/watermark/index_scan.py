"""Looks at a store's index by time: up to the watermark, back from there, and beyond it."""

from collections import defaultdict
from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import NO_CUTOFF
from bridge.core.watermark.requests import IndexKey, IndexRead, ReadIndex, StoreRequest
from bridge.core.watermark.scan import DutyCycle, Scan, ScanResult, ScanTime, WatermarkSettings
from bridge.core.watermark.unpublished import unpublished_among

__all__ = ["IndexScan", "index_key"]

_PREVIEWS = 10
"""Looks beyond the watermark within one delay, at most: the resolution of the measured lateness."""

_PREVIEW_SHARE = 0.1
"""Of the time; they publish nothing."""


def index_key(position: WatermarkPosition) -> IndexKey | None:
    """The last place of the index that was looked at."""
    if position.after is None:
        return None
    time_ms, persistence_id, number = position.after
    return int(time_ms), str(persistence_id), int(number)


class IndexScan:
    """Those of one shard.

    Attributes:
        current: the index was looked through up to the watermark, once at least.
    """

    def __init__(self, settings: WatermarkSettings, taker: EventCollector) -> None:
        self._settings = settings
        self._taker = taker
        self.current = False
        self._back: IndexKey | None = None
        self._look_at_ms = self._back_at_ms = float("-inf")
        self._previews = DutyCycle(_PREVIEW_SHARE)

    def ahead(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """Behind what was looked at, and up to the watermark."""
        if moment.now_ms < self._look_at_ms:
            return ScanResult(position)
        until_ms, after = moment.store_ms - self._settings.delay_ms, index_key(position)
        found = ScanResult(position)
        if after is None or after[0] <= until_ms:
            index: IndexRead = yield ReadIndex(after, until_ms, self._taker.limits.max_rows)
            found = yield from self._look_up(index.keys, FoundBy.INDEX, position, moment)
            if not found.busy:
                behind = replace(position, after=index.end or (until_ms + 1, "", 0))
                found = ScanResult(behind, found.taken, busy=index.end is not None)
        if not found.busy:
            self.current = True
            self._taker.sightings.watch(moment.store_ms)
            self._look_at_ms = moment.now_ms + self._settings.index_period_ms
        return found

    def back(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """Its last part again, for what has appeared there since."""
        after = index_key(position)
        if after is None or not self.current:
            return ScanResult(position)
        if self._back is None:
            if moment.now_ms < self._back_at_ms:
                return ScanResult(position)
            self._back = (after[0] - self._settings.backtrack_window_ms, "", 0)
        index: IndexRead = yield ReadIndex(self._back, after[0] - 1, self._taker.limits.max_rows)
        found = yield from self._look_up(index.keys, FoundBy.BACKTRACKING, position, moment)
        if found.busy:
            return found
        self._back = index.end
        self._back_at_ms = moment.now_ms + self._settings.backtrack_period_ms
        return replace(found, busy=index.end is not None)

    def preview(self, moment: ScanTime) -> Generator[StoreRequest, Any, None]:
        """Beyond the watermark, only to measure how much sooner than the delay events are there."""
        delay_ms = self._settings.delay_ms
        period_ms = max(self._settings.index_period_ms, delay_ms / _PREVIEWS)
        if not self.current or delay_ms <= 2 * period_ms or self._previews.rests(moment):
            return
        watermark = (moment.store_ms - delay_ms, "", 0)
        index: IndexRead = yield ReadIndex(watermark, moment.store_ms, self._taker.limits.max_rows)
        owned = [key for key in index.keys if self._taker.owns(key[1])]
        read_ms = yield from self._previews.rest(moment, period_ms)
        self._taker.sightings.note(owned, moment.store_ms_at(read_ms), delay_ms)

    def _look_up(
        self, keys: Sequence[IndexKey], by: FoundBy, position: WatermarkPosition, moment: ScanTime
    ) -> Scan:
        owned = [key for key in keys if self._taker.owns(key[1])]
        heads = yield from self._taker.ahead.heads(dict.fromkeys(key[1] for key in owned))
        new = [key for key in owned if not heads[key[1]].took(key[2])]
        in_time_ms = self._settings.delay_ms if by is FoundBy.INDEX else None
        self._taker.sightings.note(new, moment.store_ms, in_time_ms)
        numbers: dict[str, list[int]] = defaultdict(list)
        for _, pid, number in new:
            numbers[pid].append(number)
        ranges = [
            one for pid in numbers for one in unpublished_among(pid, heads[pid], numbers[pid])
        ]
        moment = replace(moment, ripeness=NO_CUTOFF)  # by the index's times, whatever their own
        taken, left = yield from self._taker.take(ranges, heads, by, moment)
        return ScanResult(position, taken, busy=bool(left))
