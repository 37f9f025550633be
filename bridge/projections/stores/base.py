"""The interface between a projection and the database of its read model.

Workers are fenced by one row per partition in that database. A worker claims an assigned partition
by incrementing the row's epoch in a separate transaction, which also returns the stored offset.
Each batch's transaction starts by updating the offset, on condition that epoch and offset are
unchanged. For a former owner that update matches no row, and its transaction rolls back.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Protocol, TypeVar, runtime_checkable

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
)
from bridge.errors import UnavailableError

__all__ = [
    "BusyError",
    "ClaimLostError",
    "CommitFailedError",
    "GuardedStore",
    "HandlerMisuseError",
    "OffsetStore",
    "is_transient",
    "opened",
]

Tx_co = TypeVar("Tx_co", covariant=True)


class ClaimLostError(Exception):
    """Another worker has claimed the partition, or it was reset. Nothing was changed."""


class HandlerMisuseError(Exception):
    """A handler did something that would lose its effects. The message quotes no event."""


class BusyError(UnavailableError):
    """The database responds, but a statement met a deadlock or waited too long for a lock."""


class CommitFailedError(UnavailableError):
    """The commit failed as in an outage. The handler may be the cause; the outcome is unknown."""


@runtime_checkable
class GuardedStore(Protocol):
    """A store that can check after each event that the handler has left its transaction intact."""

    async def after_handler(self, tx: Any, *, failed: bool) -> None:
        """Raise HandlerMisuseError if the handler has ended the transaction, or hidden its failure.

        Args:
            failed: the handler raised.
        """


class OffsetStore(Protocol[Tx_co]):
    """Stores offsets, and provides the transaction in which a handler changes the read model.

    Every method raises UnavailableError if the database is unreachable or busy, and SetupError if
    it is misconfigured.
    """

    async def open(self) -> None:
        """Connect, and create missing tables. Each call that returns needs its own `close`."""

    async def close(self) -> None:
        """Close all connections, once every user has called it. It can be opened again."""

    async def stored(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        """Return all offsets of a projection, by topic and partition."""

    async def claim(self, key: PartitionKey, topic_id: str, initial: int) -> PartitionOwnership:
        """Take over a partition, which invalidates every earlier claim on it.

        Args:
            topic_id: stored if the partition has no row yet. The claim returns the stored id.
            initial: the offset to start at if the partition has no row yet.
        """

    async def known(self, key: PartitionKey, entities: Iterable[EntityKey]) -> AppliedEvents:
        """Return the events of these entities that were applied from the partition's topic."""

    def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AbstractAsyncContextManager[Tx_co]:
        """Open a transaction that moves the offset to `to`, and commits unless the block raises.

        Args:
            seen: the events to record as applied.

        Raises:
            ClaimLostError: the claim is no longer valid; raised at the latest when the block exits.
        """

    async def call_plain(self, tx: Any, function: Callable[[Any], object]) -> None:
        """Call `function` with the synchronous form of the transaction."""

    def is_gone(self, error: BaseException) -> bool:
        """Return whether an exception from a handler means that the connection is broken."""


@asynccontextmanager
async def opened(store: OffsetStore[Any]) -> AsyncIterator[None]:
    """Keep a store open during the block."""
    await store.open()
    try:
        yield
    finally:
        await store.close()


def is_transient(store: object, error: BaseException) -> bool:
    """Return whether an error is no fault of an event: a deadlock, a busy lock, a lost connection.

    A store tells by its optional method `is_transient(error)`.
    """
    classify = getattr(store, "is_transient", None)
    return classify is not None and bool(classify(error))
