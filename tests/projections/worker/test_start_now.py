"""``start="now"``: the first start leaves out what the topics hold."""

import asyncio

import pytest
from confluent_kafka import Producer

from bridge.kafka.factory import kafka_topics
from bridge.ops.projection.topics import SubscribedTopics
from tests.projections.shop import ReadModel, Shop, catch_up, numbers


def test_only_the_first_start_leaves_events_out(shop: Shop, model: ReadModel) -> None:
    projection = model.projection(start="now", tags=["orders", "bills"])
    shop.publish(numbers("anna", 1, 3))
    kafka_topics(shop.config).await_visible([shop.topic("orders")])
    catch_up(projection, shop.config)
    shop.publish(numbers("anna", 4, 5))
    shop.publish(numbers("bert", 1, 2), ["bills"])
    catch_up(projection, shop.config)
    assert sorted(model.applied()) == [*numbers("anna", 4, 5), *numbers("bert", 1, 2)]


def test_a_first_start_before_any_topic_exists_counts(shop: Shop, model: ReadModel) -> None:
    catch_up(model.projection(start="now"), shop.config)
    shop.publish(numbers("anna", 1, 3))
    catch_up(model.projection(start="now"), shop.config)
    assert model.applied() == numbers("anna", 1, 3)


@pytest.mark.slow
def test_it_starts_before_an_open_transaction_and_so_does_a_reset(
    shop: Shop, model: ReadModel
) -> None:
    projection, topic = model.projection(start="now"), shop.topic("orders")
    shop.publish(numbers("anna", 1, 3))
    kafka_topics(shop.config).await_visible([topic])
    servers = shop.config.kafka.bootstrap_servers
    producer = Producer({"bootstrap.servers": servers, "transactional.id": f"{topic}-open"})
    producer.init_transactions(20)
    producer.begin_transaction()
    producer.produce(topic, b"{}", b"bert", 0)
    assert producer.flush(20) == 0

    async def start() -> None:
        async with asyncio.timeout(60), projection.running(shop.config) as running:
            while not running.health.ready:
                await asyncio.sleep(0.02)

    asyncio.run(start())
    assert model.offsets(topic) == {0: 4}
    assert SubscribedTopics(projection, shop.config).starts()[topic, 0].offset == 4
    producer.abort_transaction(20)
