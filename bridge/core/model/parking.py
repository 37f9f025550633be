"""Parked entities, whose events wait in the dead-letter topic, and requests to release them.

An event that cannot be sent parks its entity: it and all later events wait, in order, until an
operator requests their release. Every batch step that changes the parked state carries the new
state as a `ParkingChange`, because a transaction may be cut after any step and must commit the
state at exactly that step.

In Debezium's outbox table, aggregates of different types can have the same id. They are parked
separately, each as an entity with an `aggregate_type`.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

__all__ = [
    "MAX_RUNS",
    "REGISTRY_UNAVAILABLE",
    "ParkedEntity",
    "ParkingChange",
    "ParkingKey",
    "ReleaseRequest",
    "Runs",
    "in_runs",
    "joined_runs",
    "parking_key",
]

ParkingKey = str | tuple[str, str]
"""A persistence id, or a persistence id and an aggregate type."""

Runs = tuple[tuple[int, int], ...]
"""Sequence numbers of one entity as sorted (first, last) ranges."""

MAX_RUNS = 1_000
"""Most ranges in one entity's waiting sequence numbers. A release needs them exactly."""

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
    waiting: Runs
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
    def first(self) -> int:
        """The lowest waiting sequence number, which is released first."""
        return self.waiting[0][0]

    @property
    def last(self) -> int:
        """The highest waiting sequence number."""
        return self.waiting[-1][1]

    @property
    def count(self) -> int:
        """The number of waiting events."""
        return sum(last - first + 1 for first, last in self.waiting)

    def holds(self, sequence_nr: int) -> bool:
        """Return whether this event is waiting."""
        return in_runs(self.waiting, sequence_nr)

    def with_number(self, sequence_nr: int) -> "ParkedEntity":
        """Return the entity with one more waiting event."""
        if self.holds(sequence_nr):
            return self
        return replace(self, waiting=joined_runs([*self.waiting, (sequence_nr, sequence_nr)]))

    def without_first(self) -> "ParkedEntity | None":
        """Return the entity without its first waiting event; None if that was the only one."""
        (first, last), *others = self.waiting
        runs = others if first == last else [(first + 1, last), *others]
        return replace(self, waiting=tuple(runs)) if runs else None

    def because(self, reason: str, code: str | None = None) -> "ParkedEntity":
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
    """

    persistence_id: str
    after: ParkedEntity | None
    released: bool = False
    answered: ReleaseRequest | None = None
    discarded: tuple[int, ReleaseRequest] | None = None
    aggregate_type: str | None = None
    absorbed: tuple[ParkingKey, ...] = ()

    @property
    def key(self) -> ParkingKey:
        """The key of its entity."""
        return parking_key(self.persistence_id, self.aggregate_type)


def parking_key(persistence_id: str, aggregate_type: str | None) -> ParkingKey:
    """Return the key of a parked entity."""
    return persistence_id if aggregate_type is None else (persistence_id, aggregate_type)


def joined_runs(ranges: Iterable[tuple[int, int]]) -> Runs:
    """Sort disjoint ranges, and join adjacent ones."""
    runs: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if runs and runs[-1][1] + 1 == first:
            runs[-1] = (runs[-1][0], last)
        else:
            runs.append((first, last))
    return tuple(runs)


def in_runs(runs: Runs, sequence_nr: int) -> bool:
    """Return whether one of the ranges contains the sequence number."""
    i = bisect_right(runs, sequence_nr, key=_first_of) - 1
    return i >= 0 and sequence_nr <= runs[i][1]


def _first_of(run: Sequence[int]) -> int:
    return run[0]
