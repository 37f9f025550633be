"""Mirroring offsets to the group does not disturb a rebalance."""

import asyncio
from contextlib import AsyncExitStack
from itertools import count

from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.consume.group_consumer import GroupConsumer
from tests.projections.shop import Shop, numbers, soon


class Member:
    def __init__(self, shop, revoking_s=0.0):
        self.consumer = GroupConsumer(brokers_of(shop.config).settings, f"{shop.config.app}--group")
        self.assignments = 0
        self._revoking_s = revoking_s

    async def revoked(self):
        await asyncio.sleep(self._revoking_s if self.assignments else 0)

    def assigned(self):
        self.assignments += 1


def test_a_member_whose_offsets_move_joins_once_for_a_newcomer(kafka, app, tmp_path, caplog):
    shop = Shop(kafka.bootstrap_servers, app, tmp_path, partitions=3)
    shop.publish(numbers("anna", 1, 1))
    topic, offsets = shop.topic("orders"), count(1)
    busy, slow, newcomer = Member(shop), Member(shop, revoking_s=3), Member(shop)

    async def moves_until(condition):
        async def step():
            busy.consumer.mirror({(topic, p): next(offsets) for p in range(3)})
            return await condition()

        await soon(step, "the group has settled", 90)

    async def work():
        async with AsyncExitStack() as group:
            for member in (busy, slow, newcomer):
                await member.consumer.start(member)
                group.push_async_callback(member.consumer.stop)
                member.consumer.subscribe([topic])
                await moves_until(lambda m=member: asyncio.sleep(0, m.assignments))
            before = next(offsets)

            async def is_mirrored():
                found = [await busy.consumer.mirrored(tp) for tp in busy.consumer.assigned()]
                return any((offset or 0) > before for offset in found)

            await moves_until(is_mirrored)

    asyncio.run(work())
    assert busy.assignments == 3
    assert "IllegalGeneration" not in caplog.text
