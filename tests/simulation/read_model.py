"""The read model of a world's projections, and how one process reaches it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, TypeVar

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
)
from bridge.envelope.inbound import Event
from bridge.errors import UnavailableError
from bridge.projections.stores.memory import MemoryStore
from tests.simulation.network import NetworkModel
from tests.simulation.oracle import Oracle
from tests.simulation.scheduler import Process, ProcessGoneError

__all__ = ["StoreLink"]

T = TypeVar("T")


class StoreLink:
    """See :class:`bridge.projections.stores.base.OffsetStore`."""

    def __init__(
        self, store: MemoryStore, oracle: Oracle, network: NetworkModel, process: Process
    ) -> None:
        self._store = store
        self._oracle = oracle
        self._network = network
        self._process = process

    async def apply(self, event: Event, tx: dict[str, tuple[int, ...]]) -> None:
        """Handle an event: append its sequence number to its entity's list, after a delay."""
        await asyncio.sleep(self._network.handling_ms() / 1000)
        tx[event.persistence_id] = (*tx.get(event.persistence_id, ()), event.sequence_nr)

    async def open(self) -> None:
        await self._travel()

    async def close(self) -> None:
        pass

    async def stored(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        await self._travel()
        return await self._back(await self._store.stored(projection))

    async def claim(self, key: PartitionKey, topic_id: str, initial: int) -> PartitionOwnership:
        await self._travel()
        return await self._back(await self._store.claim(key, topic_id, initial))

    async def known(self, key: PartitionKey, entities: Iterable[EntityKey]) -> AppliedEvents:
        await self._travel()
        return await self._back(await self._store.known(key, entities))

    @asynccontextmanager
    async def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AsyncIterator[dict[Any, Any]]:
        await self._travel()
        async with self._store.advance(claim, to, seen) as rows:
            yield rows
            await self._travel()
        self._oracle.apply((claim.key.topic, claim.key.partition), seen)
        await self._back(None)

    async def call_plain(self, tx: Any, function: Callable[[Any], object]) -> None:
        await self._store.call_plain(tx, function)

    def is_gone(self, error: BaseException) -> bool:
        return isinstance(error, UnavailableError)

    async def _travel(self) -> None:
        if not self._process.alive:
            raise ProcessGoneError
        await asyncio.sleep(self._network.delay_ms() / 1000)
        if self._network.hits("unavailable"):
            raise UnavailableError("the connection to the read model broke", "it is reopened")

    async def _back(self, answer: T) -> T:
        await asyncio.sleep(self._network.delay_ms() / 1000)
        if self._network.hits("lost_answer"):
            raise UnavailableError("the connection to the read model broke", "it is reopened")
        return answer
