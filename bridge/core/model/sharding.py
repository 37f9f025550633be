"""The assignment of entities to shards.

A record's partition is ``hash mod P`` and its shard is ``partition mod S``. S divides the P of
every topic, so the shard is ``hash mod S`` for every topic and no partition has two writers.
"""

from collections.abc import Iterable

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.rows import persistence_id_bytes

__all__ = ["Shard"]

_MAX_CACHED = 100_000


class Shard:
    """One shard of a journal: `number`, counted from 0, of `count`."""

    def __init__(self, number: int, count: int) -> None:
        self.number = number
        self.count = count
        self._known: dict[str, bool] = {}

    def owns(self, persistence_id: str) -> bool:
        """Return whether this shard publishes the entity's events."""
        if self.count == 1:
            return True
        owned = self._known.get(persistence_id)
        if owned is None:
            if len(self._known) >= _MAX_CACHED:
                self._known.clear()
            owned = self._known[persistence_id] = self.of(persistence_id, self.count) == self.number
        return owned

    def partitions(self, topics: Iterable[TopicIdentity]) -> list[tuple[str, int]]:
        """Return the (topic, partition) pairs that only this shard writes to."""
        return [(t.name, p) for t in topics for p in range(self.number, t.partitions, self.count)]

    @staticmethod
    def of(persistence_id: str, count: int) -> int:
        """Return which of `count` shards publishes the entity's events.

        An id that is not valid Unicode also has a shard, which parks its events.
        """
        return partition_of(persistence_id_bytes(persistence_id), count)
