"""The orderings `watermark` and `change_stream`: for stores where events appear in any order.

Within an entity the numbers are the order, and the published head of each entity says what comes
next: that is exact, however late an event appears. All else is *discovery* of entities that may
have events behind their heads: an index by time up to a watermark, a look back over its last part,
entities something is missing of, and a sweep over all of them, which alone makes it certain.

A change feed takes the place of the index. At the beginning, and when its place is lost, its end is
noted, index and sweep find all that lies before, and then it is followed from there.

Nothing is done here: `WatermarkPlanner.page` yields questions and is sent their answers.
"""

from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from typing import Any

from bridge.core.model.discovery_stats import DiscoverySample, DiscoveryStats, FoundBy
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import Page, RowKey, with_sort_key
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import NO_CUTOFF, Cutoff
from bridge.core.watermark.feed_scan import FeedScan
from bridge.core.watermark.first_seen import FirstSeenTimes
from bridge.core.watermark.index_scan import IndexScan, index_key
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.requests import (
    EventRange,
    GetFeedEnd,
    GetStoreTime,
    GetTime,
    StoreRequest,
)
from bridge.core.watermark.scan import DutyCycle, Scan, ScanResult, ScanTime, WatermarkSettings
from bridge.core.watermark.sweep import Sweep
from bridge.errors import shortened

__all__ = ["WatermarkPlanner", "WatermarkSettings"]

_DOUBTED_AT_ONCE = 100

_SKEW_MS = 2_000
"""An event's time may be so far ahead whatever the delay: some stores tell whole seconds only."""

_CHECKPOINT_MS = 10_000
"""How often the places of feed and sweep are committed while there are no events."""


