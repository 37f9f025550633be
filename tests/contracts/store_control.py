"""Contract tests for a store's tags, failures and dead letters."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from bridge.core.projection.offsets import IncomingEvent, PartitionKey, PartitionOwnership
from bridge.projections.handlers.off_loop import call_plain
from bridge.projections.stores.base import ClaimLostError, ConflictError, is_conflict
from bridge.projections.stores.control import (
    DeadLetter,
    PartitionFailure,
    PartitionStart,
    SkippedEvent,
    entity_of,
)
from bridge.records.inbound import Event
from tests.contracts.offset_store import ANNA, KEY, ContractWorker, ReadModelSubject, play

__all__ = ["START", "TAGS", "StoreControlContract", "first_letter", "letter", "park"]

TAGS = {"orders": ["shop.orders"]}
START = {("shop.orders", 0): PartitionStart("id-1", 0)}
BILLS = KEY._replace(topic="shop.bills")
BERT = ANNA._replace(entity=b"bert")


def letter(
    number: int, error: str | None = None, key: PartitionKey = KEY, **other: Any
) -> DeadLetter:
    """Return a dead letter of anna, at the offset before its sequence number."""
    what = ("anna", number, b"{}", "Paid", None, ("orders",), 1, {})
    event = Event(*what, "orders", ANNA.source, False, key.topic, key.partition, number - 1)
    return DeadLetter(replace(event, **other), error, 1_000 + number)


async def park(
    worker: ContractWorker, claim: PartitionOwnership, *letters: DeadLetter
) -> PartitionOwnership:
    """Advance the offset past events that become dead letters."""
    events = [one.event for one in letters]
    seen = [IncomingEvent(entity_of(e), e.sequence_nr, e.late, e.offset) for e in events]
    to = max(event.offset for event in events) + 1
    async with worker.store.advance(claim, to, seen) as tx:
        assert await worker.control.add_dead_letters(tx, claim.key.projection, letters)
    return replace(claim, next_offset=to)


async def first_letter(worker: ContractWorker) -> DeadLetter:
    """Return anna's first dead letter."""
    found = await worker.control.first_dead_letter("totals", ANNA)
    assert found is not None
    return found


async def _take(worker: ContractWorker, taken: DeadLetter) -> None:
    async with worker.control.take("totals", taken):
        pass


async def _reset(worker: ContractWorker) -> None:
    async with worker.control.reset("totals", TAGS, START):
        pass


async def _let_run(task: asyncio.Task[Any]) -> None:
    """Give a task the chance to finish; a store with locks makes it wait instead."""
    await asyncio.wait({task}, timeout=0.2)


