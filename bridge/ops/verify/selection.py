"""Which entities are compared: all, a share of them, or some by name. Pure.

A share goes by the hash that also decides an entity's partition. So one share lies in few
partitions of each topic, and the others need not be read.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import ceil, gcd

from bridge.core.model.murmur2 import partition_of

__all__ = ["Selection", "bucket_count"]

_ROUNDING = 1e-9


@dataclass(frozen=True, slots=True)
class Selection:
    """Some of a journal's entities.

    Attributes:
        share, shares: which one of how many equal shares, from 0; 0 shares: none of them.
        named: record keys of entities that belong to it anyway.
    """

    share: int = 0
    shares: int = 1
    named: frozenset[bytes] = field(default_factory=frozenset)

    @property
    def everything(self) -> bool:
        """Whether no entity is left out."""
        return self.shares == 1

    @property
    def nothing(self) -> bool:
        """Whether there is no entity to be compared."""
        return self.shares == 0 and not self.named

    def in_bucket(self, key: bytes) -> bool:
        """Whether the entity belongs to the share."""
        return self.shares > 0 and partition_of(key, self.shares) == self.share

    def holds(self, key: bytes) -> bool:
        """Whether the entity is compared."""
        return self.everything or key in self.named or self.in_bucket(key)

    def partitions(self, count: int) -> Collection[int]:
        """The partitions, of so many that a topic has, in which the entities belong."""
        if self.everything:
            return range(count)
        found = {partition_of(key, count) for key in self.named}
        if self.shares:
            common = gcd(self.shares, count)
            found.update(range(self.share % common, count, common))
        return found


def bucket_count(sample: float, partitions: Iterable[int]) -> int:
    """How many shares there are when one is to be `sample` of all entities, or a little less.

    Args:
        sample: above 0, at most 1.
        partitions: the topics' numbers of partitions; a share lies in one of each if it can.
    """
    least = ceil(1 / sample - _ROUNDING)
    common = gcd(*partitions) or 1
    return least if least < common else ceil(least / common) * common
