"""Reads a store's change feed, which delivers events in commit order."""

import math
from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.discovery_stats import FoundBy
from bridge.core.model.paging import cut_page
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import ReadyEvent, next_event
from bridge.core.watermark.requests import (
    EventRange,
    FeedLost,
    FeedRead,
    GetTime,
    ReadFeed,
    StoreRequest,
)
from bridge.core.watermark.scan import Scan, ScanResult, ScanTime

__all__ = ["FeedScan"]


class FeedScan:
    """One shard's feed reader. The feed may repeat or omit events, so the heads still decide.

    Attributes:
        reads: the number of reads from the feed.
        drained_at: the number of the last read that reached the feed's end and was fully consumed.
        delivered_ms: when that read began, on the monotonic clock. The feed has delivered all
            events that were written before.
        lost: the feed cannot be resumed.
    """

    def __init__(self, delay_ms: int, collector: EventCollector) -> None:
        self._delay_ms = delay_ms
        self._collector = collector
        self._left: FeedRead | None = None
        self.reads = self.drained_at = 0
        self._read_at_ms = self.delivered_ms = -math.inf
        self._gaps_read: set[str] = set()
        self.lost = False

    def scan(self, position: WatermarkPosition, scan_time: ScanTime) -> Scan:
        """Return the next events. The resume token advances once a response is fully consumed."""
        read: FeedRead | FeedLost | None = self._left
        if read is None:
            self.reads += 1
            self._read_at_ms = scan_time.now_ms
            self._gaps_read.clear()
            read = yield ReadFeed(position.feed)
        if not isinstance(read, FeedRead):
            self.lost = True
            return ScanResult(position, busy=True)
        taken, left = yield from self._take(read.rows, scan_time)
        self._left = replace(read, rows=left) if left else None
        if left:
            return ScanResult(position, taken, busy=True)
        if read.drained:
            self.drained_at, self.delivered_ms = self.reads, self._read_at_ms
            # If the feed is lost, the index scan can start here.
            watermark = (scan_time.store_ms - self._delay_ms, "", 0)
            position = replace(position, after=max(position.after or watermark, watermark))
        return ScanResult(replace(position, feed=read.end), taken, busy=not read.drained)

    def _take(
        self, delivered: Sequence[JournalRow], scan_time: ScanTime
    ) -> Generator[StoreRequest, Any, tuple[Sequence[ReadyEvent], list[JournalRow]]]:
        """Return the publishable events among the first page of rows, and the remaining rows."""
        owned = [row for row in delivered if self._collector.owns(row.persistence_id)]
        heads = yield from self._collector.ahead.heads({row[0]: None for row in owned})
        new = [row for row in owned if not heads[row.persistence_id].took(row.sequence_nr)]
        rows, _ = cut_page(new, self._collector.limits)
        now_ms: float = yield GetTime()
        taken: list[ReadyEvent] = []
        for count, row in enumerate(rows):
            pid, number = row.persistence_id, row.sequence_nr
            head = heads[pid]
            if number == head.last + 1:
                event = next_event(head, row, row.timestamp_ms)
            elif number > head.last and self._may_follow_a_deletion(pid):
                # The row stays for the next page, so the resume token does not pass it.
                return taken or (yield from self._read_gap(row, head, scan_time)), new[count:]
            elif number > head.last:
                self._collector.pending_holes.note_unread(pid, (head.last + 1, number - 1), now_ms)
                continue
            elif head.took(number):
                continue
            else:
                event = ReadyEvent(row.timestamp_ms, row, head.taking(number), True, None)
            heads[pid] = event.head
            taken.append(event)
        return taken, new[len(rows) :]

    def _may_follow_a_deletion(self, persistence_id: str) -> bool:
        return self._collector.records_deletions and persistence_id not in self._gaps_read

    def _read_gap(
        self, row: JournalRow, head: PublishedHead, scan_time: ScanTime
    ) -> Generator[StoreRequest, Any, Sequence[ReadyEvent]]:
        """Return the events between the head and a delivered row, and pass the deleted ones.

        It would be simpler to drop the row and let a recheck find it. But by then the application
        may have deleted it too.
        """
        pid, collector = row.persistence_id, self._collector
        gap = EventRange(pid, head.last + 1, row.sequence_nr - 1)
        deletions = yield from collector.deletions([pid], scan_time)
        # The feed is in commit order, so it has nothing more from before this row.
        scan_time = replace(scan_time, delivered_ms=math.inf)
        taken, _ = yield from collector.take([gap], {pid: head}, FoundBy.FEED, scan_time, deletions)
        if not (taken or collector.deleted.heads):
            self._gaps_read.add(pid)
        return taken
