"""Fetches the events that a scan found, and records the sequence numbers that are missing."""

from collections import defaultdict
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.published_head import NOTHING_PUBLISHED, PublishedHead
from bridge.core.watermark.contiguous import ReadyEvent, contiguous_prefix
from bridge.core.watermark.deletions import NO_DELETIONS, DeletedEvents, KnownDeletions
from bridge.core.watermark.first_seen import FirstSeenTimes
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.requests import (
    DeletionsRead,
    EventRange,
    EventsRead,
    GetTime,
    ReadDeletions,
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

    def tidy(self) -> Generator[StoreRequest, Any]:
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
        records_deletions: the store records how far each entity's events are deleted.
        deleted: collects the heads that move past deleted events, for the next page.
    """

    def __init__(
        self,
        limits: PageLimits,
        owns: Callable[[str], bool],
        pending_holes: PendingHoles,
        *,
        records_deletions: bool = False,
    ) -> None:
        self.limits = limits
        self.owns = owns
        self.pending_holes = pending_holes
        self.records_deletions = records_deletions
        self.ahead = ReadAhead()
        self.first_seen = FirstSeenTimes()
        self.full: set[str] = set()
        self.deleted = DeletedEvents(pending_holes)

    def deletions(
        self, persistence_ids: Collection[str], scan_time: ScanTime
    ) -> Generator[StoreRequest, Any, KnownDeletions]:
        """Read the deletions for `take`. A deletion must be read before the events that it covers.

        Otherwise an event could be written and marked as deleted between the two reads, and count
        as lost although the store still has it.
        """
        if not (self.records_deletions and persistence_ids):
            return NO_DELETIONS
        found: DeletionsRead = yield ReadDeletions(list(persistence_ids))
        read_ms: float = yield GetTime()
        delivered_ms = scan_time.monotonic_ms_at(found.delivered_ms)
        return KnownDeletions(found.by_entity, read_ms, delivered_ms)

    def take(
        self,
        ranges: Sequence[EventRange],
        heads: Mapping[str, PublishedHead],
        by: FoundBy,
        scan_time: ScanTime,
        deletions: KnownDeletions = NO_DELETIONS,
    ) -> Generator[StoreRequest, Any, tuple[Sequence[ReadyEvent], set[str]]]:
        """Return up to one page of publishable events, by time, and the entities with more."""
        if deletions.by_entity:
            ranges, heads = self.deleted.skip_before_init(ranges, heads, deletions, scan_time)
        while ranges:
            responses = yield from self._read(ranges, thorough=by is FoundBy.RECHECK)
            read_ms: float = yield GetTime()
            parts: dict[str, list[tuple[EventRange, EventsRead]]] = defaultdict(list)
            for wanted, response in zip(ranges, responses, strict=False):
                parts[wanted.persistence_id].append((wanted, response))
            taken = [
                event
                for pid, read in parts.items()
                for event in self._continue(heads[pid], read, by, scan_time, read_ms, deletions)
            ]
            if taken or self.deleted.heads:
                taken.sort()
                count = len(cut_page([event.row for event in taken], self.limits)[0])
                left = {event.row.persistence_id for event in taken[count:]}
                left.update(
                    wanted.persistence_id
                    for wanted, response in zip(ranges, responses, strict=False)
                    if response.more
                )
                left.update(unread.persistence_id for unread in ranges[len(responses) :])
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
        deletions: KnownDeletions,
    ) -> Sequence[ReadyEvent]:
        """Return the events that follow one entity's head, and update its pending hole.

        A sequence number counts as missing from the end of the first read that missed it
        (`read_ms`) to the start of the latest, so a slow store does not shorten the wait.
        """
        (pid, _, last), final = read[-1]
        rows = final.rows if len(read) == 1 else [row for _, part in read for row in part.rows]
        if self.first_seen.watching:
            missed = [row for row in rows if row.timestamp_ms < scan_time.missed_ms]
            keys = [(row.timestamp_ms, row.persistence_id, row.sequence_nr) for row in missed]
            self.first_seen.note(keys, scan_time.store_ms_at(read_ms))
        head = self.deleted.pass_missing(pid, head, rows, last, deletions, scan_time)
        deleted_to = deletions.deleted_to(pid)
        thorough = by is FoundBy.RECHECK
        found = contiguous_prefix(
            head,
            rows,
            scan_time.cutoff,
            self.pending_holes,
            scan_time.now_ms,
            thorough=thorough and head.last >= deleted_to,  # deleted events do not expire
        )
        if found.full:
            self.full.add(pid)
            self.pending_holes.blocked.add(pid)
        elif found.taken:
            self.pending_holes.blocked.discard(pid)
        reached = max(head.last, rows[-1].sequence_nr if rows else 0)
        missing_at_end = (reached + 1, last) if reached < last and not final.more else None
        gap = found.missing or missing_at_end
        self.pending_holes.deleted.discard(pid)
        if gap is not None and gap[0] <= deleted_to:
            self.pending_holes.note_deleted(pid, gap, last, read_ms)
        elif found.missing is not None:
            self.pending_holes.missing(pid, found.missing, reached - 1, last, read_ms)
        elif missing_at_end is not None and by is not FoundBy.SWEEP:
            # The index lists the event. A sweep's number may belong to an event that was never
            # written.
            self.pending_holes.missing_at_end(pid, missing_at_end, read_ms)
        if thorough:
            fruitless = found.missing is not None or not rows
            self.pending_holes.rechecked(pid, scan_time.now_ms, fruitless=fruitless)
        return found.taken
