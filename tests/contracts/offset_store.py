"""Contract tests for offset stores in a read model's database, above all for fencing."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from bridge.core.projection.digests import digests_of
from bridge.core.projection.offsets import (
    DEDUPE_WINDOW_OFFSETS,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
)
from bridge.projections.handlers.off_loop import call_plain
from bridge.projections.stores.base import ClaimLostError, OffsetStore
from bridge.projections.stores.control import StoreControl

__all__ = ["ANNA", "KEY", "ContractWorker", "OffsetStoreContract", "ReadModelSubject", "play"]

Store = OffsetStore[Any]
KEY = PartitionKey("totals", "shop.orders", 0)
ANNA = EntityKey("/shop/orders", b"anna")


class ReadModelSubject(ABC):
    """A database with a read model of numbers by name."""

    @abstractmethod
    def store(self) -> Store:
        """Return another worker's store on the same database, not open."""

    @abstractmethod
    async def put(self, tx: Any, name: str, number: int) -> None:
        """Change the read model in a handler's transaction."""

    @abstractmethod
    def put_plain(self, tx: Any, name: str, number: int) -> None:
        """Do the same as `put` with the connection that a synchronous handler gets."""

    @abstractmethod
    async def rows(self) -> dict[str, int]:
        """Return the committed read model."""


class ContractWorker:
    """A worker of the subject: an open store."""

    def __init__(self, subject: ReadModelSubject) -> None:
        self._subject = subject
        self.store = subject.store()

    async def __aenter__(self) -> ContractWorker:
        await self.store.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.store.close()

    @property
    def control(self) -> StoreControl:
        return self.store.control

    async def claim(self, key: PartitionKey = KEY, topic_id: str = "id-1") -> PartitionOwnership:
        return await self.store.claim(key, topic_id, 0)

    async def move(
        self, claim: PartitionOwnership, to: int, *seen: IncomingEvent
    ) -> PartitionOwnership:
        """Advance the offset, and write a row that records it."""
        async with self.store.advance(claim, to, seen) as tx:
            await self._subject.put(tx, "at", to)
        return replace(claim, next_offset=to)

    async def offset(self, key: PartitionKey = KEY) -> int:
        stored = await self.store.stored(key.projection)
        return stored[key.topic, key.partition].next_offset


def _seen(number: int, *, late: bool = False, offset: int | None = None) -> IncomingEvent:
    return IncomingEvent(ANNA, number, late, number if offset is None else offset)


def play(
    subject: ReadModelSubject, act: Callable[[ContractWorker, ContractWorker], Awaitable[None]]
) -> None:
    """Run a test with two workers."""

    async def run() -> None:
        async with ContractWorker(subject) as one, ContractWorker(subject) as other:
            await act(one, other)

    asyncio.run(run())


