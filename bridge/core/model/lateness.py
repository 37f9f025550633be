"""A histogram of the delay between an event's timestamp and its visibility; fits in a cursor."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

__all__ = ["LatenessHistogram", "bucket_ms"]

_MAX_SAMPLES = 200_000
"""At this many samples all counts are halved, so that old incidents fade."""

_FINEST_MS = 10


def bucket_ms(lateness_ms: int) -> int:
    """Return the upper bound of the bucket: the value rounded up to one significant digit."""
    lateness_ms = max(lateness_ms, _FINEST_MS)
    step: int = 10 ** (len(str(lateness_ms)) - 1)
    return -(-lateness_ms // step) * step


@dataclass(frozen=True, slots=True)
class LatenessHistogram:
    """The distribution of recent samples.

    Attributes:
        buckets: (upper bound in ms, samples), sorted by bound; none is empty.
    """

    buckets: tuple[tuple[int, int], ...] = ()

    @classmethod
    def of(cls, samples_ms: Iterable[int]) -> LatenessHistogram:
        """Build the histogram of these samples."""
        return cls(tuple(sorted(Counter(map(bucket_ms, samples_ms)).items())))

    def __add__(self, other: LatenessHistogram) -> LatenessHistogram:
        counts = Counter(dict(self.buckets)) + Counter(dict(other.buckets))
        if counts.total() > _MAX_SAMPLES:
            counts = +Counter({bound: count // 2 for bound, count in counts.items()})
        return LatenessHistogram(tuple(sorted(counts.items())))

    @property
    def samples(self) -> int:
        """The number of samples."""
        return sum(count for _, count in self.buckets)

    def within_ms(self, per_mille: int) -> int:
        """Return the quantile `per_mille` / 1000 in ms; 0 without samples."""
        left = self.samples * per_mille
        for bound_ms, count in self.buckets:
            left -= count * 1_000
            if left <= 0:
                return bound_ms
        return 0
