"""The ranges of an entity's events to fetch, given its published head."""

from collections.abc import Collection, Iterable

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.published_head import PublishedHead
from bridge.core.watermark.requests import EventRange

__all__ = ["unpublished_among", "unpublished_up_to"]


def unpublished_among(
    pid: str, head: PublishedHead, numbers: Collection[int]
) -> Iterable[EventRange]:
    """Yield ranges for the unpublished `numbers`, and for all between the head and them."""
    if head.holes:
        in_holes = IdRanges.of(sorted({number for number in numbers if number in head.holes}))
        yield from (EventRange(pid, first, last) for first, last in in_holes.ranges)
    if (highest := max(numbers, default=0)) > head.last:
        yield EventRange(pid, head.last + 1, highest)


def unpublished_up_to(pid: str, head: PublishedHead, last: int) -> Iterable[EventRange]:
    """Yield ranges for all unpublished events up to `last`, including the holes."""
    if head.holes:
        yield from (EventRange(pid, *hole) for hole in head.holes.ranges)
    if last > head.last:
        yield EventRange(pid, head.last + 1, last)