class WatermarkPlanner:
    """Finds the events of one shard, for as long as all that it has read gets committed.

    Args:
        limits: of a page.
        owns: whether the shard publishes an entity.
        doubts: they outlive it: what is missing is missing still after a failure.
        indexed: the store has an index by time.
        fed: it has a change feed.

    Attributes:
        full: entities that wait for good, as they have too many holes; the reader empties it.
    """

    def __init__(
        self,
        settings: WatermarkSettings,
        limits: PageLimits,
        owns: Callable[[str], bool],
        doubts: PendingHoles,
        *,
        indexed: bool,
        fed: bool,
    ) -> None:
        self._settings = settings
        self._indexed = indexed
        self._fed = fed
        self._taker = EventCollector(limits, owns, doubts)
        self.full = self._taker.full
        self._doubting = DutyCycle(settings.sweep_share)
        self._turns = list(FoundBy)
        self._checkpoint_at_ms = float("-inf")
        self._checkpoint = ("", "")
        self._catch_up()

    def page(self, position: WatermarkPosition) -> Generator[StoreRequest, Any, Page]:
        """The next rows behind a position, or none."""
        if position.feed and (self._feed.lost or not self._fed):
            return self._without_feed(position)
        yield from self._prepare(position)
        busy, looks = False, self._looks(position)
        for by in [by for by in self._turns if by in looks]:
            found = yield from looks[by](position, (yield from self._moment(position)))
            if found.taken:
                # It comes last next time: no kind of look starves another one.
                self._turns.remove(by)
                self._turns.append(by)
                return self._page(found, by, position, (yield GetStoreTime()))
            position, busy = found.position, busy or found.busy
        position = self._with_feed(position)
        drained = self._sweep.complete and not busy and not position.swept
        checkpoint = self._is_checkpoint(position, (yield GetTime()))
        return Page(
            (), position, position, drained, rests=not busy, checkpoint=checkpoint,
            pending=drained and self._events_wait(), blocked=self._blocked(),
        )  # fmt: skip

    def _events_wait(self) -> bool:
        doubts = self._taker.doubts
        if doubts.hold_events:
            return True
        if doubts.overflowed and not doubts.blocked:
            doubts.overflowed = False
            self._sweep.repeat()
        return self._sweep.owed

    def _blocked(self) -> str | None:
        blocked = self._taker.doubts.blocked
        if not blocked:
            return None
        first = shortened(repr(min(blocked)))
        return (
            f"events of {len(blocked)} entities, {first} among them, wait for too many missing ones"
        )

    def _catch_up(self) -> None:
        """Begin to find all that is there by now."""
        self._taker.sightings = FirstSeenTimes()
        self._index = IndexScan(self._settings, self._taker)
        self._feed = FeedScan(self._settings.delay_ms, self._taker)
        self._sweep = Sweep(self._settings, self._taker, self._feed, indexed=self._indexed)
        self._feed_from = ""

    def _prepare(self, position: WatermarkPosition) -> Generator[StoreRequest, Any, None]:
        yield from self._taker.ahead.tidy()
        if self._fed and not position.feed and not self._feed_from:
            self._feed_from = yield GetFeedEnd()
        moment = yield from self._moment(position)
        if position.feed:
            self._sweep.expect(0)  # no event waits for its time
        else:
            # Events from before now may have times up to the delay ahead.
            self._sweep.expect(moment.store_ms + 2 * self._settings.delay_ms)
            yield from self._index.preview(moment)

    def _moment(self, position: WatermarkPosition) -> Generator[StoreRequest, Any, ScanTime]:
        store_ms: int = yield GetStoreTime()
        now_ms: float = yield GetTime()
        delay_ms, after = self._settings.delay_ms, index_key(position)
        up_to_ms, missed_ms = store_ms - delay_ms, float("-inf")
        if position.feed:
            return ScanTime(now_ms, store_ms, NO_CUTOFF, missed_ms)
        if self._indexed and after is not None:
            # The index is to find those behind its place. Its times may be a little after theirs.
            up_to_ms, missed_ms = after[0] - 1, after[0] - self._settings.index_period_ms
        return ScanTime(now_ms, store_ms, Cutoff(up_to_ms, store_ms + delay_ms), missed_ms)

    # --- kinds of looks ----------------------------------------------------------------------

    def _looks(
        self, position: WatermarkPosition
    ) -> Mapping[FoundBy, Callable[[WatermarkPosition, ScanTime], Scan]]:
        always = {FoundBy.DOUBT: self._look_at_doubts, FoundBy.SWEEP: self._reconcile}
        if position.feed:
            return {**always, FoundBy.FEED: self._feed.look}
        by_index = {FoundBy.INDEX: self._index.ahead, FoundBy.BACKTRACKING: self._index.back}
        return always | by_index if self._indexed else always

    def _reconcile(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """The sweep, once the index has caught up: that knows a better order."""
        if self._indexed and not self._index.current and not position.feed:
            return ScanResult(position)
        return (yield from self._sweep.look(position, moment))

    def _look_at_doubts(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """Entities something is missing of."""
        doubts = self._taker.doubts
        due = () if self._doubting.rests(moment) else doubts.due(moment.now_ms, _DOUBTED_AT_ONCE)
        if not due:
            return ScanResult(position)
        heads = yield from self._taker.ahead.heads([pid for pid, _ in due])
        ranges = []
        for pid, doubt in due:
            if heads[pid].last >= doubt.last:
                doubts.settled(pid)
            else:
                ranges.append(EventRange(pid, heads[pid].last + 1, doubt.last))
        taken, _ = yield from self._taker.take(ranges, heads, FoundBy.DOUBT, moment)
        yield from self._doubting.rest(moment)
        return ScanResult(position, taken)

    # --- pages -------------------------------------------------------------------------------

    def _page(
        self, found: ScanResult, by: FoundBy, before: WatermarkPosition, store_ms: int
    ) -> Page:
        skewed_ms = store_ms + max(self._settings.delay_ms, _SKEW_MS)
        rows, finds = [], []
        for count, (_, row, head, late, passed) in enumerate(found.taken, start=1):
            self._taker.ahead.note(row.persistence_id, head)
            rows.append(with_sort_key(row, head.place(count)))
            ahead_ms = row.timestamp_ms - store_ms if row.timestamp_ms > skewed_ms else 0
            given_up = 0 if passed is None else passed[1] - passed[0] + 1
            finds.append(
                DiscoverySample(by, self._taker.sightings.pop(*row[:2]), ahead_ms, given_up, late)
            )
        end = self._with_feed(found.position.counting(DiscoveryStats.of(finds)))
        marked = {RowKey(*one.row[:2]) for one in found.taken if one.late}
        return Page(rows, replace(before, finds=finds), end, drained=False, late=marked)

    def _with_feed(self, position: WatermarkPosition) -> WatermarkPosition:
        """The position, in the feed if all was found by now that the feed will not tell."""
        if position.feed or not self._feed_from or not self._sweep.complete:
            return position
        self._checkpoint_at_ms = float("-inf")
        self._sweep.hasten()  # for events of fast clocks, which it had left to the index
        return replace(position, feed=self._feed_from)

    def _without_feed(self, position: WatermarkPosition) -> Page:
        self._catch_up()
        position = replace(position, feed="", swept="").counting(DiscoveryStats(feeds_lost=1))
        return Page((), position, position, drained=False, checkpoint=True)

    def _is_checkpoint(self, position: WatermarkPosition, now_ms: float) -> bool:
        """Whether to commit without events: a place in a feed expires, a sweep is dear."""
        places = (position.feed, position.swept)
        if places == self._checkpoint or now_ms < self._checkpoint_at_ms:
            return False
        self._checkpoint, self._checkpoint_at_ms = places, now_ms + _CHECKPOINT_MS
        return True
