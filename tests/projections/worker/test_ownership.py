"""Partitions move between workers, and a former owner changes nothing."""

import asyncio
from contextlib import AsyncExitStack, suppress
from itertools import count
from pathlib import Path

from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.consume.group_consumer import GroupConsumer
from bridge.kafka.factory import kafka_settings, kafka_topics
from bridge.projections import Event, Projection, SqlStore
from bridge.projections.running import run_in_background
from bridge.projections.worker.assemble import subscription_of
from bridge.projections.worker.claimer import PartitionClaimer
from bridge.projections.worker.loop import Worker
from tests.projections.shop import ReadModel, Shop, numbers, soon
from tests.services import KafkaBroker


def test_a_worker_blocked_in_its_handler_is_fenced_by_its_successor(
    shop: Shop, model: ReadModel
) -> None:
    """Both believe that they own the partition, because they are in different groups."""
    topic = shop.topic("orders")

    async def live() -> None:
        held, release, ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def hold(event: Event, tx: AsyncConnection) -> None:
            try:
                await model.apply(event, tx)
                if event.sequence_nr == 11 and not held.is_set():
                    held.set()
                    with suppress(asyncio.CancelledError):  # a frozen call cannot be cancelled
                        await release.wait()
                    await release.wait()
                    await model.apply(event, tx)  # its transaction has been aborted
            except DBAPIError:
                ended.set()
                raise

        async with AsyncExitStack() as both, asyncio.timeout(60):
            first = model.projection(hold, max_idle_s=1.0)
            await both.enter_async_context(first.running(shop.config))
            await model.holds(10)
            await asyncio.to_thread(shop.publish, numbers("anna", 11, 40))
            await held.wait()
            second = _in_another_group(model.projection(), shop)
            await both.enter_async_context(run_in_background(second))
            await model.holds(40)
            before = await asyncio.to_thread(model.offsets, topic)
            release.set()
            await ended.wait()
            assert (await asyncio.to_thread(model.offsets, topic))[0] >= before[0]

    shop.publish(numbers("anna", 1, 10))
    asyncio.run(live())
    assert model.applied() == numbers("anna", 1, 40)


def _in_another_group(projection: Projection, shop: Shop) -> Worker:
    settings, topics = kafka_settings(shop.config), kafka_topics(shop.config)
    return Worker(
        projection,
        subscription_of(projection, shop.config),
        GroupConsumer(settings, f"{shop.config.app}--elsewhere"),
        topics,
        PartitionClaimer(projection, topics, LogRangeReader(settings)),
    )


def test_partitions_that_come_and_go_lose_and_repeat_nothing(
    kafka: KafkaBroker, app: str, tmp_path: Path, model: ReadModel
) -> None:
    shop = Shop(kafka.bootstrap_servers, app, tmp_path, partitions=4)
    entities = [f"entity-{n}" for n in range(8)]
    shop.publish([e for entity in entities for e in numbers(entity, 1, 15)])

    async def slowly(event: Event, tx: AsyncConnection) -> None:
        await model.apply(event, tx)
        await asyncio.sleep(0.02)

    async def live() -> None:
        async with asyncio.timeout(120), model.projection(slowly).running(shop.config) as running:
            for _ in range(2):
                async with model.projection(slowly).running(shop.config):
                    # the second member's lifetime; its progress is irrelevant
                    await asyncio.sleep(1.0)
            await running.until_caught_up()

    asyncio.run(live())
    applied = model.applied()
    for entity in entities:
        assert [e for e in applied if e.entity == entity] == numbers(entity, 1, 15)
    assert len(applied) == 120


def test_a_worker_tells_its_store_once_another_worker_has_partitions(
    kafka: KafkaBroker, app: str, tmp_path: Path, model: ReadModel, monkeypatch
) -> None:
    shop = Shop(kafka.bootstrap_servers, app, tmp_path, partitions=2)
    told, advance, sequence = [], SqlStore.advance, count(2)

    def recording(store, claim, *arguments, **options):
        told.append(claim.has_peers)
        return advance(store, claim, *arguments, **options)

    async def has_peers() -> bool:
        number = next(sequence)
        await asyncio.to_thread(shop.publish, numbers("anna", number, number))
        await model.holds(number)
        return told[-1]

    async def live() -> None:
        async with asyncio.timeout(120), model.projection().running(shop.config):
            assert not await has_peers()
            async with model.projection().running(shop.config):
                await soon(has_peers, "a batch that knows of the other worker", 60)

    monkeypatch.setattr(SqlStore, "advance", recording)
    shop.publish(numbers("anna", 1, 1))
    asyncio.run(live())
