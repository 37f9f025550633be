"""Selects the events that continue an entity's published head without a gap."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.id_ranges import IdRange
from bridge.core.model.published_head import MAX_HOLES, PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.pending_holes import PendingHoles

__all__ = ["NO_CUTOFF", "Cutoff", "ReadyEvent", "contiguous_prefix", "next_event"]

_new = tuple.__new__
"""Builds a named tuple twice as fast as its own constructor; this runs for every event."""


class ReadyEvent(NamedTuple):
    """An event that can be published. Events sort by time, entity and sequence number.

    Attributes:
        time_ms: the latest timestamp of this event and its selected predecessors.
        head: the entity's head after this event.
        late: its sequence number had expired.
        passed: the sequence numbers that expire directly before it.
    """

    time_ms: int
    row: JournalRow
    head: PublishedHead
    late: bool
    passed: IdRange | None


def next_event(head: PublishedHead, row: JournalRow, time_ms: int) -> ReadyEvent:
    """Return the usual event, whose sequence number is the one after the head's last."""
    after = _new(PublishedHead, (row.sequence_nr, head.holes))
    return _new(ReadyEvent, (time_ms, row, after, False, None))


@dataclass(frozen=True, slots=True)
class Cutoff:
    """The watermark cut-off: decides by timestamp which events are old enough to publish.

    Recent events wait for others of the same age that are not visible yet. An event far in the
    future does not wait: its writer's clock is wrong.

    Attributes:
        up_to_ms, ahead_ms: events with a timestamp in (`up_to_ms`, `ahead_ms`] wait.
    """

    up_to_ms: int
    ahead_ms: int

    def has(self, time_ms: int) -> bool:
        """Return whether an event with this timestamp can be published."""
        return not self.up_to_ms < time_ms <= self.ahead_ms


NO_CUTOFF = Cutoff(0, 0)


class ContiguousPrefix(NamedTuple):
    """The events that follow an entity's head.

    Attributes:
        missing: absent sequence numbers that precede an existing event.
        full: the entity has reached `MAX_HOLES`, so no time-out unblocks it.
    """

    taken: Sequence[ReadyEvent]
    missing: IdRange | None
    full: bool = False


def contiguous_prefix(
    head: PublishedHead,
    rows: Iterable[JournalRow],
    cutoff: Cutoff,
    pending_holes: PendingHoles,
    now_ms: float,
    *,
    thorough: bool,
) -> ContiguousPrefix:
    """Return the events that can be published, by sequence number.

    Args:
        rows: one entity's events, by sequence number.
        pending_holes: decides which missing sequence numbers have timed out.
        thorough: `rows` is certain to be complete. Only then can a sequence number expire.
    """
    taken: list[ReadyEvent] = []
    time_ms = ready = 0
    missing: IdRange | None = None
    full = False
    for row in rows:
        number = row.sequence_nr
        if number <= head.last and head.took(number):
            continue
        if not taken or row.timestamp_ms > time_ms:
            time_ms = row.timestamp_ms
        if number == head.last + 1:
            event = next_event(head, row, time_ms)
        elif number < head.last:
            event = ReadyEvent(time_ms, row, head.taking(number), True, None)
        else:
            passed = (head.last + 1, number - 1)
            skipped = head.passing(number - 1)
            full = len(skipped.holes.ranges) > MAX_HOLES
            has_timed_out = thorough and pending_holes.has_timed_out(
                row.persistence_id, passed, now_ms
            )
            if full or not has_timed_out:
                missing = passed
                break
            event = ReadyEvent(time_ms, row, skipped.taking(number), False, passed)
        head = event.head
        taken.append(event)
        if cutoff.has(row.timestamp_ms):
            ready = len(taken)  # its predecessors are at least as old, whatever their timestamps
    return ContiguousPrefix(taken[:ready], missing, full)
