"""The published head of an entity, which gives exactly-once publishing from an unordered store.

An event whose sequence number is already published is a duplicate, however late it appears. The
next event is the one after the head. Neither decision depends on time.
"""

from typing import NamedTuple

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import SortKey

__all__ = ["MAX_HOLES", "NOTHING_PUBLISHED", "PublishedHead"]

MAX_HOLES = 200
"""Most ranges of expired sequence numbers per entity. At the limit the entity waits, because a late
event in a forgotten hole would be lost.
"""


class PublishedHead(NamedTuple):
    """The published sequence numbers of an entity: all up to `last`, except the holes.

    Attributes:
        last: the highest published, parked or deleted sequence number; 0 if there is none.
        holes: lower sequence numbers that expired unseen. An event that appears in a hole is
            published as late.
    """

    last: int = 0
    holes: IdRanges = NO_IDS

    def took(self, number: int) -> bool:
        """Return whether the event with this sequence number is published."""
        return number <= self.last and number not in self.holes

    def taking(self, number: int) -> PublishedHead:
        """Return the head after publishing the next event, or an event in a hole.

        Raises:
            ValueError: the event is already published, or is not the next.
        """
        if number == self.last + 1:
            return PublishedHead(number, self.holes)
        if number in self.holes:
            return PublishedHead(self.last, self.holes - IdRanges.between(number, number))
        raise ValueError(f"event {number} does not directly follow {self}")

    def passing(self, number: int) -> PublishedHead:
        """Return the head after all sequence numbers up to `number` have expired."""
        return PublishedHead(number, self.holes | IdRanges.between(self.last + 1, number))

    def deleted_to(self, number: int) -> PublishedHead:
        """Return the head after all events up to `number` were deleted, so that none can appear."""
        return PublishedHead(max(self.last, number), self.holes.above(number))

    @property
    def bounds(self) -> list[int]:
        """The first and last sequence number of each hole, flattened."""
        return [number for hole in self.holes.ranges for number in hole]

    def sort_key(self, count: int) -> SortKey:
        """Encode the head as the sort key of the `count`th row of a page, which produced it."""
        return (count, self.last, *self.bounds)

    @classmethod
    def at(cls, sort_key: SortKey) -> PublishedHead:
        """Decode the head from the result of `sort_key`."""
        _, last, *bounds = map(int, sort_key)
        return cls(last, IdRanges(tuple(zip(bounds[::2], bounds[1::2], strict=True))))


NOTHING_PUBLISHED = PublishedHead()
