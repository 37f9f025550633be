"""Keep each entity's order when a topic has been given more partitions.

A record waits until the group has applied all records that were written under a lower partition
count. The relays' cursors say which those are, and the stored offsets whether they are applied.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Collection, Mapping, Sequence

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.partition_history import PartitionHistory
from bridge.errors import OperatorError
from bridge.logs import get_logger
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.ports import PartitionId
from bridge.records.inbound import InboundRecord

__all__ = ["SwitchBarrier"]

_log = get_logger("bridge.projection")


class SwitchBarrier:
    """Decides which fetched records may be applied.

    Args:
        cursors_of: returns the cursors of the journal that writes to a topic; blocks.
    """

    def __init__(
        self, projection: ProjectionSpec, cursors_of: Callable[[str], Sequence[Cursor]]
    ) -> None:
        self._projection = projection
        self._cursors_of = cursors_of
        self._histories: dict[str, PartitionHistory] = {}
        # The partitions whose history cannot change until their topic grows again.
        self._settled: dict[PartitionId, TopicIdentity] = {}
        self._applied: dict[PartitionId, int] = {}
        self._waiting: dict[PartitionId, int] = {}

    @property
    def waiting(self) -> Collection[PartitionId]:
        """The partitions whose next record must wait."""
        return self._waiting.keys()

    def forget(self, tp: PartitionId) -> None:
        """Let a partition be fetched, because it was claimed again and may be further back."""
        self._waiting.pop(tp, None)
        self._applied.clear()

    async def poll(self) -> None:
        """Read the stored offsets if partitions are waiting, and let those go that may."""
        if self._waiting:
            await self._read_offsets()
            waiting = self._waiting.items()
            self._waiting = {tp: count for tp, count in waiting if not self._is_open(tp[0], count)}

    async def update(
        self, fetched: Collection[PartitionId], topics: Mapping[str, TopicIdentity]
    ) -> None:
        """Learn the history of the records just fetched.

        Args:
            topics: their topics, described after the fetch.

        Raises:
            BridgeError: the cursors cannot be read now, and they are needed.
        """
        for name, topic in topics.items():
            stale = [tp for tp in fetched if tp[0] == name and self._settled.get(tp) != topic]
            if not stale:
                continue
            cursors = await self._read_cursors(topic)
            history = self._histories[name] = PartitionHistory(topic, cursors)
            # A record commits with its cursor, so the shards of fetched records are known.
            known = {p for _, p in stale} if cursors else set(range(topic.partitions))
            for cursor in cursors:
                if cursor.identity_of(topic) is not None:
                    known.update(range(cursor.shard, topic.partitions, cursor.shards))
            self._settled |= {(name, p): topic for p in known if p not in history.unaccepted}

    async def admitted(
        self, tp: PartitionId, records: Sequence[InboundRecord]
    ) -> Sequence[InboundRecord]:
        """Return the leading records that may be applied; if others remain, the partition waits."""
        (topic, partition), history = tp, self._histories[tp[0]]

        def must_wait(record: InboundRecord) -> bool:
            return not self._is_open(topic, history.count_at(partition, record.offset))

        if must_wait(records[-1]):
            await self._read_offsets()
        first = bisect_left(records, True, key=must_wait)
        if first < len(records):
            offset = records[first].offset
            self._waiting[tp] = history.count_at(partition, offset)
            where = {"topic": topic, "partition": partition, "offset": offset}
            _log.info("waiting_at_switch", projection=self._projection.name, **where)
        return records[:first]

    async def counts_of(self, topic: TopicIdentity) -> Collection[int]:
        """Return the partition counts under which a topic's records may have been written."""
        return PartitionHistory(topic, await self._read_cursors(topic)).counts | {topic.partitions}

    def _is_open(self, topic: str, count: int) -> bool:
        ends = self._histories[topic].predecessors(count)
        return all(self._applied.get((topic, p), 0) >= end for p, end in ends.items())

    async def _read_offsets(self) -> None:
        stored = await self._projection.store.stored(self._projection.name)
        self._applied = {tp: offset.next_offset for tp, offset in stored.items()}

    async def _read_cursors(self, topic: TopicIdentity) -> Sequence[Cursor]:
        """Return the cursors. Tolerate undecodable ones until the topic is known to have grown.

        Relays may be upgraded before the workers, and then write a schema that these do not know.
        """
        try:
            return await asyncio.to_thread(self._cursors_of, topic.name)
        except OperatorError as e:
            before = self._histories.get(topic.name)
            if before is not None and before.counts != {topic.partitions}:
                raise
            name = self._projection.name
            _log.warning("cursors_unreadable", projection=name, topic=topic.name, error=e.what)
            return ()
