"""The orderings `watermark` and `change_stream`, for stores where events appear in any order.

Within an entity, sequence numbers define the order and the published head determines the next
event. That is exact, however late an event appears. Everything else is *discovery* of entities with
events after their heads: a scan of the time index up to a watermark, backtracking over its last
part, rechecks of pending holes, and a sweep over all entities. Only the sweep guarantees that every
event is found.

A change feed replaces the index. At the start, and whenever the feed cannot be resumed, its end is
noted, index and sweep find all earlier events, and the feed is then followed from that point.

Events that the application has deleted are the subject of `bridge.core.watermark.deletions`.

There is no I/O here: `WatermarkPlanner.page` yields requests and is sent their responses.
"""

import math
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.discovery_stats import DiscoverySample, DiscoveryStats, FoundBy
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import Page, RowKey, with_sort_key
from bridge.core.plurals import count_of
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import NO_CUTOFF, Cutoff, ReadyEvent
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

_MAX_RECHECKS = 100

_SKEW_MS = 2_000
"""The minimum tolerance for timestamps in the future: some stores report only whole seconds."""

_CHECKPOINT_MS = 10_000
"""How often the progress of feed and sweep is committed while there are no events."""


class WatermarkPlanner:
    """Finds the events of one shard. Discard it when rows that it returned are not committed.

    Args:
        limits: the page limits.
        owns: returns whether the shard publishes an entity.
        pending_holes: outlives the planner, so that a failure does not restart the time-outs.
        indexed: the store has a time index.
        fed: the store has a change feed.
        records_deletions: the store records how far each entity's events are deleted.

    Attributes:
        full: entities that are blocked because they have too many holes; the caller clears it.
        lost: the deleted events that the returned pages count as lost; the caller clears it.
        undated: see `DeletedEvents`; the caller clears it.
    """

    def __init__(
        self,
        settings: WatermarkSettings,
        limits: PageLimits,
        owns: Callable[[str], bool],
        pending_holes: PendingHoles,
        *,
        indexed: bool,
        fed: bool,
        records_deletions: bool = False,
    ) -> None:
        self._settings = settings
        self._indexed = indexed
        self._fed = fed
        self._collector = EventCollector(
            limits, owns, pending_holes, records_deletions=records_deletions
        )
        self.full = self._collector.full
        self.lost: list[EventRange] = []
        self.undated = self._collector.deleted.undated
        self._recheck_duty = DutyCycle(settings.sweep_share)
        self._turns = list(FoundBy)
        self._checkpoint_at_ms = float("-inf")
        self._checkpoint = ("", "", False)
        self._catch_up()

    def page(self, position: WatermarkPosition) -> Generator[StoreRequest, Any, Page]:
        """Return the next page after `position`, which may be empty."""
        if position.feed and (self._feed.lost or not self._fed):
            return self._without_feed(position)
        yield from self._prepare(position)
        busy, scans = False, self._scans(position)
        for by in [by for by in self._turns if by in scans]:
            found = yield from scans[by](position, (yield from self._scan_time(position)))
            if found.taken or self._collector.deleted.heads:
                # Round robin, so that no scan starves another.
                self._turns.remove(by)
                self._turns.append(by)
                return self._page(found, by, position, (yield GetStoreTime()))
            position, busy = found.position, busy or found.busy
        position = self._with_baseline(self._with_feed(position))
        drained = self._sweep.complete and not busy and not position.swept
        checkpoint = self._is_checkpoint(position, (yield GetTime()))
        return Page(
            (), position, position, drained, rests=not busy, checkpoint=checkpoint,
            pending=drained and self._events_wait(), blocked=self._blocked(),
        )  # fmt: skip

    def _events_wait(self) -> bool:
        pending_holes = self._collector.pending_holes
        if pending_holes.delay_events:
            return True
        if pending_holes.overflowed and not pending_holes.blocked:
            pending_holes.overflowed = False
            self._sweep.repeat()
        return self._sweep.repeat_pending

    def _blocked(self) -> str | None:
        blocked = self._collector.pending_holes.blocked
        if not blocked:
            return None
        first = shortened(repr(min(blocked)))
        entities = count_of(len(blocked), "entity", "entities")
        return f"events of {entities}, such as {first}, wait for too many missing ones"

    def _catch_up(self) -> None:
        """Restart discovery, to find all events that exist by now."""
        self._collector.first_seen = FirstSeenTimes()
        self._index = IndexScan(self._settings, self._collector)
        self._feed = FeedScan(self._settings.delay_ms, self._collector)
        self._sweep = Sweep(self._settings, self._collector, self._feed, indexed=self._indexed)
        self._feed_from = ""

    def _prepare(self, position: WatermarkPosition) -> Generator[StoreRequest, Any]:
        yield from self._collector.ahead.tidy()
        if self._fed and not position.feed and not self._feed_from:
            self._feed_from = yield GetFeedEnd()
        scan_time = yield from self._scan_time(position)
        if position.feed:
            self._sweep.expect(0)  # the feed has no cut-off
        else:
            # Existing events may have timestamps up to one delay in the future.
            self._sweep.expect(scan_time.store_ms + 2 * self._settings.delay_ms)
            yield from self._index.preview(scan_time)

    def _scan_time(self, position: WatermarkPosition) -> Generator[StoreRequest, Any, ScanTime]:
        store_ms: int = yield GetStoreTime()
        now_ms: float = yield GetTime()
        delay_ms, after = self._settings.delay_ms, index_key(position)
        up_to_ms, missed_ms = store_ms - delay_ms, float("-inf")
        # Until the relay follows the feed, the feed has delivered nothing.
        delivered_ms = self._feed.delivered_ms if self._fed else math.inf
        if position.feed:
            return ScanTime(
                now_ms, store_ms, NO_CUTOFF, missed_ms, delivered_ms, position.has_baseline
            )
        if self._indexed and after is not None:
            # Later events are left to the index scan. Index times may be slightly later than event
            # timestamps.
            up_to_ms, missed_ms = after[0] - 1, after[0] - self._settings.index_period_ms
        cutoff = Cutoff(up_to_ms, store_ms + delay_ms)
        return ScanTime(now_ms, store_ms, cutoff, missed_ms, delivered_ms, position.has_baseline)

    def _scans(
        self, position: WatermarkPosition
    ) -> Mapping[FoundBy, Callable[[WatermarkPosition, ScanTime], Scan]]:
        always = {FoundBy.RECHECK: self._recheck_holes, FoundBy.SWEEP: self._reconcile}
        if position.feed:
            return {**always, FoundBy.FEED: self._feed.scan}
        by_index = {FoundBy.INDEX: self._index.ahead, FoundBy.BACKTRACKING: self._index.back}
        return always | by_index if self._indexed else always

    def _reconcile(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Sweep, but only after the index scan, which gives a better order, has caught up."""
        if self._indexed and not self._index.current and not position.feed:
            return ScanResult(position)
        return (yield from self._sweep.scan(position, scan_time))

    def _recheck_holes(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Fetch again the entities whose pending holes are due."""
        pending_holes = self._collector.pending_holes
        due = (
            ()
            if self._recheck_duty.rests(scan_time)
            else pending_holes.due(scan_time.now_ms, _MAX_RECHECKS)
        )
        if not due:
            return ScanResult(position)
        heads = yield from self._collector.ahead.heads([pid for pid, _ in due])
        ranges = []
        for pid, hole in due:
            if heads[pid].last >= hole.last:
                pending_holes.settled(pid)
            else:
                ranges.append(EventRange(pid, heads[pid].last + 1, hole.last))
        deletions = yield from self._collector.deletions([pid for pid, _, _ in ranges], scan_time)
        taken, _ = yield from self._collector.take(
            ranges, heads, FoundBy.RECHECK, scan_time, deletions
        )
        yield from self._recheck_duty.rest(scan_time)
        return ScanResult(position, taken)

    def _page(
        self, found: ScanResult, by: FoundBy, before: WatermarkPosition, store_ms: int
    ) -> Page:
        taken, (moved_heads, lost) = found.taken, self._collector.deleted.drain()
        self.lost += lost
        self._collector.ahead.note(moved_heads)
        self._collector.ahead.note({event.row.persistence_id: event.head for event in taken})
        rows = [
            with_sort_key(event.row, event.head.sort_key(count))
            for count, event in enumerate(taken, start=1)
        ]
        # The moved heads are committed before the first row, and the count of the lost with them.
        deleted = DiscoveryStats(deleted=sum(last - first + 1 for _, first, last in lost))
        finds = self._samples(taken, by, store_ms)
        window = replace(before.counting(deleted), finds=finds)
        end = found.position.counting(deleted + DiscoveryStats.of(finds) if finds else deleted)
        end = self._with_baseline(self._with_feed(end))
        late = {RowKey(*event.row[:2]) for event in taken if event.late}
        return Page(rows, window, end, drained=False, late=late, heads=moved_heads)

    def _samples(
        self, taken: Sequence[ReadyEvent], by: FoundBy, store_ms: int
    ) -> list[DiscoverySample]:
        """Return a sample for each event; those with nothing to report share one."""
        skewed_ms = store_ms + max(self._settings.delay_ms, _SKEW_MS)
        pop_lateness_ms = self._collector.first_seen.pop
        usual = DiscoverySample(by, None, 0, 0, False)
        samples = []
        for _, row, _, late, passed in taken:
            lateness_ms = pop_lateness_ms(row.persistence_id, row.sequence_nr)
            ahead_ms = row.timestamp_ms - store_ms if row.timestamp_ms > skewed_ms else 0
            if lateness_ms is None and not (ahead_ms or passed or late):
                samples.append(usual)
            else:
                given_up = 0 if passed is None else passed[1] - passed[0] + 1
                samples.append(DiscoverySample(by, lateness_ms, ahead_ms, given_up, late))
        return samples

    def _with_feed(self, position: WatermarkPosition) -> WatermarkPosition:
        """Switch the position to the feed once all events before the feed's start are found."""
        if position.feed or not self._feed_from or not self._sweep.complete:
            return position
        self._checkpoint_at_ms = float("-inf")
        self._sweep.start_early()  # it had left events with future timestamps to the index
        return replace(position, feed=self._feed_from)

    def _with_baseline(self, position: WatermarkPosition) -> WatermarkPosition:
        """Give the position its baseline once a whole sweep has left no deleted events waiting."""
        if position.has_baseline or not (
            self._collector.records_deletions and self._sweep.complete
        ):
            return position
        pending_holes = self._collector.pending_holes
        if pending_holes.deleted or pending_holes.overflowed or self._sweep.repeat_pending:
            return position
        self._checkpoint_at_ms = float("-inf")
        return replace(position, has_baseline=True)

    def _without_feed(self, position: WatermarkPosition) -> Page:
        self._catch_up()
        position = replace(position, feed="", swept="").counting(DiscoveryStats(feeds_lost=1))
        return Page((), position, position, drained=False, checkpoint=True)

    def _is_checkpoint(self, position: WatermarkPosition, now_ms: float) -> bool:
        """Return whether to commit without events: resume tokens expire, and sweeps are costly."""
        progress = (position.feed, position.swept, position.has_baseline)
        if progress == self._checkpoint or now_ms < self._checkpoint_at_ms:
            return False
        self._checkpoint, self._checkpoint_at_ms = progress, now_ms + _CHECKPOINT_MS
        return True
