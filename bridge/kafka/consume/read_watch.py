"""Notices that a projection's consumer cannot read, and lets it find brokers that have moved.

aiokafka retries most failures in the background, for ever, while its fetches return nothing. So an
idle consumer and a broken one look the same, until the consumer is asked to prove itself.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Final

from aiokafka import TopicPartition
from aiokafka.errors import IllegalStateError, KafkaError

from bridge.errors import BridgeError
from bridge.kafka.client.errors import outage
from bridge.kafka.client.offsets import PartitionId
from bridge.logs import get_logger

__all__ = ["ReadWatch"]

_log = get_logger("bridge.projection")

CHECK_EVERY_S = 5.0
_REQUEST_S: Final = 10.0

_CHECKS_UNTIL_STUCK: Final = 3
_CHECKS_UNTIL_LEFT_OUT: Final = 12
"""A rebalance may wait for a dead member's session, and then for a slow member's batch."""


class ReadWatch:
    """Checks one consumer periodically.

    Args:
        is_joining: returns whether the consumer has subscribed, and waits for its assignment.

    Attributes:
        problem: why it cannot read; None if it can.
    """

    def __init__(self, consumer: Any, is_joining: Callable[[], bool]) -> None:
        self._consumer = consumer
        self._is_joining = is_joining
        self.problem: BridgeError | None = None
        self._requested: set[PartitionId] = set()
        self._served: set[PartitionId] = set()
        self._positions: dict[PartitionId, int | None] = {}
        self._stuck_checks = Counter[PartitionId]()
        self._silent_checks = self._joining_checks = 0

    def requested(self, partitions: Collection[PartitionId]) -> None:
        """Record the partitions of a fetch, before it is made."""
        self._requested.update(partitions)

    def served(self, partitions: Collection[PartitionId]) -> None:
        """Record the partitions for which a fetch has returned records."""
        self._served.update(partitions)

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            problem = await self._brokers() or self._membership() or await self._progress()
            if problem is not None and self.problem is None:
                _log.warning("unavailable", code=problem.code, error=problem.what)
            self.problem = problem

    async def _brokers(self) -> BridgeError | None:
        """Ask the bootstrap servers again if no known broker responds, as Java's clients do."""
        client = self._consumer._client  # aiokafka has no public way to do that
        with suppress(TimeoutError):
            if await asyncio.wait_for(client.force_metadata_update(), _REQUEST_S):
                self._silent_checks = 0
                return None
        with suppress(KafkaError, TimeoutError):
            await asyncio.wait_for(client.bootstrap(), _REQUEST_S)
        self._silent_checks += 1
        # The first time-out may be due to a handler that has blocked the event loop.
        return outage("the consumer reaches no broker") if self._silent_checks > 1 else None

    def _membership(self) -> BridgeError | None:
        self._joining_checks = self._joining_checks + 1 if self._is_joining() else 0
        if self._joining_checks < _CHECKS_UNTIL_LEFT_OUT:
            return None
        return outage("the consumer cannot join its group", "check the group's coordinator")

    async def _progress(self) -> BridgeError | None:
        """Find a partition that has records, and whose fetches have returned none for a while."""
        starved = self._requested - self._served
        self._requested, self._served = set(), set()
        before, self._positions = self._positions, {tp: await self._position(tp) for tp in starved}
        unmoved = {
            tp: at for tp, at in self._positions.items() if at is not None and at == before.get(tp)
        }
        ends = await self._ends(unmoved)
        stuck = [tp for tp, position in unmoved.items() if ends is None or position < ends[tp]]
        self._stuck_checks = Counter({tp: self._stuck_checks[tp] + 1 for tp in stuck})
        for (topic, partition), checks in self._stuck_checks.items():
            if checks >= _CHECKS_UNTIL_STUCK:
                at = f"{topic}[{partition}] at offset {unmoved[topic, partition]}"
                return outage(f"the consumer gets no records of {at}", "see the worker's log")
        return None

    async def _position(self, tp: PartitionId) -> int | None:
        with suppress(IllegalStateError, TimeoutError):  # it was revoked meanwhile
            return int(await asyncio.wait_for(self._consumer.position(TopicPartition(*tp)), 1))
        return None

    async def _ends(self, partitions: Collection[PartitionId]) -> dict[PartitionId, int] | None:
        """Return the last stable offsets; None if a leader does not respond."""
        with suppress(KafkaError, TimeoutError):
            wanted = [TopicPartition(*tp) for tp in partitions]
            ends = await asyncio.wait_for(self._consumer.end_offsets(wanted), _REQUEST_S)
            return {(tp.topic, tp.partition): end for tp, end in ends.items()}
        return None
