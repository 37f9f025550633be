"""The sweep: compares every entity's last sequence number in the store with its published head."""

from collections.abc import Generator
from dataclasses import dataclass, replace
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.deletions import KnownDeletions
from bridge.core.watermark.feed_scan import FeedScan
from bridge.core.watermark.requests import (
    EntitiesListed,
    ListEntities,
    StoreRequest,
    unpublished_up_to,
)
from bridge.core.watermark.scan import DutyCycle, Scan, ScanResult, ScanTime, WatermarkSettings

__all__ = ["Sweep"]


@dataclass(slots=True)
class _Listing:
    """A page of entities that are being compared.

    It is not listed again until it is done. Busy entities would have new events each time, and the
    sweep would never reach the following ones.

    Attributes:
        last: the highest sequence number of each unfinished entity.
        next: the paging token for the following entities.
        feed_reads: the number of feed reads at the time of the listing.
        deletions: those of the unfinished entities; None until they are read.
    """

    last: dict[str, int]
    next: str
    feed_reads: int
    deletions: KnownDeletions | None = None


class Sweep:
    """Runs the sweeps of one shard, one at a time.

    Args:
        indexed: the store has a time index.

    Attributes:
        complete: a finished sweep has covered all events that existed at the first scan.
        repeat_pending: the sweep requested by `repeat` has not finished yet.
    """

    def __init__(
        self,
        settings: WatermarkSettings,
        collector: EventCollector,
        feed: FeedScan,
        *,
        indexed: bool,
    ) -> None:
        self._settings = settings
        self._collector = collector
        self._feed = feed
        self._indexed = indexed
        self._pace = DutyCycle(settings.sweep_share)
        self._listing: _Listing | None = None
        self._began: ScanTime | None = None
        self._complete_from_ms: int | None = None
        self.complete = self.repeat_pending = False

    def repeat(self) -> None:
        """Request another full sweep now."""
        self.repeat_pending = True
        self.start_early()

    def expect(self, complete_from_ms: int) -> None:
        """Count sweeps that start from this store time on as complete. The first call wins."""
        if self._complete_from_ms is None:
            self._complete_from_ms = complete_from_ms

    def start_early(self) -> None:
        """Start the next sweep without waiting for its period."""
        self._began = None

    def scan(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Compare the next page of entities, if a sweep is due."""
        if self._listing is None:
            if self._pace.rests(scan_time) or not self._is_due(position, scan_time):
                return ScanResult(position)
            self._listing = yield from self._list(position, scan_time)
        listing = self._listing
        heads = yield from self._collector.ahead.heads(listing.last)
        ranges = [
            wanted
            for pid, last in listing.last.items()
            for wanted in unpublished_up_to(pid, heads[pid], last)
        ]
        if listing.deletions is None:
            unfinished = dict.fromkeys(wanted.persistence_id for wanted in ranges)
            listing.deletions = yield from self._collector.deletions(unfinished, scan_time)
        if ranges and position.feed and self._feed.drained_at <= listing.feed_reads:
            # The feed may be about to deliver them, in commit order.
            listing.last = {pid: listing.last[pid] for pid, _, _ in ranges}
            yield from self._pace.rest(scan_time)
            return ScanResult(position, busy=True)
        taken, left = yield from self._collector.take(
            ranges, heads, FoundBy.SWEEP, scan_time, listing.deletions
        )
        if left:
            listing.last = {pid: last for pid, last in listing.last.items() if pid in left}
            return ScanResult(position, taken, busy=True)
        self._listing = None
        ended_ms = yield from self._pace.rest(scan_time)
        position = replace(position, swept=listing.next)
        return ScanResult(position if listing.next else self._end(position, ended_ms), taken)

    def _is_due(self, position: WatermarkPosition, scan_time: ScanTime) -> bool:
        alone = not self._indexed and not position.feed  # nothing else finds events
        if position.swept or alone or not self.complete or self._began is None:
            return True
        return scan_time.now_ms >= self._began.now_ms + self._settings.reconcile_period_ms

    def _list(
        self, position: WatermarkPosition, scan_time: ScanTime
    ) -> Generator[StoreRequest, Any, _Listing]:
        if not position.swept:
            self._began = scan_time
        listed: EntitiesListed = yield ListEntities(position.swept)
        owned = {pid: last for pid, last in listed.entities if self._collector.owns(pid)}
        return _Listing(owned, listed.next, self._feed.reads)

    def _end(self, position: WatermarkPosition, now_ms: float) -> WatermarkPosition:
        if self._began is None or self._complete_from_ms is None:
            return position  # another relay started this sweep
        self.repeat_pending = False
        self.complete = self.complete or self._began.store_ms >= self._complete_from_ms
        sweep_ms = max(1, round(now_ms - self._began.now_ms))
        return replace(position, tally=replace(position.tally, sweep_ms=sweep_ms))
