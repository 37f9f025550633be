"""Which events of an entity are to be read, given its head and what a store knows of it."""

from collections.abc import Iterable

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.published_head import PublishedHead
from bridge.core.watermark.requests import EventRange

__all__ = ["unpublished_among", "unpublished_up_to"]


def unpublished_among(
    pid: str, head: PublishedHead, numbers: Iterable[int]
) -> Iterable[EventRange]:
    """The events with these numbers that are not published, and all that precede them."""
    found = sorted({number for number in numbers if not head.took(number)})
    below = IdRanges.of([number for number in found if number < head.last])
    yield from (EventRange(pid, first, last) for first, last in below.ranges)
    if found and found[-1] > head.last:
        yield EventRange(pid, head.last + 1, found[-1])


def unpublished_up_to(pid: str, head: PublishedHead, last: int) -> Iterable[EventRange]:
    """The events up to the last one that are not published, those given up among them."""
    if head.holes:
        yield from (EventRange(pid, *hole) for hole in head.holes.ranges)
    if last > head.last:
        yield EventRange(pid, head.last + 1, last)
