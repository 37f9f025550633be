"""The part of a store that keeps a projection's tags, failures and dead letters.

Every method raises the errors of `OffsetStore`. An argument `tx` is a transaction that the same
store has opened, and that no handler is using.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple, Protocol

from bridge.core.projection.offsets import EntityKey, IncomingEvent, PartitionKey, StoredOffset
from bridge.records.inbound import Event

__all__ = [
    "DeadLetter",
    "EntityHistory",
    "PartitionFailure",
    "PartitionStart",
    "SkippedEvent",
    "StoreControl",
    "TagTopics",
    "WaitingEntity",
    "entity_of",
]

TagTopics = Mapping[str, Sequence[str]]
"""A projection's tags, each with its topic in every journal."""


class PartitionStart(NamedTuple):
    """Where a rebuild begins in a partition."""

    topic_id: str
    offset: int


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """An event that the offset has passed, and that waits to be applied.

    Attributes:
        error: why it failed; None if it only waits for an earlier event of its entity.
        at_ms: when it was stored, in Unix ms.
        id: assigned by the store, in ascending order.
    """

    event: Event
    error: str | None
    at_ms: int
    id: int = 0


class EntityHistory(NamedTuple):
    """What resets have kept of some entities.

    Attributes:
        heads: their last sequence numbers, counting dead letters.
        unapplied: the events that were dead letters, and have never been applied.
    """

    heads: Mapping[EntityKey, int]
    unapplied: Collection[tuple[EntityKey, int]]


class WaitingEntity(NamedTuple):
    """An entity's first dead letter, and how many it has."""

    first: DeadLetter
    events: int


@dataclass(frozen=True, slots=True)
class PartitionFailure:
    """The last record that has failed in a partition.

    Attributes:
        offset: the record's.
        next_offset: the stored offset at the time. No record lies between it and `offset`.
        event: None if the record is not an event.
        at_ms: when it failed, in Unix ms.
    """

    key: PartitionKey
    offset: int
    next_offset: int
    event: IncomingEvent | None
    error: str
    at_ms: int

    def blocks(self, next_offset: int) -> bool:
        """Return whether the record is the next one to apply, given the stored offset."""
        return self.next_offset <= next_offset <= self.offset


@dataclass(frozen=True, slots=True)
class SkippedEvent:
    """The audit record of an event that an operator has left out.

    Attributes:
        action: ``skip`` passed it in its partition; ``discard`` deleted its dead letter.
        persistence_id, sequence_nr: None if the record is not an event.
        by: the operator.
        note: the operator's reason; may be empty.
    """

    action: Literal["skip", "discard"]
    topic: str
    partition: int
    offset: int
    persistence_id: str | None
    sequence_nr: int | None
    by: str
    note: str
    at_ms: int


class StoreControl(Protocol):
    """The attribute `control` of an open store."""

    async def register(self, projection: str, topics: TagTopics) -> TagTopics:
        """Store the tags, unless there are offsets for other tags; return the stored ones."""

    def reset(
        self, projection: str, topics: TagTopics, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> AbstractAsyncContextManager[Any]:
        """Open a transaction like that of `advance`, which makes the projection start again.

        It stores the tags, sets the offsets to `starts` with a higher epoch, and deletes all other
        offsets, the dedupe state, the dead letters and the failures. It waits for batches and
        retries in flight, and excludes claims until it ends. It adds the rows of `plan_reset`, and
        extends `history`.
        """

    async def offset_rows(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        """Return what `OffsetStore.stored` does, and the rows of `plan_reset`."""

    async def history(
        self, projection: str, topics: Collection[str], entities: Collection[EntityKey]
    ) -> EntityHistory:
        """Return what resets have kept of these entities in any of these topics."""

    async def initialize(
        self, projection: str, starts: Mapping[tuple[str, int], PartitionStart]
    ) -> None:
        """Store all these offsets at once, unless the projection has any."""

    async def end_rebuild(self, projection: str, mark: str) -> None:
        """Remove a prefix from the topic ids that have it, all at once and with a higher epoch.

        An offset whose topic id is only the mark is deleted, with its dedupe state and failure.
        """

    async def report(self, failure: PartitionFailure) -> None:
        """Replace a partition's last failure."""

    async def failures(self, projection: str) -> Sequence[PartitionFailure]:
        """Return the last failure of each partition that has had one."""

    async def add_dead_letters(
        self, tx: Any, projection: str, letters: Sequence[DeadLetter]
    ) -> bool:
        """Append dead letters, in order.

        Returns:
            False, having added none, if one without an error would be its entity's first: a retry
            has applied the others since `known` was called.
        """

    async def waiting(self, projection: str) -> Sequence[WaitingEntity]:
        """Return the entities that have dead letters, the longest waiting first."""

    async def first_dead_letter(self, projection: str, entity: EntityKey) -> DeadLetter | None:
        """Return an entity's dead letter with the lowest sequence number, whatever its topic."""

    def take(self, projection: str, letter: DeadLetter) -> AbstractAsyncContextManager[Any]:
        """Open a transaction like that of `advance`, which deletes an entity's first dead letter.

        It excludes a reset, and the batches of the partition of the entity's last dead letter.

        Raises:
            ClaimLostError: the dead letter is gone; raised at the latest when the block exits.
        """

    async def set_error(self, projection: str, letter: DeadLetter, error: str) -> None:
        """Record why a dead letter has failed again, if it still exists."""

    async def add_skipped(self, tx: Any, projection: str, skipped: SkippedEvent) -> None:
        """Append an audit record."""

    async def skipped(self, projection: str) -> Sequence[SkippedEvent]:
        """Return the audit records, oldest first. A reset keeps them."""

    async def has_applied(
        self,
        projection: str,
        persistence_id: str,
        sequence_nr: int | str,
        *,
        tags: Collection[str] | None = None,
        source: str | None = None,
    ) -> bool:
        """Return whether an entity has reached a number, and has no dead letter up to it.

        Both are judged at one moment, or in this order, by index look-ups. For an outbox table,
        `sequence_nr` is the id of the event's row; see `bridge.projections.row_ids`.

        Args:
            tags: consider only the topics of these registered tags.
            source: consider only the entity of this journal.
        """


def entity_of(event: Event) -> EntityKey:
    """Return the key of an event's entity."""
    return EntityKey(event.source, event.persistence_id.encode())
