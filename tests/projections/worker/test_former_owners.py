"""No call of an ``at_least_once`` handler starts once the partition's successor may have begun."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from bridge.core.projection.offsets import PartitionKey
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.stores.base import BusyError, opened
from tests.projections.handlers.test_handlers import TOPIC, new_applier, new_record
from tests.projections.shop import Shop, numbers
from tests.projections.stores.databases import DATABASES, SERVERS, url_of

_KEY = PartitionKey("totals", TOPIC, 0)
_RECORDS = [new_record(number, 0) for number in range(1, 11)]
_SLOW = 5
"""Batches grow by doubling, so this event is followed by two more in its batch."""


def _projection(handler, store, **options):
    return Projection("totals", ["orders"], handler, store, "at_least_once", **options)


@pytest.fixture(autouse=True)
def _growing_batches(monkeypatch):
    monkeypatch.setattr("bridge.core.projection.pacing.TARGET_S", 600)
    monkeypatch.setattr("bridge.projections.worker.applier.SLICE_S", 600)
    monkeypatch.setattr("bridge.projections.stores.sql.CLAIM_WAIT_S", 1)


@pytest.mark.parametrize("kind", ["memory", *DATABASES])
def test_the_successor_waits_for_the_last_call_of_the_former_owner(kind, request):
    url = kind != "memory" and url_of(request, kind)
    stores = [SqlStore(url), SqlStore(url)] if url else 2 * [MemoryStore()]
    calls, inside, go_on = [], asyncio.Event(), asyncio.Event()

    async def slow(event):
        if event.sequence_nr == _SLOW:
            inside.set()
            await go_on.wait()
        calls.append(("former", event.sequence_nr))

    async def prompt(event):
        calls.append(("successor", event.sequence_nr))

    former, successor = map(new_applier, map(_projection, (slow, prompt), stores))

    async def take_over():
        claim = await stores[1].claim(_KEY, "id", 0)
        return await successor.apply(claim, _RECORDS[claim.next_offset :])

    async def work():
        async with asyncio.timeout(60), opened(stores[0]), opened(stores[1]):
            claim = await stores[0].claim(_KEY, "id", 0)
            applying = asyncio.create_task(former.apply(claim, _RECORDS))
            await inside.wait()
            former.partitions_moved()
            with suppress(BusyError):  # on MariaDB and MySQL the claim waits
                await take_over()
                assert "former owner" in successor.error.what
            go_on.set()
            await applying
            while (await take_over()).next_offset < len(_RECORDS):
                pass

    asyncio.run(work())
    assert calls[:_SLOW] == [("former", number) for number in range(1, _SLOW + 1)]
    assert {who for who, _ in calls[_SLOW:]} == {"successor"}
    assert calls[-1] == ("successor", len(_RECORDS))


@pytest.mark.parametrize("kind", SERVERS)
def test_a_worker_that_was_frozen_starts_no_call_before_it_hears_of_the_rebalance(kind, request):
    url, calls = url_of(request, kind), []

    async def take_over():
        async with SqlStore(url) as store:
            while True:
                with suppress(BusyError):
                    return await store.claim(_KEY, "id", 0)

    def freeze():
        frozen_s = time.monotonic()
        asyncio.run(take_over())
        time.sleep(max(0, frozen_s + 1.1 - time.monotonic()))

    async def handler(event):
        calls.append(event.sequence_nr)
        if event.sequence_nr == _SLOW:
            with ThreadPoolExecutor(1) as elsewhere:
                elsewhere.submit(freeze).result(60)  # blocks this worker's event loop

    async def work():
        async with SqlStore(url, max_idle_s=1) as store:
            claim = await store.claim(_KEY, "id", 0)
            assert await new_applier(_projection(handler, store)).apply(claim, _RECORDS) is None

    asyncio.run(work())
    assert calls == list(range(1, _SLOW + 1))


@pytest.mark.parametrize("concurrency", [1, 4])
def test_a_rebalance_that_does_not_wait_for_a_batch_ends_it(
    kafka, app, tmp_path, database_url, monkeypatch, concurrency
):
    monkeypatch.setattr("bridge.projections.worker.loop.REVOCATION_S", 0.1)
    shop = Shop(kafka.bootstrap_servers, app, tmp_path, partitions=1)
    shop.publish(numbers("anna", 1, 10))
    calls, inside, go_on = [], asyncio.Event(), asyncio.Event()

    async def handler(event):
        if event.sequence_nr == _SLOW and not inside.is_set():
            inside.set()
            await go_on.wait()
        calls.append(event.sequence_nr)

    def worker(name):
        config = shop.config.model_copy(deep=True)
        config.kafka.properties["client.id"] = name  # the first by name gets the partition
        store = SqlStore(database_url)
        return _projection(handler, store, concurrency=concurrency).running(config)

    async def work():
        async with asyncio.timeout(120), worker("b"):
            await inside.wait()
            async with worker("a") as successor:
                while "former owner" not in str(successor.health.error):
                    await asyncio.sleep(0.02)
                go_on.set()
                await successor.until_caught_up()

    asyncio.run(work())
    assert calls[:_SLOW] == list(range(1, _SLOW + 1))
    assert calls[_SLOW:] == list(range(calls[_SLOW], 11))
