"""The interface between a projection and the database of its read model.

Workers are fenced by one row per partition in that database. A worker claims an assigned partition
by incrementing the row's epoch in a separate transaction, which also returns the stored offset.
Each batch's transaction starts by updating the offset, on condition that epoch and offset are
unchanged. For a former owner that update matches no row, and its transaction rolls back.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from typing import Any, Protocol, runtime_checkable

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
)
from bridge.errors import UnavailableError
from bridge.projections.hints import command
from bridge.projections.stores.control import StoreControl

__all__ = [
    "BatchLocks",
    "BusyError",
    "ClaimLostError",
    "CommitFailedError",
    "ConflictError",
    "FormerOwnerError",
    "GuardedStore",
    "HandlerMisuseError",
    "OffsetStore",
    "OutOfOrderError",
    "OutageError",
    "causes",
    "is_conflict",
    "is_outage",
    "is_transient",
    "locks_of",
    "opened",
]


class ClaimLostError(Exception):
    """Another worker has claimed the partition, or it was reset. Nothing was changed."""


class HandlerMisuseError(Exception):
    """A handler did something that would lose its effects. The message quotes no event."""


class OutOfOrderError(Exception):
    """An event is no duplicate, and its entity has had its sequence number or a higher one."""

    def __init__(self, projection: str, last: int) -> None:
        super().__init__(
            f"its entity has reached sequence number {last} with other events, so it was created "
            "again, or this event was overtaken. To apply it as late, start the projection with "
            f"on_error='dead_letter', and run {command('dlq retry', projection, '--all')}"
        )


class OutageError(Exception):
    """Raise this in a handler if a service that it needs is down.

    The event is tried again without a limit. It uses no attempt, and becomes no dead letter.
    """


class BusyError(UnavailableError):
    """The database responds, but a statement met a deadlock or waited too long for a lock."""


class ConflictError(BusyError):
    """The transaction was rolled back in favour of a concurrent one, so it can be repeated."""


class FormerOwnerError(UnavailableError):
    """A call of the handler is still running in the worker that owned the partition before."""

    def __init__(self, key: PartitionKey) -> None:
        super().__init__(
            f"handler: the former owner of partition {key.partition} of {key.topic} is still in "
            "a call",
            "this worker goes on when that call has ended; timeout_s limits it",
            code="handler-unavailable",
        )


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


class BatchLocks:
    """The optional attribute `locks` of an open store. This class itself locks nothing."""

    def note_claim(self, claim: PartitionOwnership) -> float:  # noqa: ARG002
        """Return the seconds until no former owner can start a call. Begin no `delivery` sooner.

        The time runs from the first call with this claim, so call it right after claiming too.
        """
        return 0.0

    def delivery(
        self,
        claim: PartitionOwnership,  # noqa: ARG002
    ) -> AbstractAsyncContextManager[Callable[[], bool]]:
        """Enclose the calls of an ``at_least_once`` handler, and keep the partition's others out.

        The block gets a function that says whether the lock or the claim may have been lost.

        Raises:
            ClaimLostError, FormerOwnerError
        """
        return nullcontext(bool)

    def no_delivery(self, projection: str) -> AbstractAsyncContextManager[object]:  # noqa: ARG002
        """Enclose a reset: wait for each `delivery`, and let none begin."""
        return nullcontext()


class OffsetStore[Tx_co](Protocol):
    """Stores offsets, and provides the transaction in which a handler changes the read model.

    Every method raises UnavailableError if the database is unreachable or busy, and SetupError if
    it is misconfigured.
    """

    @property
    def control(self) -> StoreControl:
        """The tags, failures and dead letters, once the store is open."""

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

    async def known(
        self, key: PartitionKey, entities: Iterable[EntityKey], beside: Sequence[str] = ()
    ) -> AppliedEvents:
        """Return the events of these entities that were applied from the partition's topic.

        Args:
            beside: the topics in which only their last sequence numbers are wanted.
        """

    def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AbstractAsyncContextManager[Tx_co]:
        """Open a transaction that moves the offset to `to`, and commits unless the block raises.

        Args:
            seen: the events to record as applied.

        Raises:
            ClaimLostError: the claim is no longer valid; raised at the latest when the block exits.
        """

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

    A store tells by its optional method `is_transient(error)`, and a handler by `OutageError`.
    """
    return _says(store, "is_transient", error) or is_outage(error) or is_conflict(store, error)


def is_outage(error: BaseException) -> bool:
    """Return whether a handler has raised `OutageError`, or another error from it."""
    if isinstance(error, BaseExceptionGroup):  # from a TaskGroup
        return all(map(is_outage, error.exceptions))
    return any(isinstance(cause, OutageError) for cause in causes(error))


def is_conflict(store: object, error: BaseException) -> bool:
    """Return whether a transaction has lost to a concurrent one, by the optional `is_conflict`."""
    return isinstance(error, ConflictError) or _says(store, "is_conflict", error)


def locks_of(store: object) -> BatchLocks:
    """Return the locks of an open store."""
    return getattr(store, "locks", None) or BatchLocks()


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an error, and those that it was raised from."""
    seen: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and cause not in seen:
        yield cause
        seen.append(cause)
        cause = cause.__cause__


def _says(store: object, method: str, error: BaseException) -> bool:
    classify = getattr(store, method, None)
    return classify is not None and bool(classify(error))
