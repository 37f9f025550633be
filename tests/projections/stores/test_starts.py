"""The offsets of a first start with ``start="now"``, and of a rebuild from the journal."""

import asyncio

import pytest

from bridge.core.projection.offsets import IncomingEvent
from bridge.projections.stores.control import PartitionStart
from tests.contracts.offset_store import ANNA, KEY, ContractWorker, ReadModelSubject, play
from tests.contracts.store_control import TAGS
from tests.projections.stores import test_contract
from tests.projections.stores.databases import DATABASES, url_of


@pytest.fixture(params=["memory", *DATABASES])
def subject(request: pytest.FixtureRequest) -> ReadModelSubject:
    if request.param == "memory":
        return test_contract.MemorySubject()
    return test_contract.SqlSubject(url_of(request, request.param))


def test_only_one_first_start_stores_its_offsets(subject: ReadModelSubject) -> None:
    def starts(offset: int) -> dict[tuple[str, int], PartitionStart]:
        return {("shop.orders", n): PartitionStart("id-1", offset) for n in range(3)}

    async def act(one: ContractWorker, other: ContractWorker) -> None:
        await one.control.register("totals", TAGS)
        await asyncio.gather(
            one.control.initialize("totals", starts(5)),
            other.control.initialize("totals", starts(7)),
        )
        first = await one.store.stored("totals")
        assert [found.next_offset for found in first.values()] in ([5] * 3, [7] * 3)
        await other.control.initialize("totals", starts(9))
        assert await one.store.stored("totals") == first

    play(subject, act)


def test_a_rebuild_is_ended_only_with_its_own_mark(subject: ReadModelSubject) -> None:
    counter = KEY._replace(topic="journal:orders")
    starts = {KEY[1:]: PartitionStart("m:id-1", 9), counter[1:]: PartitionStart("m:", -1)}

    async def act(one: ContractWorker, other: ContractWorker) -> None:
        async with one.control.reset("totals", TAGS, starts):
            pass
        claim = await one.claim(counter)
        async with one.store.advance(claim, 0, [IncomingEvent(ANNA, 1, False, -1)]):
            pass
        await other.control.end_rebuild("totals", "n:")
        assert await one.offset(counter) == 0
        await other.control.end_rebuild("totals", "m:")
        stored = await one.store.stored("totals")
        assert {tp: (s.topic_id, s.next_offset) for tp, s in stored.items()} == {
            KEY[1:]: ("id-1", 9)
        }
        assert (await one.store.known(counter, [ANNA])).is_new(IncomingEvent(ANNA, 1, False, 0))

    play(subject, act)
