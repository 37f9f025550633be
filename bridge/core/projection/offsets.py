"""A projection's state: its offset in each partition and each entity's last sequence number.

Both are stored in the read model's database, in the same transaction as the read model.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

__all__ = [
    "DEDUPE_WINDOW_OFFSETS",
    "AppliedEvents",
    "EntityKey",
    "IncomingEvent",
    "PartitionKey",
    "PartitionOwnership",
    "ReplayRule",
    "StoredOffset",
    "eviction_offset",
]

DEDUPE_WINDOW_OFFSETS = 1_000_000
"""An entity is evicted after this many offsets of its partition without an event of its own."""

_SWEEP_OFFSETS = 10_000
"""Eviction runs once per this many offsets."""


class PartitionKey(NamedTuple):
    """A partition as one projection reads it."""

    projection: str
    topic: str
    partition: int


class EntityKey(NamedTuple):
    """An entity of one source. The id is UTF-8 bytes, which any database can store."""

    source: str
    entity: bytes


class IncomingEvent(NamedTuple):
    """An event that is about to be applied.

    Attributes:
        late: the record is marked as out of order for its entity.
    """

    key: EntityKey
    sequence_nr: int
    late: bool
    offset: int


@dataclass(frozen=True, slots=True)
class StoredOffset:
    """A projection's committed offset in a partition.

    Attributes:
        epoch: increases with each change of owner; commits with an older epoch are rejected.
        next_offset: all lower offsets are applied.
        topic_id: the id of the topic, which changes if the topic is recreated.
        leader_epoch: the leader epoch under which the applied records were fetched, if known.
    """

    epoch: int
    next_offset: int
    topic_id: str
    leader_epoch: int | None


class ReplayRule(Protocol):
    """Identifies the events that a projection had passed before a reset."""

    def covers(self, topic: str, partition: int, offset: int) -> bool:
        """Return whether there may be such events from this offset on."""

    def had_passed(
        self, topic: str, partition: int, event: IncomingEvent, head: int | None
    ) -> bool:
        """Judge an event. `head` is its entity's last sequence number then, if it had one."""


@dataclass(frozen=True, slots=True)
class PartitionOwnership:
    """A worker's permission to advance a partition's offset, until another worker claims it.

    Attributes:
        replays: None if no reset has undone any event. Only a reset changes it.
        in_turn: the batch waits until no other batch of the projection runs.
        has_peers: other workers own partitions of the projection.
        after_conflict: the batch is being repeated.
    """

    key: PartitionKey
    epoch: int
    next_offset: int
    topic_id: str
    leader_epoch: int | None
    replays: ReplayRule | None = field(default=None, compare=False)
    in_turn: bool = False
    has_peers: bool = False
    after_conflict: bool = False


class AppliedEvents:
    """Duplicate detection by the sequence numbers that were applied.

    Args:
        heads: the last sequence number of each entity, not counting late events.
        late: the late events that were applied.

    Attributes:
        waiting: the entities that have dead letters, in any topic. Those count as applied here.
    """

    def __init__(
        self,
        heads: Mapping[EntityKey, int],
        late: Iterable[tuple[EntityKey, int]],
        waiting: Iterable[EntityKey] = (),
    ):
        self.waiting = frozenset(waiting)
        self._heads = dict(heads)
        self._late = set(late)

    def is_new(self, event: IncomingEvent) -> bool:
        """Return whether the event is new, and remember it.

        A sequence number at or below the entity's last one is a duplicate. A record marked late is
        a duplicate only if the same late event was applied before.
        """
        key, sequence_nr, late, _ = event
        if is_ahead := sequence_nr > self._heads.get(key, 0):
            self._heads[key] = sequence_nr
        if not late:
            return is_ahead
        is_new = (key, sequence_nr) not in self._late
        self._late.add((key, sequence_nr))
        return is_new


def eviction_offset(from_offset: int, to_offset: int) -> int | None:
    """Return the offset below which to evict entities on this advance; None if none is due."""
    due = from_offset // _SWEEP_OFFSETS != to_offset // _SWEEP_OFFSETS
    limit = to_offset - DEDUPE_WINDOW_OFFSETS
    return limit if due and limit > 0 else None
