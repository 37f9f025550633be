"""The rows of offsets in which a reset records how far the projection had got.

A reset keeps each entity's last sequence number, which decides `Event.replayed`. These rows tell a
worker up to which offsets it has to look there, and it reads them with its claims. They also decide
for late events, and for entities that had left the dedupe state. A later reset only raises them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from bridge.core.projection.offsets import DEDUPE_WINDOW_OFFSETS, IncomingEvent, StoredOffset
from bridge.projections.rebuild_mark import JOURNAL_PREFIX, events_left, unmarked
from bridge.projections.stores.control import PartitionStart, StoreControl

__all__ = [
    "REPLAY_PREFIX",
    "Replays",
    "ResetPlan",
    "plan_reset",
    "read_replays",
    "replays_of_other",
    "without_replays",
]

_Partition = tuple[str, int]
_Offsets = Mapping[_Partition, StoredOffset]

REPLAY_PREFIX: Final = "replay:"
"""Stands in place of a topic. The real one is in the topic id, as a key's length is limited."""

BY_ENTITY: Final = f"{REPLAY_PREFIX}entities"
"""The topic of the row which says that replays may be at any offset."""


@dataclass(frozen=True, slots=True)
class Replays:
    """Implements `ReplayRule` for records of topics.

    Attributes:
        reached: the highest offsets before any reset.
        below: those of them whose topics were not recreated since.
        by_entity: events at other offsets may have been applied, too.
    """

    reached: Mapping[_Partition, PartitionStart]
    below: Mapping[_Partition, int]
    by_entity: bool

    def covers(self, topic: str, partition: int, offset: int) -> bool:
        return self.by_entity or offset < self.below.get((topic, partition), 0)

    def had_passed(
        self, topic: str, partition: int, event: IncomingEvent, head: int | None
    ) -> bool:
        below = self.below.get((topic, partition))
        if event.late and below is not None:
            return event.offset < below
        has_expired = below is not None and event.offset < below - DEDUPE_WINDOW_OFFSETS
        return has_expired or (head is not None and event.sequence_nr <= head)


class ResetPlan(NamedTuple):
    """What a reset keeps.

    Attributes:
        rows: to be stored with the new offsets.
        passed_again: the offsets of the partitions that an earlier reset has started again.
    """

    rows: Mapping[_Partition, PartitionStart]
    passed_again: Mapping[_Partition, int]


def without_replays(rows: _Offsets) -> _Offsets:
    """Return the rows that `OffsetStore.stored` shows."""
    return {tp: row for tp, row in rows.items() if not tp[0].startswith(REPLAY_PREFIX)}


async def read_replays(control: StoreControl, projection: str) -> Replays | None:
    """Return the rule of a projection; None if no reset has undone anything."""
    replays = _replays_of(await control.offset_rows(projection))
    return replays if replays.reached or replays.by_entity else None


def replays_of_other(other: _Offsets, own: _Offsets) -> Replays:
    """Return the rule for what another projection has applied, as if this one were its reset."""
    starts = {tp: PartitionStart(offset.topic_id, 0) for tp, offset in own.items()}
    rows = plan_reset(other, starts).rows
    return _replays_of(
        {**own, **{tp: StoredOffset(0, n, id_, None) for tp, (id_, n) in rows.items()}}
    )


def _replays_of(stored: _Offsets) -> Replays:
    reached, by_entity = _reached(stored), (BY_ENTITY, 0) in stored
    below = {
        tp: offset
        for tp, (topic_id, offset) in reached.items()
        if tp in stored and unmarked(stored[tp].topic_id) == topic_id
    }
    return Replays(reached, below, by_entity)


def plan_reset(stored: _Offsets, starts: Mapping[_Partition, PartitionStart]) -> ResetPlan:
    """Add a projection's progress to that before earlier resets."""
    is_unfinished = events_left(stored) is not None  # then the offsets are where it was to end
    current = {
        tp: PartitionStart(offset.topic_id, offset.next_offset)
        for tp, offset in stored.items()
        if ":" not in tp[0] and offset.next_offset > 0 and not is_unfinished
    }
    ids = {topic: point.topic_id for (topic, _), point in current.items()}
    reached = {
        tp: point
        for tp, point in _reached(stored).items()
        if ids.get(tp[0], point.topic_id) == point.topic_id
    }
    passed_again = {tp: point.offset for tp, point in current.items() if tp in reached}
    reached |= {tp: max(point, reached.get(tp, point)) for tp, point in current.items()}
    rows = {
        (REPLAY_PREFIX, index): PartitionStart(f"{topic}:{partition}:{topic_id}", offset)
        for index, ((topic, partition), (topic_id, offset)) in enumerate(sorted(reached.items()))
    }
    is_recreated = any(
        tp in starts and unmarked(starts[tp].topic_id) != point.topic_id
        for tp, point in reached.items()
    )
    if is_unfinished or is_recreated or (BY_ENTITY, 0) in stored:
        # A row with just the mark of a rebuild from the journal is deleted at its end.
        mark = next((start.topic_id for tp, start in starts.items() if _is_journal(tp)), "")
        rows[BY_ENTITY, 0] = PartitionStart("" if is_recreated else mark, 0)
    return ResetPlan(rows, passed_again)


def _is_journal(tp: _Partition) -> bool:
    return tp[0].startswith(JOURNAL_PREFIX)


def _reached(stored: _Offsets) -> dict[_Partition, PartitionStart]:
    reached = {}
    for (name, _), offset in stored.items():
        if name == REPLAY_PREFIX:
            topic, partition, topic_id = offset.topic_id.rsplit(":", 2)
            reached[topic, int(partition)] = PartitionStart(topic_id, offset.next_offset)
    return reached