class StoreControlContract:
    """Subclasses provide the fixture `subject`."""

    def test_tags_are_fixed_once_there_are_offsets(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            bills, moved = {"bills": ["shop.bills"]}, {"orders": ["shop.orders", "eu.orders"]}
            assert await one.control.register("totals", bills) == bills
            assert await one.control.register("totals", TAGS) == TAGS
            await one.claim()
            assert await other.control.register("totals", bills) == TAGS
            assert await other.control.register("totals", moved) == moved
            assert await one.control.register("totals", bills) == moved
            assert await one.control.register("others", bills) == bills

        play(subject, act)

    def test_offsets_without_tags_adopt_the_first(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await one.claim()
            found = await asyncio.gather(
                one.control.register("totals", TAGS), other.control.register("totals", {"a": ["b"]})
            )
            assert found[0] == found[1]
            assert found[0] in (TAGS, {"a": ["b"]})

        play(subject, act)

    def test_each_partition_keeps_its_last_failure(self, subject: ReadModelSubject) -> None:
        first = PartitionFailure(KEY, 3, 2, None, "not an event", 10)
        second = PartitionFailure(KEY, 7, 7, IncomingEvent(ANNA, 4, True, 7), "Fehler ✗ 😀", 20)
        elsewhere = replace(first, key=KEY._replace(partition=1))

        async def act(one: ContractWorker, other: ContractWorker) -> None:
            for failure in (elsewhere, first, second):
                await one.control.report(failure)
            assert await other.control.failures("totals") == [second, elsewhere]
            assert await other.control.failures("others") == []

        play(subject, act)

    def test_a_dead_letter_keeps_its_whole_event(self, subject: ReadModelSubject) -> None:
        odd = letter(
            1,
            "ValueError",
            persistence_id="a\0ключ" + "x" * 2038,
            payload=bytes(range(256)) * 1_000,
            type="a\0😀",
            content_type="text/plain",
            tags=("a", "ü"),
            timestamp_ms=-(2**63),
            metadata={"k": "\0'\\"},
            late=True,
        )

        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await park(one, await one.claim(), odd)
            found = await other.control.first_dead_letter("totals", entity_of(odd.event))
            assert found is not None
            assert replace(found, id=0) == odd

        play(subject, act)

    def test_dead_letters_wait_in_order(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            bert = letter(2, "KeyError", persistence_id="bert")
            claim = await park(one, await one.claim(), bert, letter(3, "ValueError"), letter(4))
            await park(one, claim, letter(5))
            waiting = await other.control.waiting("totals")
            assert [(w.first.error, w.events) for w in waiting] == [
                ("KeyError", 1),
                ("ValueError", 3),
            ]
            stranger = ANNA._replace(source="/elsewhere")
            assert (await other.store.known(BILLS, [ANNA, stranger])).waiting == {ANNA}
            assert not (await other.store.known(KEY._replace(projection="b"), [ANNA])).waiting
            for number in (3, 4, 5):
                first = await first_letter(other)
                assert first.event.sequence_nr == number
                async with other.control.take("totals", first) as tx:
                    await subject.put(tx, "anna", number)
                with pytest.raises(ClaimLostError):
                    await _take(one, first)
            assert await subject.rows() == {"anna": 5}
            assert await one.control.first_dead_letter("totals", ANNA) is None
            assert (await one.store.known(KEY, [ANNA, BERT])).waiting == {BERT}

        play(subject, act)

    def test_dead_letters_of_several_topics_are_taken_by_number(
        self, subject: ReadModelSubject
    ) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            orders = await park(one, await one.claim(), letter(3, "ValueError"), letter(5))
            overtaken = await first_letter(other)
            await park(one, await one.claim(BILLS), letter(1, key=BILLS), letter(4, key=BILLS))
            [(first, events)] = await other.control.waiting("totals")
            assert (first.event.sequence_nr, events) == (1, 4)
            with pytest.raises(ClaimLostError):
                await _take(other, overtaken)
            await _take(other, first)
            await park(one, orders, letter(2, late=True, offset=9))
            for number in (2, 3, 4, 5):
                first = await first_letter(other)
                assert first.event.sequence_nr == number
                await _take(other, first)

        play(subject, act)

    def test_a_failed_retry_keeps_its_dead_letter(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, _: ContractWorker) -> None:
            claim = await park(one, await one.claim(), letter(1, "ValueError"))
            first = await first_letter(one)
            with suppress(ZeroDivisionError):
                async with one.control.take("totals", first) as tx:
                    await call_plain(tx, lambda plain: subject.put_plain(plain, "at", 1))
                    raise ZeroDivisionError
            await one.control.set_error("totals", first, "ZeroDivisionError")
            assert await first_letter(one) == replace(first, error="ZeroDivisionError")
            assert await subject.rows() == {}
            await one.move(claim, 2)  # a retry does not take the partition away

        play(subject, act)

    def test_dead_letters_and_audit_records_roll_back(self, subject: ReadModelSubject) -> None:
        skip = SkippedEvent("skip", "shop.orders", 0, 4, None, None, "jörg", "", 5)
        discard = SkippedEvent("discard", "shop.orders", 0, 2, "a\0b", 3, "ops", "ticket 7", 6)

        async def act(one: ContractWorker, _: ContractWorker) -> None:
            claim = await one.claim()
            with suppress(ZeroDivisionError):
                async with one.store.advance(claim, 1, ()) as tx:
                    await one.control.add_dead_letters(tx, "totals", [letter(1, "ValueError")])
                    await one.control.add_skipped(tx, "totals", skip)
                    raise ZeroDivisionError
            assert await one.control.waiting("totals") == []
            async with one.store.advance(claim, 1, ()) as tx:
                await one.control.add_skipped(tx, "totals", skip)
                await one.control.add_skipped(tx, "totals", discard)
            await _reset(one)
            assert await one.control.skipped("totals") == [skip, discard]
            assert await one.control.skipped("others") == []

        play(subject, act)

    @pytest.mark.parametrize("key", [KEY, BILLS], ids=["same topic", "other topic"])
    def test_no_event_waits_for_a_letter_that_a_retry_applies(
        self, subject: ReadModelSubject, key: PartitionKey
    ) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await park(one, await one.claim(), letter(1, "ValueError"))
            claim, stored = await one.claim(key), list[bool]()

            async def follow() -> bool:
                with suppress(ConflictError):  # the batch is repeated then, too
                    async with one.store.advance(claim, 2, ()) as tx:
                        later = [letter(2, key=key)]
                        stored.append(await one.control.add_dead_letters(tx, "totals", later))
                        return any(stored)
                return False

            async with other.control.take("totals", await first_letter(other)):
                following = asyncio.create_task(follow())
                await _let_run(following)
            overtook = any(stored)  # on MariaDB it can, until the retry deletes its letter
            assert await following == overtook
            assert len(await one.control.waiting("totals")) == overtook

        play(subject, act)

    def test_concurrent_retries_apply_a_letter_once(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await park(one, await one.claim(), letter(1, "ValueError"), letter(2))
            first = await first_letter(one)
            results = await asyncio.gather(
                _take(one, first), _take(other, first), return_exceptions=True
            )
            assert {type(result) for result in results} == {type(None), ClaimLostError}
            assert (await first_letter(one)).event.sequence_nr == 2

        play(subject, act)

    def test_a_reset_forgets_one_projection(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await one.control.register("totals", {"bills": ["shop.bills"]})
            await one.claim(BILLS)
            claim = replace(await one.claim(), leader_epoch=3)
            claim = await park(one, claim, letter(1, "ValueError"), letter(2, late=True))
            await park(one, await one.claim(KEY._replace(projection="others")), letter(1, "Error"))
            await one.control.report(PartitionFailure(KEY, 2, 2, None, "failed", 1))
            first = await first_letter(one)
            starts = {("shop.orders", p): PartitionStart("id-2", 7 * p) for p in (0, 1)}
            async with other.control.reset("totals", TAGS, starts) as tx:
                await call_plain(tx, lambda plain: subject.put_plain(plain, "reset", 1))
            assert await subject.rows() == {"reset": 1}
            stored = await one.store.stored("totals")
            assert {tp: (s.topic_id, s.next_offset) for tp, s in stored.items()} == starts
            assert stored["shop.orders", 0].epoch > claim.epoch
            assert stored["shop.orders", 0].leader_epoch is None
            known = await one.store.known(KEY, [ANNA])
            assert not known.waiting
            assert known.is_new(IncomingEvent(ANNA, 1, False, 0))
            assert known.is_new(IncomingEvent(ANNA, 2, True, 1))
            assert await one.control.failures("totals") == []
            assert await one.control.register("totals", {"bills": ["shop.bills"]}) == TAGS
            assert len(await one.control.waiting("others")) == 1
            await park(one, await one.claim(), letter(1, "again"))
            with pytest.raises(ClaimLostError):
                await _take(one, first)
            with pytest.raises(ClaimLostError):
                await one.move(claim, 3)

        play(subject, act)

    def test_a_failed_reset_changes_nothing(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            claim = await park(one, await one.claim(), letter(1, "ValueError"))
            with suppress(ZeroDivisionError):
                async with other.control.reset("totals", TAGS, START) as tx:
                    await subject.put(tx, "reset", 1)
                    raise ZeroDivisionError
            await one.move(claim, 2)
            assert await subject.rows() == {"at": 2}
            assert len(await one.control.waiting("totals")) == 1

        play(subject, act)

    @pytest.mark.parametrize("partition", [0, 1], ids=["with a row", "without a row"])
    def test_no_claim_outlives_a_reset(self, subject: ReadModelSubject, partition: int) -> None:
        key = KEY._replace(partition=partition)

        async def act(one: ContractWorker, other: ContractWorker) -> None:
            await one.move(await one.claim(), 5)
            async with other.control.reset("totals", TAGS, START):
                claiming = asyncio.create_task(one.claim(key))
                await _let_run(claiming)
                overtook = claiming.done()
            claim = await claiming
            if overtook:
                with pytest.raises(ClaimLostError):
                    await one.move(claim, 9)
            else:
                assert claim.next_offset == 0
                await one.move(claim, 9)

        play(subject, act)

    def test_a_batch_in_flight_leaves_nothing_after_a_reset(
        self, subject: ReadModelSubject
    ) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            claim = await one.claim()
            with suppress(ClaimLostError):
                async with one.store.advance(claim, 1, [IncomingEvent(ANNA, 1, False, 0)]) as tx:
                    resetting = asyncio.create_task(_reset(other))
                    await _let_run(resetting)
                    await one.control.add_dead_letters(tx, "totals", [letter(1, "ValueError")])
            await resetting
            assert await one.offset() == 0
            assert await one.control.waiting("totals") == []
            assert not await one.control.has_applied("totals", "anna", 1)

        play(subject, act)

    def test_resets_finish_beside_busy_workers(self, subject: ReadModelSubject) -> None:
        """A deadlock would raise in the reset, and a starved one would never return."""
        keys = [KEY._replace(partition=partition) for partition in range(3)]

        async def act(one: ContractWorker, other: ContractWorker) -> None:
            moved, done = asyncio.Event(), asyncio.Event()

            async def work(key: PartitionKey) -> None:
                entity = ANNA._replace(entity=b"%d" % key.partition)
                while not done.is_set():
                    claim = await one.claim(key)
                    with suppress(ClaimLostError):
                        while not done.is_set():
                            await one.store.known(key, [entity])
                            at = claim.next_offset
                            event = IncomingEvent(entity, at + 1, False, at)
                            try:
                                claim = await one.move(claim, at + 1, event)
                                moved.set()
                            except Exception as e:  # all write the same row
                                if not is_conflict(one.store, e):
                                    raise
                            await asyncio.sleep(0)

            async with asyncio.TaskGroup() as workers:
                for key in keys:
                    workers.create_task(work(key))
                for _ in range(5):
                    await moved.wait()
                    async with other.control.reset("totals", TAGS, START) as tx:
                        await subject.put(tx, "at", 0)
                    moved.clear()
                done.set()
            for (_, partition), stored in (await one.store.stored("totals")).items():
                beyond = stored.next_offset + 1
                assert not await one.control.has_applied("totals", str(partition), beyond)

        play(subject, act)

    def test_an_event_is_applied_unless_it_waits(self, subject: ReadModelSubject) -> None:
        async def act(one: ContractWorker, other: ContractWorker) -> None:
            has_applied = other.control.has_applied
            assert not await has_applied("totals", "anna", 1)
            await one.control.register("totals", TAGS | {"bills": ["shop.bills"]})
            others = [IncomingEvent(BERT._replace(source=s), 9, False, 0) for s in ("/a", "/z")]
            claim = await one.move(await one.claim(), 2, *others, IncomingEvent(ANNA, 2, False, 1))
            await park(one, claim, letter(3, "ValueError"), letter(4))
            await one.claim(BILLS)
            found = [await has_applied("totals", "anna", number) for number in range(1, 6)]
            assert found == [True, True, False, False, False]
            assert await has_applied("totals", "anna", 2, tags=["orders"], source=ANNA.source)
            assert not await has_applied("totals", "anna", 2, tags=["bills"])
            assert not await has_applied("totals", "anna", 2, source="/a")
            assert not await has_applied("others", "anna", 2)
            assert await has_applied("totals", "bert", 9, source="/z")
            await _take(one, await first_letter(one))
            assert await has_applied("totals", "anna", 3)
            assert not await has_applied("totals", "anna", 4)

        play(subject, act)
