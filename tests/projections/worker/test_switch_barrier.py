"""Which records of a grown topic a projection may apply."""

import asyncio
from dataclasses import replace

import pytest

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.partition_history import switched
from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError
from bridge.kafka.acl.errors import AclError
from bridge.projections import Projection
from bridge.projections.stores.memory import MemoryStore
from bridge.projections.worker.switch_barrier import SwitchBarrier
from bridge.records.inbound import InboundRecord
from tests.core.relay.harness import committed

_TWO, _GROWN = TopicIdentity("t", "id", 2), TopicIdentity("t", "id", 4)
_SWITCHED = switched(_TWO, 4, {0: 3, 1: 2})


class _Group:
    def __init__(self):
        self.stored, self.reads, self._store = _TWO, 0, MemoryStore()
        projection = Projection("p", tags=["t"], handler=lambda *_: None, store=self._store)
        self.barrier = SwitchBarrier(projection, self._cursors)

    def _cursors(self, _):
        self.reads += 1
        if isinstance(self.stored, Exception):
            raise self.stored
        return [replace(committed(1), topics=(self.stored,))]

    def admitted(self, topic, partition, *offsets):
        records = [InboundRecord("t", partition, offset, b"k", b"", ()) for offset in offsets]
        asyncio.run(self.barrier.update([("t", partition)], {"t": topic}))
        return [r.offset for r in asyncio.run(self.barrier.admitted(("t", partition), records))]

    async def apply(self, partition, to):
        claim = await self._store.claim(PartitionKey("p", "t", partition), "id", 0)
        async with self._store.advance(claim, to, ()):
            pass
        await self.barrier.poll()


def test_later_records_wait_until_all_partitions_have_reached_the_switch():
    group = _Group()
    group.stored = _SWITCHED
    assert group.admitted(_GROWN, 0, 1, 2, 3, 4) == [1, 2]
    assert group.admitted(_GROWN, 3, 0) == []
    asyncio.run(group.apply(0, 3))
    assert set(group.barrier.waiting) == {("t", 0), ("t", 3)}
    group.barrier.forget(("t", 0))
    assert set(group.barrier.waiting) == {("t", 3)}
    asyncio.run(group.apply(1, 2))
    assert not group.barrier.waiting
    assert group.admitted(_GROWN, 3, 0) == [0]


def test_cursors_are_read_again_only_between_growth_and_its_acceptance():
    group = _Group()
    assert (group.admitted(_TWO, 0, 0), group.admitted(_TWO, 1, 0), group.reads) == ([0], [0], 1)
    assert (group.admitted(_GROWN, 0, 1), group.reads) == ([1], 2)
    group.stored = _SWITCHED
    assert (group.admitted(_GROWN, 0, 3), group.admitted(_GROWN, 2, 0), group.reads) == ([], [], 3)


def test_a_missing_acl_on_the_cursors_is_an_error():
    group = _Group()
    group.stored = AclError("denied")
    with pytest.raises(AclError):
        group.admitted(_TWO, 0, 0)


def test_undecodable_cursors_are_tolerated_until_the_topic_grows():
    group = _Group()
    group.stored = OperatorError("the cursor has an unknown schema")
    assert group.admitted(_TWO, 0, 0) == [0]
    with pytest.raises(OperatorError, match="unknown schema"):
        group.admitted(_GROWN, 0, 1)
    group.stored = _SWITCHED
    assert group.admitted(_GROWN, 2, 0) == []
