"""Reconciliation: what the store knows of each entity, against what is published of it."""

from collections.abc import Generator
from dataclasses import dataclass, replace
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.positions import WatermarkPosition
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.feed_scan import FeedScan
from bridge.core.watermark.requests import EntitiesListed, ListEntities, StoreRequest
from bridge.core.watermark.scan import DutyCycle, Scan, ScanResult, ScanTime, WatermarkSettings
from bridge.core.watermark.unpublished import unpublished_up_to

__all__ = ["Sweep"]


@dataclass(slots=True)
class _Listing:
    """Entities that are being compared.

    They are not listed anew until they are done: busy ones would have more each time, and the sweep
    would never come to those behind them.

    Attributes:
        last: persistence id → its highest number, of those that are not done.
        next: where the following ones begin.
        feed_reads: how often the change feed had been read when they were listed.
    """

    last: dict[str, int]
    next: str
    feed_reads: int


class Sweep:
    """The sweeps of one shard, one after the other.

    Args:
        indexed: the store has an index by time.

    Attributes:
        complete: one has ended that came upon everything that was there at the first look.
        owed: the sweep that `repeat` has asked for has not ended yet.
    """

    def __init__(
        self, settings: WatermarkSettings, taker: EventCollector, feed: FeedScan, *, indexed: bool
    ) -> None:
        self._settings = settings
        self._taker = taker
        self._feed = feed
        self._indexed = indexed
        self._pace = DutyCycle(settings.sweep_share)
        self._listing: _Listing | None = None
        self._began: ScanTime | None = None
        self._ripe_at_ms: int | None = None
        self.complete = self.owed = False

    def repeat(self) -> None:
        """Ask for a whole further sweep, at once."""
        self.owed = True
        self.hasten()

    def expect(self, ripe_at_ms: int) -> None:
        """Sweeps that begin from this time of the store on are complete; the first call counts."""
        if self._ripe_at_ms is None:
            self._ripe_at_ms = ripe_at_ms

    def hasten(self) -> None:
        """The next sweep is not to wait for its period."""
        self._began = None

    def look(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """Compare some of all entities, if it is time to."""
        if self._listing is None:
            if self._pace.rests(moment) or not self._is_due(position, moment):
                return ScanResult(position)
            self._listing = yield from self._list(position, moment)
        listing = self._listing
        heads = yield from self._taker.ahead.heads(listing.last)
        ranges = [
            r
            for pid, last in listing.last.items()
            for r in unpublished_up_to(pid, heads[pid], last)
        ]
        if ranges and position.feed and self._feed.drained_at <= listing.feed_reads:
            # The feed may be about to tell of them, and it knows their order.
            listing.last = {pid: listing.last[pid] for pid, _, _ in ranges}
            yield from self._pace.rest(moment)
            return ScanResult(position, busy=True)
        taken, left = yield from self._taker.take(ranges, heads, FoundBy.SWEEP, moment)
        if left:
            listing.last = {pid: last for pid, last in listing.last.items() if pid in left}
            return ScanResult(position, taken, busy=True)
        self._listing = None
        ended_ms = yield from self._pace.rest(moment)
        position = replace(position, swept=listing.next)
        return ScanResult(position if listing.next else self._end(position, ended_ms), taken)

    def _is_due(self, position: WatermarkPosition, moment: ScanTime) -> bool:
        alone = not self._indexed and not position.feed  # nothing else finds events
        if position.swept or alone or not self.complete or self._began is None:
            return True
        return moment.now_ms >= self._began.now_ms + self._settings.reconcile_period_ms

    def _list(
        self, position: WatermarkPosition, moment: ScanTime
    ) -> Generator[StoreRequest, Any, _Listing]:
        if not position.swept:
            self._began = moment
        listed: EntitiesListed = yield ListEntities(position.swept)
        owned = {pid: last for pid, last in listed.entities if self._taker.owns(pid)}
        return _Listing(owned, listed.next, self._feed.asked)

    def _end(self, position: WatermarkPosition, now_ms: float) -> WatermarkPosition:
        if self._began is None or self._ripe_at_ms is None:
            return position  # another relay had begun it
        self.owed = False
        self.complete = self.complete or self._began.store_ms >= self._ripe_at_ms
        sweep_ms = max(1, round(now_ms - self._began.now_ms))
        return replace(position, tally=replace(position.tally, sweep_ms=sweep_ms))
