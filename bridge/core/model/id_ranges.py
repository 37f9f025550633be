"""Sets of row ids, stored as ranges because missing ids are mostly adjacent."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

__all__ = ["NO_IDS", "IdRange", "IdRanges"]

IdRange = tuple[int, int]
"""First and last id."""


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
    def between(cls, first: int, last: int) -> "IdRanges":
        """Return all ids from `first` to `last`; empty if `first` is greater."""
        return cls(((first, last),)) if first <= last else NO_IDS

    @classmethod
    def of(cls, ids: Sequence[int]) -> "IdRanges":
        """Return the set of `ids`, which must be sorted."""
        if not ids:
            return NO_IDS
        if ids[-1] - ids[0] == len(ids) - 1:  # nearly always, and this runs for every page
            return cls(((ids[0], ids[-1]),))
        return cls(tuple(_merged((id_, id_) for id_ in ids)))

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, id_: int) -> bool:
        at = bisect_right(self.ranges, id_, key=lambda id_range: id_range[0]) - 1
        return at >= 0 and id_ <= self.ranges[at][1]

    @property
    def size(self) -> int:
        """The number of ids."""
        return sum([last - first + 1 for first, last in self.ranges])

    def __or__(self, other: "IdRanges") -> "IdRanges":
        if not self.ranges or not other.ranges:
            return self if self.ranges else other
        return IdRanges(tuple(_merged(sorted([*self.ranges, *other.ranges]))))

    def __sub__(self, other: "IdRanges") -> "IdRanges":
        if not self.ranges or not other.ranges:
            return self
        return IdRanges(tuple(_difference(self.ranges, other.ranges)))

    def __and__(self, other: "IdRanges") -> "IdRanges":
        return self - (self - other)

    def up_to(self, id_: int) -> "IdRanges":
        """Return the ids not greater than `id_`."""
        kept = [(first, min(last, id_)) for first, last in self.ranges if first <= id_]
        return IdRanges(tuple(kept))

    def above(self, id_: int) -> "IdRanges":
        """Return the ids greater than `id_`."""
        kept = [(max(first, id_ + 1), last) for first, last in self.ranges if last > id_]
        return IdRanges(tuple(kept))


NO_IDS = IdRanges()


def _merged(ranges: Iterable[IdRange]) -> Iterator[IdRange]:
    """Merge overlapping and adjacent ranges, which must be sorted by their first id."""
    held: IdRange | None = None
    for first, last in ranges:
        if held is None:
            held = (first, last)
        elif first <= held[1] + 1:
            held = (held[0], max(held[1], last))
        else:
            yield held
            held = (first, last)
    if held is not None:
        yield held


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
