"""What is published of one entity: the state that makes a store without an order exact.

An event whose number is taken is a repetition, however late it shows up again; the next one is the
one behind the head. Nothing else has to be known about time.
"""

from typing import NamedTuple

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import SortKey

__all__ = ["MAX_HOLES", "NOTHING_PUBLISHED", "PublishedHead"]

MAX_HOLES = 200
"""Ranges of numbers passed per entity; one with more waits, for what comes late would be lost."""


class PublishedHead(NamedTuple):
    """Numbers of an entity that are taken: all up to `last` but the holes.

    Attributes:
        last: the highest number that was published (or parked); 0: none.
        holes: numbers below it that were given up before they were seen. One that shows up after
            all is published late.
    """

    last: int = 0
    holes: IdRanges = NO_IDS

    def took(self, number: int) -> bool:
        """Whether the event with this number is published."""
        return number <= self.last and number not in self.holes

    def taking(self, number: int) -> "PublishedHead":
        """The head once the next event, or one from a hole, is published.

        Raises:
            ValueError: the number is taken, or there are others before it.
        """
        if number == self.last + 1:
            return PublishedHead(number, self.holes)
        if number in self.holes:
            return PublishedHead(self.last, self.holes - IdRanges.between(number, number))
        raise ValueError(f"event {number} is not the next one behind {self}")

    def passing(self, number: int) -> "PublishedHead":
        """The head once all numbers up to this one are given up."""
        return PublishedHead(number, self.holes | IdRanges.between(self.last + 1, number))

    def deleted_to(self, number: int) -> "PublishedHead":
        """The head without holes up to this number: their events are gone, and cannot show up."""
        return PublishedHead(self.last, self.holes.above(number))

    @property
    def bounds(self) -> list[int]:
        """The first and the last number of each hole."""
        return [number for hole in self.holes.ranges for number in hole]

    def place(self, count: int) -> SortKey:
        """The place of the row that leads to this head, and is the `count`th of its page."""
        return (count, self.last, *self.bounds)

    @classmethod
    def at(cls, place: SortKey) -> "PublishedHead":
        """The head that a place stands for."""
        _, last, *bounds = map(int, place)
        return cls(last, IdRanges(tuple(zip(bounds[::2], bounds[1::2], strict=True))))


NOTHING_PUBLISHED = PublishedHead()
