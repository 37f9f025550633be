"""The partition count under which each record of a topic was written.

When a topic gets more partitions, most keys move to another one. Each shard then records a switch:
the offsets at which its partitions change from the old count to the new one. An entity's events are
in order when sorted by partition count, then by offset.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from bridge.core.model.cursor import Cursor, PartitionSwitch, TopicIdentity

__all__ = ["PartitionHistory", "switched"]


class PartitionHistory:
    """The switches of one topic in all shards.

    Args:
        topic: the topic as it is now.
        cursors: the cursors of its journal.

    Attributes:
        unaccepted: by partition, the lower count that its shard's cursor still has.
        counts: all partition counts under which records may have been written.
    """

    def __init__(self, topic: TopicIdentity, cursors: Iterable[Cursor]) -> None:
        stored = [(cursor, history) for cursor in cursors if (history := cursor.identity_of(topic))]
        # A cursor that was read later than the topic's metadata may be ahead of it.
        self._partitions = max([topic.partitions, *(history.partitions for _, history in stored)])
        self._switches = sorted({switch for _, history in stored for switch in history.switches})
        self._ends: dict[int, list[tuple[int, int]]] = {}
        for switch in self._switches:
            for partition, end in switch.offsets:
                self._ends.setdefault(partition, []).append((end, switch.before))
        self.unaccepted = {
            partition: history.partitions
            for cursor, history in stored
            if history.partitions < self._partitions
            for partition in range(cursor.shard, self._partitions, cursor.shards)
        }
        earlier = (switch.before for switch in self._switches)
        self.counts = {self._partitions, *earlier, *self.unaccepted.values()}

    def count_at(self, partition: int, offset: int) -> int:
        """Return the partition count under which this record was written."""
        for end, count in self._ends.get(partition, ()):
            if offset < end:
                return count
        return self.unaccepted.get(partition, self._partitions)

    def predecessors(self, count: int) -> dict[int, int]:
        """Return, by partition, the end of the records that precede those written under `count`."""
        # Offsets rise from switch to switch, so the last one stays.
        earlier = (switch for switch in self._switches if switch.after <= count)
        return {partition: end for switch in earlier for partition, end in switch.offsets}


def switched(stored: TopicIdentity, partitions: int, ends: Mapping[int, int]) -> TopicIdentity:
    """Return a shard's record of a topic that has grown to `partitions`.

    Args:
        ends: the high watermarks of the shard's partitions.
    """
    offsets = tuple(sorted((partition, end) for partition, end in ends.items() if end > 0))
    switch = PartitionSwitch(stored.partitions, partitions, offsets)
    return replace(stored, partitions=partitions, switches=(*stored.switches, switch))
