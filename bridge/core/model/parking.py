"""Parked entities, whose events wait in the dead-letter topic, and requests to release them.

An event that cannot be sent parks its entity: it and all later events wait, in order, until an
operator requests their release. Every batch step that changes the parked state carries the new
state as a `ParkingChange`, because a transaction may be cut after any step and must commit the
state at exactly that step.

In Debezium's outbox table, aggregates of different types can have the same id. They are parked
separately, each as an entity with an `aggregate_type`.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from bridge.core.model.runs import (
    MAX_RUNS,
    ChunkedRuns,
    RunChunks,
    Runs,
    in_runs,
    with_number,
    without_first,
)

__all__ = [
    "MAX_RUNS",
    "REGISTRY_UNAVAILABLE",
    "ParkedEntity",
    "ParkingChange",
    "ParkingKey",
    "ReleaseRequest",
    "Runs",
    "parking_key",
]

ParkingKey = str | tuple[str, str]
"""A persistence id, or a persistence id and an aggregate type."""

REGISTRY_UNAVAILABLE = "registry-unavailable"
"""The stored reason code of an entity that the relay releases when the schema registry is back."""


@dataclass(frozen=True, slots=True)
class ParkedEntity:
    """An entity whose events wait for a release.

    Attributes:
        waiting: sequence numbers of the waiting events. Events that go to no topic are included,
            which keeps the ranges few and the order intact.
        order_from: the lowest sequence number that can be released in order. A lower one would
            follow an already published higher one.
        reason: why the first waiting event cannot be sent, or could not be released.
        parked_at_ms: when the entity was parked, in Unix ms.
        aggregate_type: only events with this tag wait; None if all events of the id do.
        reason_code: identifies `reason` for the relay; None if only an operator can act on it.
    """

    persistence_id: str
    waiting: Runs | ChunkedRuns
    order_from: int
    reason: str
    parked_at_ms: int
    aggregate_type: str | None = None
    reason_code: str | None = None

    @property
    def key(self) -> ParkingKey:
        """Its key among the parked entities."""
        return parking_key(self.persistence_id, self.aggregate_type)

    @property
    def head(self) -> Runs:
        """The lowest waiting numbers, which the entity's own record holds."""
        return self.waiting.head if isinstance(self.waiting, ChunkedRuns) else self.waiting

    @property
    def chunks(self) -> RunChunks | None:
        """The other waiting numbers, if there are any."""
        return self.waiting.chunks if isinstance(self.waiting, ChunkedRuns) else None

    @property
    def first(self) -> int:
        """The lowest waiting sequence number, which is released first."""
        return self.head[0][0]

    @property
    def last(self) -> int:
        """The highest waiting sequence number."""
        return self.chunks.last.last if self.chunks else self.head[-1][1]

    @property
    def count(self) -> int:
        """The number of waiting events."""
        return sum(last - first + 1 for first, last in self.waiting)

    def holds(self, sequence_nr: int) -> bool:
        """Return whether this event is waiting."""
        return in_runs(self.waiting, sequence_nr)

    def with_number(self, sequence_nr: int) -> ParkedEntity:
        """Return the entity with one more waiting event."""
        if self.holds(sequence_nr):
            return self
        return replace(self, waiting=with_number(self.waiting, sequence_nr))

    def without_first(self) -> ParkedEntity | None:
        """Return the entity without its first waiting event; None if that was the only one."""
        runs = without_first(self.waiting)
        return replace(self, waiting=runs) if runs else None

    def with_chunks(self, chunks: RunChunks | None) -> ParkedEntity:
        """Return the entity with other chunks after its `head`."""
        return replace(self, waiting=ChunkedRuns(self.head, chunks) if chunks else self.head)

    def because(self, reason: str, code: str | None = None) -> ParkedEntity:
        """Return the entity with another reason."""
        return replace(self, reason=reason, reason_code=code)


@dataclass(frozen=True, slots=True)
class ReleaseRequest:
    """An operator's request to release a parked entity.

    Attributes:
        request_id: distinguishes the request from earlier ones for the same entity.
        discard: the sequence number of an event to discard before the rest is released.
        by: the requesting user.
        note: the operator's reason; may be empty.
        requested_at_ms: the time of the request, in Unix ms.
        aggregate_type: as in the entity.
    """

    persistence_id: str
    request_id: str
    discard: int | None
    by: str
    note: str
    requested_at_ms: int
    aggregate_type: str | None = None

    @property
    def key(self) -> ParkingKey:
        """The key of its entity."""
        return parking_key(self.persistence_id, self.aggregate_type)


class ParkingChange(NamedTuple):
    """The change that one batch step makes to a parked entity.

    Attributes:
        after: the entity after the step; None if it is no longer parked.
        released: the step is part of a release, so its row was read and counted earlier.
        answered: the request that the step completes.
        discarded: the sequence number that the step discards, and the request to do so.
        aggregate_type: as in the entity.
        absorbed: the entities of the same id that the step merges into this one.
        chunked: the entity and the absorbed ones before the step, if they had chunks.
    """

    persistence_id: str
    after: ParkedEntity | None
    released: bool = False
    answered: ReleaseRequest | None = None
    discarded: tuple[int, ReleaseRequest] | None = None
    aggregate_type: str | None = None
    absorbed: tuple[ParkingKey, ...] = ()
    chunked: tuple[ParkedEntity, ...] = ()

    @property
    def key(self) -> ParkingKey:
        """The key of its entity."""
        return parking_key(self.persistence_id, self.aggregate_type)


def parking_key(persistence_id: str, aggregate_type: str | None) -> ParkingKey:
    """Return the key of a parked entity."""
    return persistence_id if aggregate_type is None else (persistence_id, aggregate_type)
