"""Which events of an entity can be published now, given what is published of it."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.id_ranges import IdRange
from bridge.core.model.published_head import MAX_HOLES, PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.pending_holes import PendingHoles

__all__ = ["NO_CUTOFF", "ContiguousPrefix", "Cutoff", "ReadyEvent", "contiguous_prefix"]


class ReadyEvent(NamedTuple):
    """An event to be published.

    Attributes:
        time_ms: its time, or that of an earlier one of its entity where that is later.
        head: of its entity, behind it.
        late: its number had been given up.
        passed: numbers given up before it.
    """

    time_ms: int
    row: JournalRow
    head: PublishedHead
    late: bool
    passed: IdRange | None


@dataclass(frozen=True, slots=True)
class Cutoff:
    """Which events are old enough to be published, by their own times.

    Those of the last moments wait for others of the same time that cannot be seen yet. An event
    with a time far ahead does not: its writer's clock is wrong, and nothing is to be waited for.

    Attributes:
        up_to_ms: the latest time of those that do not wait.
        ahead_ms: the latest time of those that do.
    """

    up_to_ms: int
    ahead_ms: int

    def has(self, time_ms: int) -> bool:
        """Whether an event of this time can be published."""
        return not self.up_to_ms < time_ms <= self.ahead_ms


NO_CUTOFF = Cutoff(0, 0)


@dataclass(frozen=True, slots=True)
class ContiguousPrefix:
    """What follows an entity's head.

    Attributes:
        missing: numbers that are not there, in front of one that is.
        full: the entity has as many holes as may be; it waits for good.
    """

    taken: Sequence[ReadyEvent]
    missing: IdRange | None
    full: bool = False


def contiguous_prefix(
    head: PublishedHead,
    rows: Iterable[JournalRow],
    ripeness: Cutoff,
    doubts: PendingHoles,
    now_ms: float,
    *,
    thorough: bool,
    deleted_to: int = 0,
) -> ContiguousPrefix:
    """The events that can be published, in the order of their numbers.

    Args:
        rows: events of one entity by rising numbers.
        doubts: says which missing numbers can be given up.
        thorough: the rows are all there are: only then is anything given up.
        deleted_to: missing numbers up to this one are gone for good: they are not waited for, and
            not looked for later.
    """
    taken: list[ReadyEvent] = []
    time_ms = ripe = 0
    missing: IdRange | None = None
    full = False
    for row in rows:
        number = row.sequence_nr
        if head.took(number):
            continue
        passed, late = None, number < head.last
        if number > head.last + 1:
            passed = (head.last + 1, number - 1)
            behind = head.passing(number - 1).deleted_to(deleted_to)
            full = len(behind.holes.ranges) > MAX_HOLES
            outlasts = thorough and doubts.outlasts(row.persistence_id, passed, now_ms)
            gone = outlasts or number - 1 <= deleted_to
            if full or not gone:
                missing = passed
                break
            head = behind
        head = head.taking(number)
        time_ms = max(time_ms, row.timestamp_ms) if taken else row.timestamp_ms
        taken.append(ReadyEvent(time_ms, row, head, late, passed))
        if ripeness.has(row.timestamp_ms):
            ripe = len(taken)  # what precedes it is as old as it is, whatever its clock said
    return ContiguousPrefix(taken[:ripe], missing, full)
