"""The collector fetches little more than it returns."""

import pytest

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.collector import EventCollector
from bridge.core.watermark.pending_holes import PendingHoles
from bridge.core.watermark.requests import EventRange, EventsRead, ReadEvents, leading_ranges

_RANGES = [EventRange(pid, 3, 5) for pid in "abcdefgh"]


@pytest.mark.parametrize(("max_rows", "count"), [(0, 1), (5, 1), (6, 2), (24, 8), (99, 8)])
def test_leading_ranges_fit_into_the_limit_but_are_at_least_one(max_rows: int, count: int) -> None:
    assert leading_ranges(_RANGES, max_rows) == _RANGES[:count]


def test_a_partly_filled_page_is_completed_with_only_the_ranges_that_fit() -> None:
    collector = EventCollector(PageLimits(13, 1_000), lambda _: True, PendingHoles(0))
    response = EventsRead([JournalRow("p", 1, b"", (), 0, None, None, (), ())] * 3, False)
    reads = collector._read(_RANGES, thorough=False)
    assert next(reads) == ReadEvents(_RANGES)
    assert reads.send([response] * 2) == ReadEvents(_RANGES[2:4])
    assert reads.send([response] * 2) == ReadEvents(_RANGES[4:5])
    with pytest.raises(StopIteration):
        reads.send([response])
