"""Sets of row ids and other numbers, stored as ranges because they are mostly adjacent."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import itemgetter

__all__ = ["NO_IDS", "IdRange", "IdRanges", "in_ranges", "merged"]

IdRange = tuple[int, int]
"""First and last id."""

_FIRST = itemgetter(0)


@dataclass(frozen=True, slots=True)
class IdRanges:
    """A set of integers. `ranges` are sorted, and neither overlap nor touch."""

    ranges: tuple[IdRange, ...] = ()

    def __post_init__(self) -> None:
        """Check the invariant that the set operations rely on."""
        before = None
        for first, last in self.ranges:
            if first > last or (before is not None and first <= before + 1):
                raise ValueError(f"not a set of ids: {first} to {last} after {before}")
            before = last

    @classmethod
    def between(cls, first: int, last: int) -> IdRanges:
        """Return all ids from `first` to `last`; empty if `first` is greater."""
        return cls(((first, last),)) if first <= last else NO_IDS

    @classmethod
    def of(cls, ids: Sequence[int]) -> IdRanges:
        """Return the set of `ids`, which must be sorted."""
        if not ids:
            return NO_IDS
        if ids[-1] - ids[0] == len(ids) - 1:  # nearly always, and this runs for every page
            return cls(((ids[0], ids[-1]),))
        return cls(merged((id_, id_) for id_ in ids))

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, id_: int) -> bool:
        return in_ranges(self.ranges, id_)

    @property
    def size(self) -> int:
        """The number of ids."""
        return sum([last - first + 1 for first, last in self.ranges])

    def __or__(self, other: IdRanges) -> IdRanges:
        if not self.ranges or not other.ranges:
            return self if self.ranges else other
        return IdRanges(merged([*self.ranges, *other.ranges]))

    def __sub__(self, other: IdRanges) -> IdRanges:
        if not self.ranges or not other.ranges:
            return self
        return IdRanges(tuple(_difference(self.ranges, other.ranges)))

    def __and__(self, other: IdRanges) -> IdRanges:
        return self - (self - other)

    def up_to(self, id_: int) -> IdRanges:
        """Return the ids not greater than `id_`."""
        kept = [(first, min(last, id_)) for first, last in self.ranges if first <= id_]
        return IdRanges(tuple(kept))

    def above(self, id_: int) -> IdRanges:
        """Return the ids greater than `id_`."""
        kept = [(max(first, id_ + 1), last) for first, last in self.ranges if last > id_]
        return IdRanges(tuple(kept))


NO_IDS = IdRanges()


def in_ranges(ranges: Sequence[IdRange], id_: int) -> bool:
    """Return whether one of the sorted ranges contains `id_`."""
    at = bisect_right(ranges, id_, key=_FIRST) - 1
    return at >= 0 and id_ <= ranges[at][1]


def merged(ranges: Iterable[IdRange]) -> tuple[IdRange, ...]:
    """Sort ranges, and merge those that overlap or touch."""
    found: list[IdRange] = []
    for first, last in sorted(ranges):
        if not found or first > found[-1][1] + 1:
            found.append((first, last))
        elif last > found[-1][1]:
            found[-1] = (found[-1][0], last)
    return tuple(found)


def _difference(ranges: Sequence[IdRange], removed: Sequence[IdRange]) -> Iterator[IdRange]:
    """Yield `ranges` minus `removed`."""
    at = 0
    for begin, last in ranges:
        first = begin
        while at < len(removed) and removed[at][1] < first:
            at += 1
        overlap = at
        while overlap < len(removed) and removed[overlap][0] <= last:
            if removed[overlap][0] > first:
                yield first, removed[overlap][0] - 1
            first = removed[overlap][1] + 1
            overlap += 1
        if first <= last:
            yield first, last
        at = max(at, overlap - 1)
