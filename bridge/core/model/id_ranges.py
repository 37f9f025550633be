"""Sets of row ids, held as ranges: ids that are missing mostly lie side by side."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

__all__ = ["NO_IDS", "IdRange", "IdRanges"]

IdRange = tuple[int, int]
"""First and last id."""


@dataclass(frozen=True, slots=True)
class IdRanges:
    """A set of integers; `ranges` rise, and between two of them at least one id is left out."""

    ranges: tuple[IdRange, ...] = ()

    def __post_init__(self) -> None:
        """Guard what the algebra relies on."""
        before = None
        for first, last in self.ranges:
            if first > last or (before is not None and first <= before + 1):
                raise ValueError(f"not a set of ids: {first} to {last} behind {before}")
            before = last

    @classmethod
    def between(cls, first: int, last: int) -> "IdRanges":
        """All ids from `first` to `last`; none when they are the wrong way round."""
        return cls(((first, last),)) if first <= last else NO_IDS

    @classmethod
    def of(cls, ids: Sequence[int]) -> "IdRanges":
        """These ids, given in rising order."""
        if not ids:
            return NO_IDS
        if ids[-1] - ids[0] == len(ids) - 1:  # nearly always, and this runs for every page
            return cls(((ids[0], ids[-1]),))
        return cls(tuple(_joined((id_, id_) for id_ in ids)))

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, id_: int) -> bool:
        at = bisect_right(self.ranges, id_, key=lambda one: one[0]) - 1
        return at >= 0 and id_ <= self.ranges[at][1]

    @property
    def size(self) -> int:
        """How many ids there are."""
        return sum([last - first + 1 for first, last in self.ranges])

    def __or__(self, other: "IdRanges") -> "IdRanges":
        if not self.ranges or not other.ranges:
            return self if self.ranges else other
        return IdRanges(tuple(_joined(sorted([*self.ranges, *other.ranges]))))

    def __sub__(self, other: "IdRanges") -> "IdRanges":
        if not self.ranges or not other.ranges:
            return self
        return IdRanges(tuple(_left(self.ranges, other.ranges)))

    def __and__(self, other: "IdRanges") -> "IdRanges":
        return self - (self - other)

    def up_to(self, id_: int) -> "IdRanges":
        """Those not greater than `id_`."""
        kept = [(first, min(last, id_)) for first, last in self.ranges if first <= id_]
        return IdRanges(tuple(kept))

    def above(self, id_: int) -> "IdRanges":
        """Those greater than `id_`."""
        kept = [(max(first, id_ + 1), last) for first, last in self.ranges if last > id_]
        return IdRanges(tuple(kept))


NO_IDS = IdRanges()


def _joined(ranges: Iterable[IdRange]) -> Iterator[IdRange]:
    """Ranges that rise by their first id, those that touch made one."""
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


def _left(ranges: Sequence[IdRange], taken: Sequence[IdRange]) -> Iterator[IdRange]:
    """What remains of `ranges` without `taken`."""
    at = 0
    for begin, last in ranges:
        first = begin
        while at < len(taken) and taken[at][1] < first:
            at += 1
        behind = at
        while behind < len(taken) and taken[behind][0] <= last:
            if taken[behind][0] > first:
                yield first, taken[behind][0] - 1
            first = taken[behind][1] + 1
            behind += 1
        if first <= last:
            yield first, last
        at = max(at, behind - 1)
