"""No call of an ``at_least_once`` handler starts once the partition's successor may have begun."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace

import pytest
from sqlalchemy import make_url

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import UnavailableError
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.stores.base import BusyError, locks_of, opened
from tests.integration.forwarder import Forwarder
from tests.projections.handlers.test_handlers import TOPIC, new_applier, new_record
from tests.projections.shop import Shop, numbers
from tests.projections.stores.databases import (
    DATABASES,
    POSTGRES,
    SERVERS,
    run_sql,
    terminate,
    url_of,
)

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


@pytest.fixture
def _short_lease(monkeypatch):
    monkeypatch.setattr("bridge.projections.stores.sql_locks._TRUSTED_S", 1.0)


def _lock_session(url):
    """Return the id of the session that holds the delivery lock."""
    [(session,)] = run_sql(
        url,
        "SELECT DISTINCT pid FROM pg_locks JOIN pg_stat_activity USING (pid) "
        "WHERE locktype = 'advisory' AND datname = current_database()"
        if url.startswith("postgresql")
        else "SELECT id FROM information_schema.innodb_trx JOIN information_schema.processlist "
        "ON id = trx_mysql_thread_id WHERE db = DATABASE() AND trx_rows_locked > 0",
    )
    return session


async def _sit_out_pause(applier):
    while applier.pausing:
        await asyncio.sleep(0.02)


@pytest.mark.usefixtures("_short_lease")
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

    former, successor = map(new_applier, map(_projection, (slow, prompt), stores, strict=True))

    async def take_over():
        claim = await stores[1].claim(_KEY, "id", 0)
        await asyncio.sleep(locks_of(stores[1]).note_claim(claim))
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


@pytest.mark.usefixtures("_short_lease")
@pytest.mark.parametrize("link", ["silent", "intact"])
@pytest.mark.parametrize("kind", SERVERS)
def test_a_former_owner_whose_session_was_ended_starts_no_call_after_its_successor(
    kind, link, request
):
    url, calls = url_of(request, kind), []
    inside, go_on, returned = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def slow(event):
        calls.append(("former", event.sequence_nr))
        if event.sequence_nr == _SLOW:
            inside.set()
            await go_on.wait()
            returned.set()

    async def prompt(event):
        calls.append(("successor", event.sequence_nr))
        go_on.set()
        await returned.wait()

    async def work(proxy):
        proxied = server.set(host="127.0.0.1", port=proxy.port)
        async with asyncio.timeout(60), SqlStore(proxied) as old, SqlStore(url) as new:
            former, successor = map(
                new_applier, map(_projection, (slow, prompt), (old, new), strict=True)
            )
            applying = asyncio.create_task(former.apply(await old.claim(_KEY, "id", 0), _RECORDS))
            await inside.wait()
            if link == "silent":
                proxy.silence()
            terminate(url, _lock_session(url))
            claim = await new.claim(_KEY, "id", 0)
            while claim.next_offset < len(_RECORDS):
                await _sit_out_pause(successor)
                claim = await successor.apply(claim, _RECORDS[claim.next_offset :])
            proxy.cut()
            with suppress(UnavailableError):
                await applying

    server = make_url(url)
    with Forwarder(server.host, server.port) as proxy:
        asyncio.run(work(proxy))
    assert calls[:_SLOW] == [("former", number) for number in range(1, _SLOW + 1)]
    assert {who for who, _ in calls[_SLOW:]} == {"successor"}


@pytest.mark.usefixtures("_short_lease")
@pytest.mark.parametrize("kind", POSTGRES)
def test_a_connection_that_still_responds_renews_no_lease_after_a_takeover(kind, request):
    url = url_of(request, kind)

    async def work():
        async with asyncio.timeout(60), SqlStore(url) as old, SqlStore(url) as new:
            claim = await old.claim(_KEY, "id", 0)
            async with old.locks.delivery(claim) as is_lost:
                await asyncio.sleep(new.locks.note_claim(await new.claim(_KEY, "id", 0)))
                assert is_lost()

    asyncio.run(work())


@pytest.mark.parametrize("kind", SERVERS)
def test_only_a_partition_that_another_worker_has_owned_pauses(kind, request, monkeypatch):
    monkeypatch.setattr("bridge.projections.stores.sql_locks._TRUSTED_S", 600)
    url, calls, unowned = url_of(request, kind), [], _KEY._replace(partition=1)

    async def handler(event):
        calls.append((event.partition, event.sequence_nr))

    async def work():
        async with asyncio.timeout(60), SqlStore(url) as old, SqlStore(url) as new:
            applier = new_applier(_projection(handler, new))
            await old.claim(_KEY, "id", 0)
            for number in (1, 2):  # claiming again neither starts a pause nor ends one
                for key in (_KEY, unowned):
                    claim = await new.claim(key, "id", 0)
                    await applier.apply(claim, [new_record(number, key.partition)])
                assert applier.pausing == {(TOPIC, 0)}
            assert applier.error is None
            async with new.locks.delivery(claim) as is_lost:  # two workers may share a store
                assert not is_lost()
                assert not new.locks.note_claim(replace(claim, epoch=claim.epoch + 1))
                assert is_lost()

    asyncio.run(work())
    assert calls == [(1, 1), (1, 2)]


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


@pytest.mark.usefixtures("_short_lease")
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
