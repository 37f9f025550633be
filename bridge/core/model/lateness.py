"""How long after their own times events could be seen: a histogram small enough for a cursor."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

__all__ = ["LatenessHistogram", "bucket_ms"]

_REMEMBERED = 200_000
"""Samples at which all counts are halved, so that last month's trouble fades."""

_FINEST_MS = 10


def bucket_ms(lateness_ms: int) -> int:
    """The upper bound of a time's bucket: the time rounded up to one significant digit."""
    lateness_ms = max(lateness_ms, _FINEST_MS)
    step: int = 10 ** (len(str(lateness_ms)) - 1)
    return -(-lateness_ms // step) * step


@dataclass(frozen=True, slots=True)
class LatenessHistogram:
    """The distribution of recent samples.

    Attributes:
        buckets: (upper bound in ms, samples) by rising bounds; none is empty.
    """

    buckets: tuple[tuple[int, int], ...] = ()

    @classmethod
    def of(cls, samples_ms: Iterable[int]) -> "LatenessHistogram":
        """The distribution of these samples."""
        return cls(tuple(sorted(Counter(map(bucket_ms, samples_ms)).items())))

    def __add__(self, other: "LatenessHistogram") -> "LatenessHistogram":
        counts = Counter(dict(self.buckets)) + Counter(dict(other.buckets))
        if counts.total() > _REMEMBERED:
            counts = +Counter({bound: count // 2 for bound, count in counts.items()})
        return LatenessHistogram(tuple(sorted(counts.items())))

    @property
    def samples(self) -> int:
        """How many it stands for."""
        return sum(count for _, count in self.buckets)

    def within_ms(self, per_mille: int) -> int:
        """The time within which so many of a thousand events were seen; 0 without samples."""
        left = self.samples * per_mille
        for bound_ms, count in self.buckets:
            left -= count * 1_000
            if left <= 0:
                return bound_ms
        return 0
