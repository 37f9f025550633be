"""A worker keeps reading when its brokers change, and says so when it cannot."""

import asyncio

import pytest
from aiokafka import AIOKafkaClient, AIOKafkaConsumer
from aiokafka.errors import KafkaError
from aiokafka.protocol.fetch import FetchRequest
from aiokafka.record.memory_records import MemoryRecords
from confluent_kafka import Producer

from bridge.kafka.consume import read_watch
from bridge.projections import MemoryStore, Projection
from tests.compaction.cleaner import EAGER, LAG
from tests.integration.administration import Administrator
from tests.integration.proxy import Proxy
from tests.projections.shop import Shop, catch_up, numbers, soon
from tests.waiting import wait_until


@pytest.fixture(autouse=True)
def _frequent_checks(monkeypatch):
    monkeypatch.setattr(read_watch, "CHECK_EVERY_S", 0.3)


def _collecting(seen):
    def apply(event, _):
        seen.append(event.sequence_nr)

    return Projection("totals", ["orders"], apply, MemoryStore())


def test_brokers_that_came_back_at_other_addresses_are_found(kafka, app, tmp_path):
    shop, seen = Shop(kafka.bootstrap_servers, app, tmp_path), []
    shop.publish(numbers("anna", 1, 1))

    async def live(bootstrap, old, new):
        bootstrap.advertise(old)
        section = shop.config.kafka.model_copy(update={"bootstrap_servers": bootstrap.address})
        async with _collecting(seen).running(
            shop.config.model_copy(update={"kafka": section})
        ) as running:
            await running.until_caught_up()
            old.close()
            await soon(lambda: asyncio.sleep(0, running._worker.error), "it is not ready", 90)
            bootstrap.advertise(new)
            await asyncio.to_thread(shop.publish, numbers("anna", 2, 2))
            await soon(lambda: asyncio.sleep(0, len(seen) == 2), "it reads again", 90)
            await soon(lambda: asyncio.sleep(0, not running._worker.error), "it is ready", 90)

    servers = kafka.bootstrap_servers
    with Proxy(servers) as bootstrap, Proxy(servers) as old, Proxy(servers) as new:
        asyncio.run(live(bootstrap, old, new))
    assert seen == [1, 2]


def test_a_worker_whose_fetches_return_nothing_has_an_error(kafka, app, tmp_path, monkeypatch):
    shop, seen = Shop(kafka.bootstrap_servers, app, tmp_path), []
    shop.publish(numbers("anna", 1, 1))

    async def nothing(*_, **__):
        return await asyncio.sleep(0.05, {})

    async def live():
        async with _collecting(seen).running(shop.config) as running:
            error = await soon(lambda: asyncio.sleep(0, running._worker.error), "an error", 90)
            assert f"no records of {shop.topic('orders')}[0]" in error.what
            monkeypatch.undo()
            await running.until_caught_up()
            await soon(lambda: asyncio.sleep(0, not running._worker.error), "it is ready", 90)

    monkeypatch.setattr("aiokafka.AIOKafkaConsumer.getmany", nothing)
    asyncio.run(live())
    assert seen == [1]


def test_a_marker_that_compaction_has_emptied_is_passed(kafka, app, tmp_path):
    shop, seen = Shop(kafka.bootstrap_servers, app, tmp_path), []
    shop.publish(numbers("anna", 1, 1))
    topic, admin = shop.topic("orders"), Administrator(kafka.bootstrap_servers)
    client = {"bootstrap.servers": kafka.bootstrap_servers, "transactional.id": topic}
    former, successor = (Producer({**client, "log_level": 0}) for _ in range(2))
    former.init_transactions(60)
    former.begin_transaction()
    former.produce(topic, b"{}", b"anna")
    former.flush(60)
    successor.init_transactions(60)  # aborts that transaction, as a time-out would
    for name, value in {**EAGER, LAG: "0", "cleanup.policy": "compact"}.items():
        admin.set_topic(topic, name, value)
    written = [1]

    def has_emptied_marker():
        written.append(len(written) + 1)
        shop.publish(numbers("anna", written[-1], written[-1]))
        return _has_empty_control_batch(kafka.bootstrap_servers, topic)

    wait_until(has_emptied_marker, 120, "the cleaner has emptied the marker")
    catch_up(_collecting(seen), shop.config)
    assert seen[-1] == written[-1]

    # The application's own consumer still behaves as aiokafka does without bridge.
    with pytest.raises(KafkaError, match="Control batch did not contain any records"):
        asyncio.run(_read_with_aiokafka(kafka.bootstrap_servers, topic))


async def _read_with_aiokafka(servers, topic):
    options = {"isolation_level": "read_committed", "auto_offset_reset": "earliest"}
    consumer = AIOKafkaConsumer(topic, bootstrap_servers=servers, **options)
    async with asyncio.timeout(60), consumer:
        return [record async for record in consumer]


def _has_empty_control_batch(servers, topic):
    async def fetch():
        client = AIOKafkaClient(bootstrap_servers=servers)
        await client.bootstrap()
        try:
            request = FetchRequest(0, 1, 2**20, 1, [(topic, [(0, 0, 2**20)])])
            return await client.send(client.get_random_node(), request)
        finally:
            await client.close()

    [(_, [(*_, stored)])] = asyncio.run(fetch()).topics
    batches = iter(MemoryRecords(stored).next_batch, None)
    return any(batch.is_control_batch and not list(batch) for batch in batches)
