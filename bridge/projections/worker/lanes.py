"""Group a projection's partitions into lanes: those that may hold events of the same entity.

A key is in partition ``hash % count``. So whatever counts a journal's topics have or once had, all
its partitions leave the same remainder when divided by the greatest common divisor of those counts.
"""

import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping

from bridge.core.model.cursor import TopicIdentity
from bridge.projections.worker.ports import PartitionId
from bridge.records.subscription import Subscription

__all__ = ["LaneFinder"]


class LaneFinder:
    """Finds the lanes of the journals of which a projection reads several topics.

    Args:
        counts_of: returns the partition counts under which a topic's records may have been written.
    """

    def __init__(
        self,
        subscription: Subscription,
        counts_of: Callable[[TopicIdentity], Awaitable[Collection[int]]],
    ) -> None:
        self._subscription = subscription
        self._counts_of = counts_of
        self._counts: dict[TopicIdentity, Collection[int]] = {}

    def forget(self) -> None:
        """Read the former counts again, because the group's leader may know others."""
        self._counts.clear()

    async def lanes(self, topics: Mapping[str, TopicIdentity]) -> list[list[PartitionId]]:
        """Return the lanes of the topics that exist, each with two partitions or more."""
        by_journal: dict[str, list[TopicIdentity]] = defaultdict(list)
        for name in sorted(topics):
            by_journal[self._subscription.journal_of(name)].append(topics[name])

        lanes: list[list[PartitionId]] = []
        for merged in (found for found in by_journal.values() if len(found) > 1):
            for topic in merged:
                if topic not in self._counts:
                    self._counts[topic] = await self._counts_of(topic)
            width = math.gcd(*(count for topic in merged for count in self._counts[topic]))
            lanes += (
                [(topic.name, p) for topic in merged for p in range(rest, topic.partitions, width)]
                for rest in range(width)
            )
        return lanes
