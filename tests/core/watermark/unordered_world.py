"""A model of a store without an order, and of a relay that reads it with `WatermarkPlanner`."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow, Page
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.planner import WatermarkPlanner, WatermarkSettings
from bridge.core.watermark.requests import (
    Deletion,
    DeletionsRead,
    EntitiesListed,
    EventRange,
    EventsRead,
    FeedLost,
    FeedRead,
    GetFeedEnd,
    GetStoreTime,
    GetTime,
    IndexRead,
    ListEntities,
    ReadDeletions,
    ReadEvents,
    ReadFeed,
    ReadHeads,
    ReadIndex,
    StoreRequest,
)

__all__ = ["SETTINGS", "Event", "UnorderedWorld"]

SETTINGS = WatermarkSettings(
    delay_ms=100,
    backtrack_window_ms=1_000,
    backtrack_period_ms=200,
    reconcile_period_ms=5_000,
    hole_timeout_ms=3_000,
    sweep_share=0.5,
    index_period_ms=20,
)
_LIMITS = PageLimits(max_rows=4, max_bytes=1_000)
_LISTED = 2

Key = tuple[str, int]


@dataclass(slots=True)
class Event:
    """An event whose sequence number a writer has allocated.

    Attributes:
        seen_at_ms: since when it is readable; None if not yet, or never.
        indexed: it is in the time index.
    """

    key: Key
    time_ms: int
    seen_at_ms: int | None = None
    indexed: bool = False


@dataclass
class UnorderedWorld:
    """The store's events, the published ones, and the relay.

    Attributes:
        published: the published events in order, each with its late flag.
        feed: events in the order in which they became visible; None for an unrelated write.
        feed_kept_from: the oldest resume token that is still valid.
        read_ms: the duration of the next read of events.
        list_ms, listing_ms: the duration of one listing of entities, and of all so far.
        deleted_to: by entity, the sequence number up to which the application has deleted.
        at_init: `deleted_to` at `bridge init`; None if that has noted nothing.
        lost: the events that the relay has reported as deleted.
    """

    has_index: bool = True
    has_feed: bool = False
    records_deletions: bool = False
    settings: WatermarkSettings = SETTINGS
    feed: list[Key | None] = field(default_factory=list)
    feed_kept_from: int = 0
    read_ms: int = 0
    list_ms: int = 0
    listing_ms: int = 0
    deleted_to: dict[str, int] = field(default_factory=dict)
    at_init: dict[str, int] | None = None
    lost: set[Key] = field(default_factory=set)
    now_ms: int = 1_000_000
    events: dict[Key, Event] = field(default_factory=dict)
    published: list[tuple[Key, bool]] = field(default_factory=list)
    heads: dict[str, PublishedHead] = field(default_factory=dict)
    position: WatermarkPosition = field(default_factory=WatermarkPosition)
    thorough: int = 0

    def __post_init__(self) -> None:
        """Start the relay."""
        self.restart()

    def claim(self, pid: str, count: int, skew_ms: int = 0) -> list[Event]:
        """Allocate an entity's next sequence numbers; the events are not visible yet."""
        first = 1 + max((nr for known, nr in self.events if known == pid), default=0)
        created = {
            (pid, first + n): Event((pid, first + n), self.now_ms + skew_ms) for n in range(count)
        }
        self.events |= created
        return list(created.values())

    def write(self, pid: str, count: int = 1, skew_ms: int = 0) -> None:
        """Append an event that is visible and indexed at once."""
        for event in self.claim(pid, count, skew_ms):
            self.show(event)

    def show(self, event: Event, *, indexed: bool = True) -> None:
        """From now on the event can be read."""
        event.seen_at_ms, event.indexed = self.now_ms, indexed
        self.feed.append(event.key)

    def compact(self, pid: str, keep: int = 0) -> None:
        """Delete all but an entity's last events, as after a snapshot."""
        last = max((nr for known, nr in self.events if known == pid), default=0)
        if last - keep > self.deleted_to.get(pid, 0):
            self.deleted_to[pid] = last - keep

    def init(self) -> None:
        """Note the deletions so far."""
        self.at_init = dict(self.deleted_to)

    def trim_feed(self) -> None:
        """Invalidate all resume tokens."""
        self.feed.append(None)
        self.feed_kept_from = len(self.feed)

    def restart(self) -> None:
        """Start a new process, which knows only the committed state."""
        self._pending_holes = PendingHoles(self.settings.hole_timeout_ms)
        self.fail()

    def fail(self) -> None:
        """Drop the uncommitted rows, but keep the process."""
        self._watermark = WatermarkPlanner(
            self.settings,
            _LIMITS,
            lambda _: True,
            self._pending_holes,
            indexed=self.has_index,
            fed=self.has_feed,
            records_deletions=self.records_deletions,
        )
        self._read_to = self.position

    def read(self) -> Page:
        """Read a page, and commit nothing of it."""
        finding = self._watermark.page(self._read_to)
        answer: Any = None
        while True:
            try:
                request = finding.send(answer)
            except StopIteration as end:
                page: Page = end.value
                assert isinstance(page.end, WatermarkPosition)
                self._read_to = page.end
                for pid, first, last in self._watermark.lost:
                    self.lost |= {(pid, number) for number in range(first, last + 1)}
                self._watermark.lost.clear()
                return page
            answer = self._answer(request)

    def commit(self, page: Page, count: int | None = None) -> None:
        """Commit the first rows of a page, or all, each with its entity's head."""
        rows = page.rows if count is None else page.rows[:count]
        self.heads |= page.heads
        for row in rows:
            key = (row.persistence_id, row.sequence_nr)
            self.published.append((key, key in page.late))
            self.heads[row.persistence_id] = PublishedHead.at(row.place)
        if not (rows or page.checkpoint or page.heads):
            return
        position = (
            page.end if len(rows) == len(page.rows) else page.window.after_row(rows[-1].place)
        )
        assert isinstance(position, WatermarkPosition)
        self.position = position

    def settle(self, passing_ms: int, pause_ms: int = 150) -> None:
        """Let time pass while the relay reads and commits all there is."""
        until_ms = self.now_ms + passing_ms
        while self.now_ms < until_ms:
            page = self.read()
            self.commit(page)
            if not page.rows:
                self.now_ms += pause_ms if page.rests else 1

    def _answer(self, request: StoreRequest) -> object:
        match request:
            case GetTime() | GetStoreTime():
                return self.now_ms
            case GetFeedEnd() | ReadFeed():
                return self._ask_feed(request)
            case ReadHeads(persistence_ids):
                return {pid: self.heads[pid] for pid in persistence_ids if pid in self.heads}
            case ListEntities(after):
                self.now_ms += self.list_ms
                self.listing_ms += self.list_ms
                return self._list(after)
            case ReadEvents(ranges, thorough):
                self.thorough += thorough
                self.now_ms, self.read_ms = self.now_ms + self.read_ms, 0
                return self._read(ranges)
            case ReadDeletions(persistence_ids):
                return self._deletions(persistence_ids)
            case ReadIndex(after, until_ms, limit):
                keys = sorted(
                    (event.time_ms, *key) for key, event in self._kept().items() if event.indexed
                )
                found = [k for k in keys if k[0] <= until_ms and (after is None or k > after)]
                return IndexRead(found[:limit], found[limit - 1] if len(found) > limit else None)

    def _kept(self) -> dict[Key, Event]:
        return {k: event for k, event in self.events.items() if k[1] > self.deleted_to.get(k[0], 0)}

    def _deletions(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        return DeletionsRead(
            {
                pid: Deletion(to, None if self.at_init is None else self.at_init.get(pid, 0))
                for pid, to in self.deleted_to.items()
                if pid in persistence_ids
            }
        )

    def _ask_feed(self, request: GetFeedEnd | ReadFeed) -> object:
        if isinstance(request, GetFeedEnd):
            return f"{len(self.feed):06}"
        if int(request.after) < self.feed_kept_from:
            return FeedLost("trimmed")
        delivered = self.feed[int(request.after) :][: _LIMITS.max_rows + 2]  # more than a page
        end = int(request.after) + len(delivered)
        return FeedRead(
            [self._row(key) for key in delivered if key], f"{end:06}", end == len(self.feed)
        )

    def _row(self, key: Key) -> JournalRow:
        return JournalRow(*key, b"{}", (), self.events[key].time_ms, None, None, (), ())

    def _list(self, after: str) -> EntitiesListed:
        last = dict(sorted(self.events))
        found = [(pid, number) for pid, number in last.items() if pid > after]
        more = len(found) > _LISTED
        return EntitiesListed(found[:_LISTED], found[_LISTED - 1][0] if more else "")

    def _read(self, ranges: Sequence[EventRange]) -> list[EventsRead]:
        answers: list[EventsRead] = []
        for pid, first, last in ranges:
            rows = [
                self._row(event.key)
                for (known, number), event in sorted(self._kept().items())
                if known == pid and first <= number <= last and event.seen_at_ms is not None
            ]
            answers.append(EventsRead(*cut_page(rows, _LIMITS)))
            if sum(len(answer.rows) for answer in answers) >= _LIMITS.max_rows:
                break
        return answers
