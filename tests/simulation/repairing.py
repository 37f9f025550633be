"""Operators who retry dead letters and reset the projection while its workers run."""

import asyncio
from collections import Counter
from contextlib import suppress

from bridge.errors import BridgeError, UnavailableError
from bridge.projections.repairs import Repairs
from bridge.projections.stores.control import PartitionStart, entity_of
from bridge.records.subscription import Subscription
from tests.simulation.consuming import SimTopics
from tests.simulation.event_loop import SimLoop, run_coroutine
from tests.simulation.network import NetworkModel
from tests.simulation.processes import SimProcess
from tests.simulation.read_model import PROJECTION

__all__ = ["RepairProcess"]

_PAUSES_S = (0.05, 0.3, 1.0)


class RepairProcess(SimProcess):
    """Runs `bridge projection dlq retry --all` again and again, and sometimes `reset`.

    Attributes:
        resetting: a reset has begun, and may still commit.
    """

    def __init__(self, name: str, network: NetworkModel, counts: Counter[str]) -> None:
        super().__init__(name)
        self._network = network
        self._counts = counts
        self.resetting = False

    def run(
        self, loop: SimLoop, repairs: Repairs, subscription: Subscription, topics: SimTopics
    ) -> None:
        """Work until stopped or failed."""
        try:
            run_coroutine(loop, self._repair(repairs, subscription, topics))
        except BridgeError as e:
            self.end = e

    def finish(self) -> None:
        """Do nothing: it stops after the current command."""

    async def _repair(
        self, repairs: Repairs, subscription: Subscription, topics: SimTopics
    ) -> None:
        while self.stopped_at_ms is None:
            await asyncio.sleep(self._network.draw("repairs", _PAUSES_S))
            self.resetting = self._network.hits("reset")
            with suppress(UnavailableError):
                if self.resetting:
                    await _reset(repairs, subscription, topics)
                else:
                    await self._retry(repairs)
            self.resetting = False

    async def _retry(self, repairs: Repairs) -> None:
        for first, _ in await repairs.control.waiting(PROJECTION):
            applied, _ = await repairs.retry(entity_of(first.event))
            self._counts["dead_letters_retried"] += applied


async def _reset(repairs: Repairs, subscription: Subscription, topics: SimTopics) -> None:
    found = await asyncio.to_thread(topics.identities, sorted(subscription.topics))
    starts = {
        (name, partition): PartitionStart(topic.topic_id, 0)
        for name, topic in found.items()
        for partition in range(topic.partitions)
    }
    await repairs.reset(subscription.topics_by_tag, starts)
