"""The reader for the `watermark` ordering: it runs the planner's requests against a store.

It logs the store's anomalies, so that no event is skipped silently.
"""

import time
from collections.abc import Callable, Generator, Iterable, Sequence
from typing import Any

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.losses import LossCause
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import Position, WatermarkPosition
from bridge.core.model.rows import JournalRow, Page
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import Attached
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.planner import WatermarkPlanner, WatermarkSettings
from bridge.core.watermark.requests import (
    DeletionsRead,
    EventRange,
    FeedLost,
    GetFeedEnd,
    GetStoreTime,
    GetTime,
    ListEntities,
    ReadDeletions,
    ReadEvents,
    ReadFeed,
    ReadHeads,
    ReadIndex,
    StoreRequest,
)
from bridge.drivers.failures import not_connected
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.journal import LivePage
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.watermark.store import ChangeFeed, StoreWithFeed, UnorderedStore
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["WatermarkJournal"]

_TIME_PERIOD_MS = 1_000.0

_PERIOD_MS = 10_000.0
"""Pause between two warnings of one kind; `bridge status` has the exact counts."""

_log = get_logger("bridge.journals.watermark")


class WatermarkJournal:
    """A `JournalReader` over any `UnorderedStore`. Without a cursor it starts at the beginning.

    Args:
        heads: the published heads of the shard's entities.
        clock_ms: a monotonic clock.
    """

    def __init__(
        self,
        store: UnorderedStore,
        heads: HeadsView,
        limits: PageLimits,
        settings: WatermarkSettings,
        shard: Shard,
        clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000,
    ) -> None:
        self._store = store
        self._heads = heads
        self._limits = limits
        self._settings = settings
        self._shard = shard
        self._clock_ms = clock_ms
        self._pending_holes = PendingHoles(settings.hole_timeout_ms)
        self._alarms = Alarms()
        self._watermark: WatermarkPlanner | None = None
        self._feed: ChangeFeed | None = None
        self._store_ms, self._queried_at_ms = 0, float("-inf")

    def attach(self, cursor: Cursor | None) -> Attached:
        """Return no recent events: the published heads already cover all entities."""
        self._disconnect()  # keep the heads: reloading takes seconds for each million
        self._store.connect()
        identity = self._store.establish(cursor.identity if cursor else None)
        self._heads.recall()
        self._feed = self._store.change_feed() if isinstance(self._store, StoreWithFeed) else None
        self._alarms.attached(fed=self._feed is not None)
        self._watermark = WatermarkPlanner(
            self._settings,
            self._limits,
            self._shard.owns,
            self._pending_holes,
            indexed=self._store.indexed,
            fed=self._feed is not None,
            records_deletions=self._store.deletions is not None,
        )
        return Attached(identity, WatermarkPosition() if cursor is None else cursor.position, ())

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """`settle` needs no work: a quorum read returns only durable events."""
        watermark = self._require_attached()
        if not isinstance(position, WatermarkPosition):
            raise wrong_ordering(self._store.display_name, position)
        if position.feed and self._feed is None:
            self._alarms.feed_lost("the server no longer has one, or `ordering` was changed")
        page = self._run(watermark.page(position))
        self._alarms.page(position, page, self._clock_ms(), indexed=self._store.indexed)
        self._alarms.full(watermark.full)
        watermark.full.clear()
        self._alarms.deleted(watermark.lost)
        watermark.lost.clear()
        self._alarms.undated(watermark.undated, self._clock_ms())
        watermark.undated.clear()
        return LivePage(**vars(page))

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        self._require_attached()
        wanted = [EventRange(persistence_id, first, last)]
        found = self._store.read(wanted, self._limits, thorough=False)[0]
        return found.rows, found.more

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._require_attached()
        return self._store.renew_witness(committed)

    def interrupt(self) -> None:
        self._store.interrupt()

    def close(self) -> None:
        self._heads.close()
        self._disconnect()

    def _disconnect(self) -> None:
        self._watermark = None
        self._store.close()

    def _run(self, plan: Generator[StoreRequest, Any, Page]) -> Page:
        response: object = None
        while True:
            try:
                request = plan.send(response)
            except StopIteration as end:
                page: Page = end.value
                return page
            response = self._execute(request)

    def _execute(self, request: StoreRequest) -> object:
        match request:
            case GetFeedEnd() | ReadFeed():
                return self._query_feed(request)
            case GetTime():
                return self._clock_ms()
            case GetStoreTime():
                return self._store_time_ms()
            case ReadIndex(after, until_ms, limit):
                return self._store.index(after, until_ms, limit)
            case ListEntities(after):
                return self._store.entities(after)
            case ReadEvents(ranges, thorough):
                return self._store.read(ranges, self._limits, thorough=thorough)
            case ReadDeletions(persistence_ids):
                deletions = self._store.deletions
                return DeletionsRead({}) if deletions is None else deletions.read(persistence_ids)
            case ReadHeads(persistence_ids, fresh):
                if fresh:
                    self._heads.follow()
                return self._heads.of(persistence_ids)

    def _query_feed(self, request: GetFeedEnd | ReadFeed) -> object:
        if self._feed is None:
            raise TypeError(f"journal {self._store.display_name} has no change feed for {request}")
        if isinstance(request, GetFeedEnd):
            return self._feed.end()
        response = self._feed.read(request.after, self._limits)
        if isinstance(response, FeedLost):
            self._alarms.feed_lost(response.why)
        return response

    def _store_time_ms(self) -> int:
        """Estimate the store's clock, and query it only periodically: an idle relay polls often."""
        now_ms = self._clock_ms()
        if now_ms - self._queried_at_ms >= _TIME_PERIOD_MS:
            self._store_ms = self._store.now_ms()
            # Count from the response, so that a slow one cannot move the watermark ahead.
            self._queried_at_ms = now_ms = self._clock_ms()
        return self._store_ms + int(now_ms - self._queried_at_ms)

    def _require_attached(self) -> WatermarkPlanner:
        if self._watermark is None:
            raise not_connected(self._store.display_name)
        return self._watermark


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
                report_loss(
                    _log.error, LossCause.EXPIRED, persistence_id=row[0], first=first, last=last
                )
            if find.ahead_ms:
                self._warn("clock_ahead", now_ms, persistence_id=row[0], ahead_ms=find.ahead_ms)
        usual = FoundBy.FEED if before.feed else FoundBy.INDEX if indexed else FoundBy.SWEEP
        if page.rows and window.finds[0].by is not usual:
            self._warn("events_found_late", now_ms, **end.tally.by_name)

    def deleted(self, lost: Iterable[EventRange]) -> None:
        """Report the events that the application deleted before they were published."""
        for pid, first, last in lost:
            report_loss(_log.error, LossCause.COMPACTED, persistence_id=pid, first=first, last=last)

    def undated(self, persistence_ids: Sequence[str], now_ms: float) -> None:
        """Warn of deleted events that count as no loss only because their time is unknown."""
        if persistence_ids:
            self._warn("deletions_undated", now_ms, persistence_id=persistence_ids[0])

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
