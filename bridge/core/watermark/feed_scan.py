"""Following a store's change feed, which tells events in the order of their commits."""

from collections.abc import Generator, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.paging import cut_page
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.contiguous import ReadyEvent
from bridge.core.watermark.requests import FeedLost, FeedRead, GetTime, ReadFeed, StoreRequest
from bridge.core.watermark.scan import Scan, ScanResult, ScanTime

__all__ = ["FeedScan"]


class FeedScan:
    """Those of one shard. The heads still decide: the feed may repeat events, or leave some out.

    Attributes:
        asked: how often the feed was read.
        drained_at: the number of the last read that came to its end and is taken.
        lost: the feed cannot be read on.
    """

    def __init__(self, delay_ms: int, taker: EventCollector) -> None:
        self._delay_ms = delay_ms
        self._taker = taker
        self._left: FeedRead | None = None
        self.asked = self.drained_at = 0
        self.lost = False

    def look(self, position: WatermarkPosition, moment: ScanTime) -> Scan:
        """The next events of the feed; its place moves once all of an answer are taken."""
        read: FeedRead | FeedLost | None = self._left
        if read is None:
            self.asked += 1
            read = yield ReadFeed(position.feed)
        if not isinstance(read, FeedRead):
            self.lost = True
            return ScanResult(position, busy=True)
        taken, left = yield from self._take(read.rows)
        self._left = replace(read, rows=left) if left else None
        if left:
            return ScanResult(position, taken, busy=True)
        if read.drained:
            self.drained_at = self.asked
            # Should the feed be lost, the index need not be looked through from further back.
            watermark = (moment.store_ms - self._delay_ms, "", 0)
            position = replace(position, after=max(position.after or watermark, watermark))
        return ScanResult(replace(position, feed=read.end), taken, busy=not read.drained)

    def _take(
        self, told: Sequence[JournalRow]
    ) -> Generator[StoreRequest, Any, tuple[list[ReadyEvent], list[JournalRow]]]:
        """Of a page of rows those that continue their entities, and the rows beyond the page."""
        owned = [row for row in told if self._taker.owns(row.persistence_id)]
        heads = yield from self._taker.ahead.heads(dict.fromkeys(row[0] for row in owned))
        new = [row for row in owned if not heads[row.persistence_id].took(row.sequence_nr)]
        rows, _ = cut_page(new, self._taker.limits)
        now_ms: float = yield GetTime()
        taken = []
        for row in rows:
            pid, number = row[:2]
            head = heads[pid]
            if number > head.last + 1:
                self._taker.doubts.heard_of(pid, (head.last + 1, number - 1), now_ms)
            elif not head.took(number):
                heads[pid] = head.taking(number)
                taken.append(
                    ReadyEvent(row.timestamp_ms, row, heads[pid], number < head.last, None)
                )
        return taken, new[len(rows) :]
