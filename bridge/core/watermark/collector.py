"""Fetches the events that a scan found, and records the sequence numbers that are missing."""

from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.published_head import NOTHING_PUBLISHED, PublishedHead
from bridge.core.watermark.contiguous import ReadyEvent, contiguous_prefix
from bridge.core.watermark.first_seen import FirstSeenTimes
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.requests import (
    EventRange,
    EventsRead,
    GetTime,
    ReadEvents,
    ReadHeads,
    StoreRequest,
    leading_ranges,
)
from bridge.core.watermark.scan import ScanTime

__all__ = ["EventCollector"]


_MAX_AHEAD = 100_000
"""After this many new heads, the committed ones are evicted."""


class ReadAhead:
    """Overlays the committed heads with those that may be uncommitted."""

    def __init__(self) -> None:
        self._heads: dict[str, PublishedHead] = {}
        self._evict_at = _MAX_AHEAD

    def note(self, heads: Mapping[str, PublishedHead]) -> None:
        """Record that each entity's events up to its head were read."""
        self._heads.update(heads)

    def heads(
        self, persistence_ids: Iterable[str]
    ) -> Generator[StoreRequest, Any, dict[str, PublishedHead]]:
        """Return the entities' heads, requesting the committed head of those not in the overlay."""
        wanted = list(persistence_ids)
        committed: Mapping[str, PublishedHead] = {}
        if unknown := [pid for pid in wanted if pid not in self._heads]:
            committed = yield ReadHeads(unknown)
        return {
            pid: self._heads.get(pid) or committed.get(pid, NOTHING_PUBLISHED) for pid in wanted
        }

    def tidy(self) -> Generator[StoreRequest, Any, None]:
        """Evict committed heads once the overlay is large."""
        if len(self._heads) < self._evict_at:
            return
        committed: Mapping[str, PublishedHead] = yield ReadHeads(list(self._heads), fresh=True)
        self._heads = {p: head for p, head in self._heads.items() if committed.get(p) != head}
        self._evict_at = len(self._heads) + _MAX_AHEAD


class EventCollector:
    """Fetches events for all scans of one shard, and holds the state that they share.

    Attributes:
        limits: the page limits.
        owns: returns whether the shard publishes an entity.
        full: entities that are blocked because they have too many holes.
    """

    def __init__(
        self, limits: PageLimits, owns: Callable[[str], bool], pending_holes: PendingHoles
    ) -> None:
        self.limits = limits
        self.owns = owns
        self.pending_holes = pending_holes
        self.ahead = ReadAhead()
        self.first_seen = FirstSeenTimes()
        self.full: set[str] = set()

    def take(
        self,
        ranges: Sequence[EventRange],
        heads: Mapping[str, PublishedHead],
        by: FoundBy,
        scan_time: ScanTime,
    ) -> Generator[StoreRequest, Any, tuple[Sequence[ReadyEvent], set[str]]]:
        """Return up to one page of publishable events, by time, and the entities with more."""
        while ranges:
            responses = yield from self._read(ranges, thorough=by is FoundBy.RECHECK)
            read_ms: float = yield GetTime()
            parts: dict[str, list[tuple[EventRange, EventsRead]]] = defaultdict(list)
            for wanted, response in zip(ranges, responses, strict=False):
                parts[wanted.persistence_id].append((wanted, response))
            taken = [
                one
                for pid, read in parts.items()
                for one in self._continue(heads[pid], read, by, scan_time, read_ms)
            ]
            if taken:
                taken.sort()
                count = len(cut_page([one.row for one in taken], self.limits)[0])
                left = {one.row.persistence_id for one in taken[count:]}
                left.update(
                    one[0] for one, read in zip(ranges, responses, strict=False) if read.more
                )
                left.update(one.persistence_id for one in ranges[len(responses) :])
                return taken[:count], left
            ranges = ranges[len(responses) :]
        return (), set()

    def _read(
        self, ranges: Sequence[EventRange], *, thorough: bool
    ) -> Generator[StoreRequest, Any, list[EventsRead]]:
        """Fetch the first ranges until they fill a page; events are sorted only within a page."""
        responses: list[EventsRead] = []
        rows, size = self.limits.max_rows, self.limits.max_bytes
        wanted = ranges
        while wanted and rows > 0 and size > 0:
            some: Sequence[EventsRead] = yield ReadEvents(wanted, thorough)
            responses += some
            sizes = [len(row.payload or b"") for response in some for row in response.rows]
            rows, size = rows - len(sizes), size - sum(sizes)
            # Events beyond the page would be discarded, and read again for the next one.
            wanted = leading_ranges(ranges[len(responses) :], rows)
        return responses

    def _continue(
        self,
        head: PublishedHead,
        read: Sequence[tuple[EventRange, EventsRead]],
        by: FoundBy,
        scan_time: ScanTime,
        read_ms: float,
    ) -> Sequence[ReadyEvent]:
        """Return the events that follow one entity's head, and update its pending hole.

        A sequence number counts as missing from the end of the first read that missed it
        (`read_ms`) to the start of the latest, so a slow store does not shorten the wait.
        """
        (pid, _, last), final = read[-1]
        rows = final.rows if len(read) == 1 else [row for _, one in read for row in one.rows]
        if self.first_seen.watching:
            missed = [row for row in rows if row.timestamp_ms < scan_time.missed_ms]
            keys = [(row.timestamp_ms, row.persistence_id, row.sequence_nr) for row in missed]
            self.first_seen.note(keys, scan_time.store_ms_at(read_ms))
        thorough = by is FoundBy.RECHECK
        found = contiguous_prefix(
            head,
            rows,
            scan_time.cutoff,
            self.pending_holes,
            scan_time.now_ms,
            thorough=thorough,
            deleted_to=final.deleted_to,
        )
        if found.full:
            self.full.add(pid)
            self.pending_holes.blocked.add(pid)
        elif found.taken:
            self.pending_holes.blocked.discard(pid)
        reached = max(head.last, rows[-1].sequence_nr if rows else 0)
        if found.missing is not None:
            self.pending_holes.missing(pid, found.missing, reached - 1, last, read_ms)
        elif reached < last and not final.more and by is not FoundBy.SWEEP:
            # The index lists the event. A sweep's number may belong to an event that was never
            # written.
            self.pending_holes.missing_at_end(pid, (reached + 1, last), read_ms)
        if thorough:
            fruitless = found.missing is not None or not rows
            self.pending_holes.rechecked(pid, scan_time.now_ms, fruitless=fruitless)
        return found.taken
