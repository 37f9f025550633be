"""Which shard an entity belongs to: the same for all its events, and for whoever asks.

A record's partition is ``hash mod P``, its shard is ``partition mod S``. As S divides the P of
every topic, the shard is ``hash mod S`` whatever the topic, and no partition has two writers.
"""

from collections.abc import Iterable

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.murmur2 import partition_of

__all__ = ["Shard"]

_REMEMBERED = 100_000


class Shard:
    """One of the shards of a journal.

    Args:
        number: which one, from 0.
        count: how many there are.
    """

    def __init__(self, number: int, count: int) -> None:
        self.number = number
        self.count = count
        self._known: dict[str, bool] = {}

    def owns(self, persistence_id: str) -> bool:
        """Whether the entity's events are published by this shard."""
        if self.count == 1:
            return True
        owned = self._known.get(persistence_id)
        if owned is None:
            if len(self._known) >= _REMEMBERED:
                self._known.clear()
            owned = self._known[persistence_id] = self.of(persistence_id, self.count) == self.number
        return owned

    def places(self, topics: Iterable[TopicIdentity]) -> list[tuple[str, int]]:
        """Its partitions of topics, by their names: nobody else writes there."""
        return [(t.name, p) for t in topics for p in range(self.number, t.partitions, self.count)]

    @staticmethod
    def of(persistence_id: str, count: int) -> int:
        """Number of the shard, of so many, that publishes the entity's events.

        Ids that are not Unicode have a shard, too: their events are parked by it.
        """
        return partition_of(persistence_id.encode("utf-8", "surrogatepass"), count)
