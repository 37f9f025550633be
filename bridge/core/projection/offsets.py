"""A projection's state: its offset in each partition and each entity's last sequence number.

Both are stored in the read model's database, in the same transaction as the read model.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from bridge.core.projection.digests import UNKNOWN, extended, has_digest, may_have_forgotten

__all__ = [
    "DEDUPE_WINDOW_OFFSETS",
    "AppliedEvents",
    "EntityHead",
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
        late: it is out of order for its entity.
        digests: its own; from `AppliedEvents.add`, with those of the row that it replaces.
    """

    key: EntityKey
    sequence_nr: int
    late: bool
    offset: int
    digests: bytes = UNKNOWN


class EntityHead(NamedTuple):
    """An entity's last sequence number in a topic, not counting late events, and its digests."""

    sequence_nr: int
    digests: bytes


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
    """What a projection has applied of some entities, as one of its topics needs to know it.

    Args:
        heads: those in this topic.
        late: the digests of this topic's late events, by entity and sequence number.
        elsewhere: each entity's last sequence number in the journal's other topics.

    Attributes:
        waiting: the entities that have dead letters, in any topic. Those count as applied here.
    """

    def __init__(
        self,
        heads: Mapping[EntityKey, EntityHead],
        late: Mapping[tuple[EntityKey, int], bytes],
        waiting: Iterable[EntityKey] = (),
        elsewhere: Iterable[tuple[EntityKey, int]] = (),
    ):
        self.waiting = frozenset(waiting)
        self._heads: dict[EntityKey, tuple[int, bytes]] = dict(heads)
        self._late = dict(late)
        self._last = {key: head.sequence_nr for key, head in heads.items()}
        for key, sequence_nr in elsewhere:
            self._last[key] = max(sequence_nr, self._last.get(key, sequence_nr))

    def is_new(self, event: IncomingEvent) -> bool:
        """Return False if the same event was applied; its sequence number alone does not tell."""
        key, sequence_nr, late, _, own = event
        as_late = self._late.get((key, sequence_nr)) if self._late else None
        if as_late and (has_digest(as_late, own) or may_have_forgotten(as_late, sequence_nr, own)):
            return False
        head = self._heads.get(key)
        if head is None or sequence_nr > head[0]:
            return True
        # A late event is expected below the head, so there only its digest counts.
        is_forgotten = not late and may_have_forgotten(head[1], sequence_nr, own)
        return not (is_forgotten or has_digest(head[1], own))

    def overtaken_by(self, event: IncomingEvent) -> int | None:
        """Return the entity's last number, if an event that is not marked late fails to pass it."""
        last = self._last.get(event.key)
        return None if last is None or event.sequence_nr > last or event.late else last

    def add(self, event: IncomingEvent) -> IncomingEvent:
        """Remember a new event that is not overtaken, and return it as it is to be stored."""
        key, sequence_nr, late, offset, digests = event
        if late:
            if before := self._late.get((key, sequence_nr)):
                digests = extended(before, sequence_nr, digests)
            self._late[key, sequence_nr] = digests
        else:
            if head := self._heads.get(key):
                digests = extended(head[1], head[0], digests)
            self._heads[key] = (sequence_nr, digests)
            self._last[key] = sequence_nr
        is_first = digests is event.digests
        return event if is_first else IncomingEvent(key, sequence_nr, late, offset, digests)


def eviction_offset(from_offset: int, to_offset: int) -> int | None:
    """Return the offset below which to evict entities on this advance; None if none is due."""
    due = from_offset // _SWEEP_OFFSETS != to_offset // _SWEEP_OFFSETS
    limit = to_offset - DEDUPE_WINDOW_OFFSETS
    return limit if due and limit > 0 else None
