"""Select the entities to compare: all, a sample bucket, or some by name. No I/O.

Buckets use the same hash as Kafka's partitioner. So a bucket lies in few partitions of each topic,
and the other partitions need not be read.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import ceil, gcd

from bridge.core.model.murmur2 import partition_of

__all__ = ["Selection", "bucket_count"]

_ROUNDING = 1e-9


@dataclass(frozen=True, slots=True)
class Selection:
    """A subset of a journal's entities.

    Attributes:
        bucket, buckets: the selected sample bucket, from 0, and their number. With 0 buckets, only
            the named entities are selected.
        named: the record keys of entities that are selected in addition.
    """

    bucket: int = 0
    buckets: int = 1
    named: frozenset[bytes] = field(default_factory=frozenset)

    @property
    def everything(self) -> bool:
        """Whether all entities are selected."""
        return self.buckets == 1

    @property
    def nothing(self) -> bool:
        """Whether no entity is selected."""
        return self.buckets == 0 and not self.named

    def in_bucket(self, key: bytes) -> bool:
        """Return whether the entity is in the sample bucket."""
        return self.buckets > 0 and partition_of(key, self.buckets) == self.bucket

    def holds(self, key: bytes) -> bool:
        """Return whether the entity is selected."""
        return self.everything or key in self.named or self.in_bucket(key)

    def partitions(self, count: int) -> Collection[int]:
        """Return the partitions that hold the selected entities, of a topic with `count`."""
        if self.everything:
            return range(count)
        found = {partition_of(key, count) for key in self.named}
        if self.buckets:
            common = gcd(self.buckets, count)
            found.update(range(self.bucket % common, count, common))
        return found


def bucket_count(sample: float, partitions: Iterable[int]) -> int:
    """Return a number of buckets such that each holds `sample` of the entities, or a little less.

    Args:
        sample: a fraction in (0, 1].
        partitions: the topics' partition counts. If possible, a bucket lies in one partition of
            each.
    """
    least = ceil(1 / sample - _ROUNDING)
    common = gcd(*partitions) or 1
    return least if least < common else ceil(least / common) * common
