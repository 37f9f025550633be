"""A waiting partition holds up no other, and a group's workers must share one store."""

import asyncio

import pytest

from bridge.core.model.murmur2 import partition_of
from bridge.projections import MemoryStore, OutageError, Projection
from tests.logs.capture import capture_logs
from tests.projections.shop import Applied, Shop, catch_up, soon

_ENTITIES = [next(e for e in "abcdefgh" if partition_of(e.encode(), 2) == p) for p in (0, 1)]


@pytest.fixture
def shop(kafka, app, tmp_path):
    return Shop(kafka.bootstrap_servers, app, tmp_path, partitions=2)


@pytest.mark.parametrize("error", [KeyError, OutageError])
def test_a_partition_that_waits_lets_the_others_go_on(shop, error):
    """Each event needs the one before it, which is in the other partition."""
    shop.publish([Applied(entity, number) for number in (1, 2, 3) for entity in _ENTITIES])

    def handler(event, tx):
        place = (event.sequence_nr - 1) * 2 + event.partition
        if place and place - 1 not in tx:
            raise error
        tx[place] = True

    store = MemoryStore()
    catch_up(Projection("totals", ["orders"], handler, store, attempts=8), shop.config)
    assert list(store.rows) == list(range(6))


def test_workers_with_different_stores_are_not_ready(shop, monkeypatch):
    monkeypatch.setattr("bridge.projections.worker.foreign_stores.PATIENCE_S", 1)
    shop.publish([Applied(entity, 1) for entity in _ENTITIES])
    one, other = (Projection("totals", ["orders"], lambda *_: None, MemoryStore()) for _ in "ab")

    async def work():
        async with one.running(shop.config) as first:
            await first.until_caught_up()
            async with other.running(shop.config) as second:

                async def noticed():
                    return second.health.error

                assert (await soon(noticed, "it is noticed", 90)).code == "projection-stores"
                assert not second.health.ready

    with capture_logs() as logs:
        asyncio.run(work())
    assert "stores_differ" in [line["event"] for line in logs]
