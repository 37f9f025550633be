"""From events that a look wants to those that can be published, and to doubts about the rest."""

from collections import defaultdict
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.published_head import PublishedHead
from bridge.core.watermark.contiguous import ReadyEvent, contiguous_prefix
from bridge.core.watermark.first_seen import FirstSeenTimes
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.read_ahead import ReadAhead
from bridge.core.watermark.requests import EventRange, EventsRead, GetTime, ReadEvents, StoreRequest
from bridge.core.watermark.scan import ScanTime

__all__ = ["EventCollector"]


class EventCollector:
    """What the looks of one shard know together.

    Attributes:
        limits: of a page.
        owns: whether the shard publishes an entity.
        full: entities that wait for good, as they have too many holes.
    """

    def __init__(
        self, limits: PageLimits, owns: Callable[[str], bool], doubts: PendingHoles
    ) -> None:
        self.limits = limits
        self.owns = owns
        self.doubts = doubts
        self.ahead = ReadAhead()
        self.sightings = FirstSeenTimes()
        self.full: set[str] = set()

    def take(
        self,
        ranges: Sequence[EventRange],
        heads: Mapping[str, PublishedHead],
        by: FoundBy,
        moment: ScanTime,
    ) -> Generator[StoreRequest, Any, tuple[Sequence[ReadyEvent], set[str]]]:
        """Read events; returns a page of them by their times, and the entities left unfinished."""
        while ranges:
            answers = yield from self._read(ranges, thorough=by is FoundBy.DOUBT)
            read_ms: float = yield GetTime()
            parts: dict[str, list[tuple[EventRange, EventsRead]]] = defaultdict(list)
            for wanted, answer in zip(ranges, answers, strict=False):
                parts[wanted.persistence_id].append((wanted, answer))
            taken = [
                one
                for pid, read in parts.items()
                for one in self._continue(heads[pid], read, by, moment, read_ms)
            ]
            if taken:
                taken.sort(key=lambda one: (one.time_ms, *one.row[:2]))
                count = len(cut_page([one.row for one in taken], self.limits)[0])
                left = {one.row.persistence_id for one in taken[count:]}
                left.update(one[0] for one, read in zip(ranges, answers, strict=False) if read.more)
                left.update(one.persistence_id for one in ranges[len(answers) :])
                return taken[:count], left
            ranges = ranges[len(answers) :]
        return (), set()

    def _read(
        self, ranges: Sequence[EventRange], *, thorough: bool
    ) -> Generator[StoreRequest, Any, list[EventsRead]]:
        """Answers for the first ranges, until they fill a page: only a page is sorted by time."""
        answers: list[EventsRead] = []
        rows, size = self.limits.max_rows, self.limits.max_bytes
        while len(answers) < len(ranges) and rows > 0 and size > 0:
            some: Sequence[EventsRead] = yield ReadEvents(ranges[len(answers) :], thorough)
            answers += some
            sizes = [len(row.payload or b"") for answer in some for row in answer.rows]
            rows, size = rows - len(sizes), size - sum(sizes)
        return answers

    def _continue(
        self,
        head: PublishedHead,
        read: Sequence[tuple[EventRange, EventsRead]],
        by: FoundBy,
        moment: ScanTime,
        read_ms: float,
    ) -> Sequence[ReadyEvent]:
        """What follows one entity's head.

        A number is missing from the end of the read that first missed it (`read_ms`) to the
        beginning of the last one: a slow store does not shorten the wait.
        """
        (pid, _, last), final = read[-1]
        rows = [row for _, answer in read for row in answer.rows]
        missed = [(r.timestamp_ms, *r[:2]) for r in rows if r.timestamp_ms < moment.missed_ms]
        if missed:
            self.sightings.note(missed, moment.store_ms_at(read_ms))
        found = contiguous_prefix(
            head,
            rows,
            moment.ripeness,
            self.doubts,
            moment.now_ms,
            thorough=by is FoundBy.DOUBT,
            deleted_to=final.deleted_to,
        )
        if found.full:
            self.full.add(pid)
            self.doubts.blocked.add(pid)
        elif found.taken:
            self.doubts.blocked.discard(pid)
        reached = max(head.last, rows[-1].sequence_nr if rows else 0)
        if found.missing is not None:
            self.doubts.missing(pid, found.missing, reached - 1, last, read_ms)
        elif by is not FoundBy.SWEEP and not final.more and reached < last:
            # The index has it. The store's own number may be that of an event never written.
            self.doubts.awaited(pid, (reached + 1, last), read_ms)
        if by is FoundBy.DOUBT:
            in_vain = found.missing is not None or not rows
            self.doubts.looked_at(pid, moment.now_ms, in_vain=in_vain)
        return found.taken