class OffsetStoreContract:
    """Subclasses provide the fixture `subject`."""

    def test_a_first_claim_starts_at_the_given_offset(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            assert await one.store.stored("totals") == {}
            claim = await one.store.claim(KEY, "id-1", 600)
            assert claim == PartitionOwnership(KEY, 1, 600, "id-1", None)
            assert await one.offset() == 600

        play(subject, act)

    def test_effect_and_offset_commit_together(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            claim = replace(await one.claim(), leader_epoch=7)
            await one.move(claim, 5)
            assert await subject.rows() == {"at": 5}
            after = await other.claim()
            assert after == PartitionOwnership(KEY, claim.epoch + 1, 5, "id-1", 7)

        play(subject, act)

    def test_an_effect_that_fails_leaves_nothing(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            claim = await one.claim()

            async def fail() -> None:
                async with one.store.advance(claim, 5, [_seen(1)]) as tx:
                    await subject.put(tx, "at", 5)
                    raise ZeroDivisionError

            with pytest.raises(ZeroDivisionError):
                await fail()
            assert await subject.rows() == {}
            assert await one.offset() == 0
            assert (await one.store.known(KEY, [ANNA])).is_new(_seen(1))
            await one.move(claim, 5)

        play(subject, act)

    def test_a_former_owner_changes_nothing(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            former = await one.move(await one.claim(), 10)
            latter = await other.claim()
            with pytest.raises(ClaimLostError):
                await one.move(former, 20)
            await other.move(latter, 40)
            with pytest.raises(ClaimLostError):
                await one.move(former, 20)
            assert await other.offset() == 40
            assert await subject.rows() == {"at": 40}

        play(subject, act)

    def test_an_offset_advances_only_from_its_current_value(
        self, subject: ReadModelSubject
    ) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            claim = await one.claim()
            await one.move(claim, 10)
            # the same batch again: its commit outcome was unknown
            with pytest.raises(ClaimLostError):
                await one.move(claim, 10)
            with pytest.raises(ClaimLostError):
                await one.move(claim, 5)
            assert await one.offset() == 10

        play(subject, act)

    def test_the_topic_is_part_of_the_claim(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            await one.move(await one.claim(topic_id="id-1"), 10)
            claim = await one.claim(topic_id="id-2")
            assert claim.topic_id == "id-1"
            with pytest.raises(ClaimLostError):
                await one.move(replace(claim, topic_id="id-2"), 20)
            assert await one.offset() == 10

        play(subject, act)

    def test_a_takeover_during_an_open_transaction(self, subject: ReadModelSubject) -> None:
        """Either it waits and finds the offset moved, or the open transaction cannot commit."""

        async def act(one: ContractWorker, other: ContractWorker) -> None:
            held, release = asyncio.Event(), asyncio.Event()

            async def hold(claim: PartitionOwnership) -> bool:
                try:
                    async with one.store.advance(claim, 10, ()) as tx:
                        await subject.put(tx, "held", 1)
                        held.set()
                        await release.wait()
                except ClaimLostError:
                    return False
                return True

            holding = asyncio.create_task(hold(await one.claim()))
            await held.wait()
            claiming = asyncio.create_task(other.claim())
            await asyncio.wait({claiming}, timeout=0.2)
            release.set()
            committed, claim = await holding, await claiming
            assert claim.next_offset == (10 if committed else 0)
            assert ("held" in await subject.rows()) == committed
            await other.move(claim, 40)
            assert await other.offset() == 40

        play(subject, act)

    def test_partitions_and_projections_are_isolated(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            keys = [KEY, KEY._replace(partition=1), KEY._replace(projection="others")]
            claims = [await one.claim(key) for key in keys]
            for number, claim in enumerate(claims, start=1):
                await other.move(claim, number)
            assert [await one.offset(key) for key in keys] == [1, 2, 3]
            assert set(await one.store.stored("totals")) == {("shop.orders", 0), ("shop.orders", 1)}

        play(subject, act)

    def test_the_next_worker_sees_the_applied_events(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            claim = await one.move(await one.claim(), 3, _seen(1), _seen(2))
            await one.move(claim, 4, _seen(7), _seen(3, late=True, offset=3))
            known = await other.store.known(KEY, [ANNA])
            assert not known.is_new(_seen(7))
            assert not known.is_new(_seen(3, late=True))
            assert known.is_new(_seen(4, late=True))
            assert known.is_new(_seen(8))
            strangers = [ANNA._replace(entity=b"bert"), ANNA._replace(source="/elsewhere")]
            known = await other.store.known(KEY, strangers)
            assert all(known.is_new(_seen(1)._replace(key=key)) for key in strangers)
            elsewhere = await other.store.known(KEY._replace(topic="shop.bills"), [ANNA])
            assert elsewhere.is_new(_seen(1))

        play(subject, act)

    def test_the_next_worker_knows_the_digests_and_the_heads_of_other_topics(self, subject):
        def event(number, payload, *, late=False):
            return _seen(number, late=late)._replace(digests=digests_of(number, 5, "t", payload))

        async def act(one, other):
            await one.move(await one.claim(), 9, event(7, b"a"), event(3, b"b", late=True))
            known = await other.store.known(KEY, [ANNA])
            assert not any(map(known.is_new, [event(7, b"a"), event(3, b"b", late=True)]))
            assert all(map(known.is_new, [event(7, b"b"), event(3, b"a", late=True)]))

            bills = KEY._replace(topic="shop.bills")
            known = await other.store.known(bills, [ANNA], ["NULL", KEY.topic])
            assert [known.overtaken_by(_seen(number)) for number in (6, 8)] == [7, None]
            known = await other.store.known(bills, [ANNA], ["shop.mails"])
            assert known.overtaken_by(_seen(6)) is None

        play(subject, act)

    def test_any_persistence_id_can_be_stored(self, subject: ReadModelSubject) -> None:
        ids = (b"a\0b", b"a", "ключ".encode(), b"", b"'\\,\"%s{:x}", b"x" * 2047 + b"1")
        keys = [ANNA._replace(entity=entity) for entity in ids]
        similar = [ANNA._replace(entity=e) for e in (b"A", b"a ", b"a\0", b"x" * 2047 + b"2")]
        similar += [EntityKey(source, b"a") for source in ("/SHOP/orders", "/shop/orders ")]

        async def act(one: ContractWorker, _: ContractWorker) -> None:
            await one.move(await one.claim(), 1, *[_seen(1)._replace(key=key) for key in keys])
            known = await one.store.known(KEY, keys + similar)
            assert not any(known.is_new(_seen(1)._replace(key=key)) for key in keys)
            assert all(known.is_new(_seen(1)._replace(key=key)) for key in similar)

        play(subject, act)

    def test_a_batch_may_be_large_and_mix_sources(self, subject: ReadModelSubject) -> None:
        keys = [EntityKey(f"/shop/{n % 2}", b"%d" % (n // 2)) for n in range(2_500)]
        events = [IncomingEvent(key, n + 1, False, n) for n, key in enumerate(keys)]

        async def act(one: ContractWorker, _: ContractWorker) -> None:
            await one.move(await one.claim(), len(events), *events)
            known = await one.store.known(KEY, keys)
            assert not any(map(known.is_new, events))
            assert all(known.is_new(e._replace(sequence_nr=e.sequence_nr + 1)) for e in events)

        play(subject, act)

    def test_it_stays_open_until_its_last_user_closes_it(self, subject: ReadModelSubject) -> None:
        store = subject.store()

        async def share() -> None:
            await asyncio.gather(store.open(), store.open(), store.open())
            await asyncio.gather(store.close(), store.close())
            await store.claim(KEY, "id-1", 0)
            await asyncio.gather(store.close(), store.open())
            assert len(await store.stored("totals")) == 1
            await store.close()

        asyncio.run(share())
        asyncio.run(share())

    def test_long_idle_entities_are_evicted(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            bert = ANNA._replace(entity=b"bert")
            claim = await one.move(await one.claim(), 10, _seen(5, offset=9))
            await one.move(
                claim,
                DEDUPE_WINDOW_OFFSETS + 20_000,
                IncomingEvent(bert, 5, False, DEDUPE_WINDOW_OFFSETS + 19_999),
            )
            known = await one.store.known(KEY, [ANNA, bert])
            assert known.is_new(_seen(1))
            assert not known.is_new(_seen(1)._replace(key=bert))

        play(subject, act)

    def test_a_synchronous_handler_shares_the_transaction(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            claim = await one.claim()

            async def put(*, fail: bool) -> None:
                async with one.store.advance(claim, 1, ()) as tx:
                    await call_plain(tx, lambda plain: subject.put_plain(plain, "at", 1))
                    if fail:
                        raise ZeroDivisionError

            with pytest.raises(ZeroDivisionError):
                await put(fail=True)
            assert await subject.rows() == {}
            await put(fail=False)
            assert await subject.rows() == {"at": 1}

        play(subject, act)

    def test_many_workers_may_open_it_at_once(self, subject: ReadModelSubject) -> None:
        async def open_all() -> None:
            stores = [subject.store() for _ in range(4)]
            await asyncio.gather(*[store.open() for store in stores])
            claims = await asyncio.gather(*[s.claim(KEY, "id-1", 0) for s in stores])
            await asyncio.gather(*[store.close() for store in stores])
            assert sorted(claim.epoch for claim in claims) == [1, 2, 3, 4]

        asyncio.run(open_all())
