"""An event that merely has the sequence number of an applied one fails, and is not lost."""

import asyncio

import pytest

from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.errors import OperatorError
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import opened
from bridge.projections.worker.applier import Applier
from bridge.records.inbound import InboundRecord
from bridge.records.subscription import Subscription
from bridge.records.topic_names import TopicNames

_NAMES = TopicNames(app="shop", journal="orders", template="{tag}")
_OLD, _NEW = [(0, "old-0"), (1, "old-1")], [(0, "new-0"), (1, "new-1"), (2, "new-2")]


class _Cart:
    """One entity, whose events are given as their number and payload."""

    def __init__(self, store, **options):
        self.applied, self._store = [], store
        projection = Projection(
            "carts", ["a", "b"], self._apply, store, "at_least_once", attempts=1, **options
        )
        self._applier = Applier(projection, Subscription("ab", {"orders": _NAMES}), self._pause)
        self.repairs = Repairs(projection, "ada@desk")

    async def _apply(self, event):
        self.applied.append(event.payload.decode() + (" late" if event.late else ""))

    async def _pause(self, _ms):
        return False

    async def feed(self, events, topic="a"):
        records = [_record(topic, offset, *event) for offset, event in enumerate(events)]
        key = PartitionKey("carts", topic, 0)
        while (claim := await self._store.claim(key, "id", 0)).next_offset < len(records):
            await self._applier.apply(claim, records[claim.next_offset :])


def _record(topic, offset, number, payload):
    headers = {
        "ce_source": "/shop",
        "ce_type": "added",
        "ce_tags": f'["{topic}"]',
        "ce_sequence": str(number),
        "ce_time": "2027-01-01T00:00:00.000Z",
    }
    encoded = [(name, value.encode()) for name, value in headers.items()]
    return InboundRecord(topic, 0, offset, b"anna", payload.encode(), encoded)


@pytest.fixture(params=["memory", "sqlite"])
def play(request, tmp_path):
    store = MemoryStore() if request.param == "memory" else SqlStore(f"sqlite:///{tmp_path}/m.db")

    async def main(act, options):
        async with opened(store):
            await act(_Cart(store, **options))

    return lambda act, **options: asyncio.run(main(act, options))


def test_duplicates_are_dropped_and_a_second_life_fails_until_it_is_skipped(play):
    async def act(cart):
        events = [*_OLD, *_OLD, *_NEW, *_OLD, *_NEW]
        for _ in range(2):
            with pytest.raises(OperatorError, match="reached sequence number 1 with other events"):
                await cart.feed(events)
            (failure,) = await cart.repairs.blocking_failures()
            assert await cart.repairs.skip(failure, "")
        await cart.feed(events)
        assert cart.applied == ["old-0", "old-1", "new-2"]

    play(act)


def test_the_hint_applies_a_second_life_once(play):
    async def act(cart):
        await cart.feed([*_OLD, *_NEW, *_NEW])
        assert (await cart.repairs.retry(EntityKey("/shop", b"anna"))) == (3, None)
        await cart.feed([*_OLD, *_NEW, *_NEW, *_NEW, (3, "new-3")])
        assert cart.applied == ["old-0", "old-1", "new-0 late", "new-1 late", "new-2", "new-3"]

    play(act, on_error="dead_letter")


def test_an_event_behind_one_of_another_topic_fails(play):
    async def act(cart):
        await cart.feed([(2, "released")], "a")
        with pytest.raises(OperatorError, match="overtaken"):
            await cart.feed([(1, "held")], "b")
        assert cart.applied == ["released"]

    play(act)
