"""The read model of a world's projections, and how one process reaches it."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from typing import Any

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
)
from bridge.errors import UnavailableError
from bridge.projections.stores.base import CommitFailedError
from bridge.projections.stores.control import (
    DeadLetter,
    EntityHistory,
    PartitionFailure,
    PartitionStart,
    TagTopics,
    WaitingEntity,
)
from bridge.projections.stores.memory import MemoryStore
from tests.simulation.handlers import DeadlockError
from tests.simulation.network import NetworkModel
from tests.simulation.read_model_oracle import ReadModelOracle, Rows
from tests.simulation.scheduler import Process, ProcessGoneError

__all__ = ["PROJECTION", "StoreLink"]


PROJECTION = "totals"


class StoreLink:
    """An `OffsetStore`, and the part of `StoreControl` that workers, retries and resets use."""

    def __init__(
        self, store: MemoryStore, oracle: ReadModelOracle, network: NetworkModel, process: Process
    ) -> None:
        self._store = store
        self._oracle = oracle
        self._network = network
        self._process = process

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

    async def known(
        self, key: PartitionKey, entities: Iterable[EntityKey], beside: Sequence[str] = ()
    ) -> AppliedEvents:
        await self._travel()
        return await self._back(await self._store.known(key, entities, beside))

    def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AbstractAsyncContextManager[Any]:
        def check(rows: Rows) -> None:
            self._oracle.advance((claim.key.topic, claim.key.partition), seen)
            self._oracle.commit(rows)

        return self._transaction(self._store.advance(claim, to, seen), check)

    def is_gone(self, error: BaseException) -> bool:
        return isinstance(error, UnavailableError)

    @property
    def control(self) -> StoreLink:
        return self

    def is_transient(self, error: BaseException) -> bool:
        return isinstance(error, DeadlockError | UnavailableError)

    async def register(self, projection: str, topics: TagTopics) -> TagTopics:
        await self._travel()
        return await self._back(await self._store.control.register(projection, topics))

    async def offset_rows(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        return await self._store.control.offset_rows(projection)

    async def history(self, *arguments: Any) -> EntityHistory:
        return await self._store.control.history(*arguments)

    def reset(
        self, projection: str, topics: TagTopics, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> AbstractAsyncContextManager[Any]:
        reset = self._store.control.reset(projection, topics, starts)
        return self._transaction(reset, self._oracle.reset)

    async def report(self, failure: PartitionFailure) -> None:
        await self._travel()
        await self._store.control.report(failure)
        await self._back(None)

    async def add_dead_letters(
        self, tx: Any, projection: str, letters: Sequence[DeadLetter]
    ) -> bool:
        await self._travel()
        return await self._back(await self._store.control.add_dead_letters(tx, projection, letters))

    async def waiting(self, projection: str) -> Sequence[WaitingEntity]:
        await self._travel()
        return await self._back(await self._store.control.waiting(projection))

    async def first_dead_letter(self, projection: str, entity: EntityKey) -> DeadLetter | None:
        await self._travel()
        return await self._back(await self._store.control.first_dead_letter(projection, entity))

    def take(self, projection: str, letter: DeadLetter) -> AbstractAsyncContextManager[Any]:
        return self._transaction(self._store.control.take(projection, letter), self._oracle.commit)

    async def set_error(self, projection: str, letter: DeadLetter, error: str) -> None:
        await self._travel()
        await self._store.control.set_error(projection, letter, error)
        await self._back(None)

    @asynccontextmanager
    async def _transaction(
        self, transaction: AbstractAsyncContextManager[Any], check: Callable[[Rows], None]
    ) -> AsyncIterator[Any]:
        """Run a transaction over the network, and check the read model at its commit."""
        await self._travel()
        async with transaction as rows:
            yield rows
            with self._committing():
                await self._travel()
        check(self._store.rows)
        with self._committing():
            await self._back(None)

    @contextmanager
    def _committing(self) -> Iterator[None]:
        """Report a broken connection during a commit as `SqlStore` does."""
        try:
            yield
        except UnavailableError as e:
            raise CommitFailedError(e.what, "its outcome is unknown") from e

    async def _travel(self) -> None:
        if not self._process.alive:
            raise ProcessGoneError
        await asyncio.sleep(self._network.delay_ms(at_read_model=True) / 1000)
        if self._network.hits("unavailable", at_read_model=True):
            raise UnavailableError("the connection to the read model broke", "it is reopened")

    async def _back[T](self, answer: T) -> T:
        await asyncio.sleep(self._network.delay_ms(at_read_model=True) / 1000)
        if self._network.hits("lost_answer", at_read_model=True):
            raise UnavailableError("the connection to the read model broke", "it is reopened")
        return answer
