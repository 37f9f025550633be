"""Pending holes: missing sequence numbers that hold back an entity's later events."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace

from bridge.core.model.backoff import Backoff
from bridge.core.model.id_ranges import IdRange

__all__ = ["MAX_PENDING_HOLES", "PendingHoles"]

MAX_PENDING_HOLES = 10_000
"""Most entities tracked at a time. The sweep finds the others again."""

_RECHECK = Backoff(20.0, 5_000.0)
"""Most missing events appear within milliseconds; the others must not be queried constantly."""


@dataclass(frozen=True, slots=True)
class PendingHole:
    """The missing sequence numbers of one entity.

    Attributes:
        missing: from the first missing sequence number to just before the last event that existed
            then. All missing numbers in this range time out together.
        last: the highest sequence number known to exist.
        since_ms: since when they have been missing, on the monotonic clock.
        checks: the number of checks so far.
        check_at_ms: the time of the next check.
    """

    missing: IdRange
    last: int
    since_ms: float
    checks: int
    check_at_ms: float

    def covers(self, numbers: IdRange) -> bool:
        """Return whether the hole includes these sequence numbers."""
        return self.missing[0] <= numbers[0] and numbers[1] <= self.missing[1]


class PendingHoles:
    """The pending holes of a shard, by entity.

    Args:
        timeout_ms: how long a hole is rechecked before it expires. The time counts from the first
            check, not from an event's timestamp, because a writer's clock may be wrong.

    Attributes:
        overflowed: an entity was dropped because of `MAX_PENDING_HOLES`; only a sweep finds it.
        blocked: entities that have too many holes, so that no time-out unblocks them.
        deleted: entities whose missing events are deleted. They wait for the change feed, which may
            still deliver them, and not for a time-out.
    """

    def __init__(self, timeout_ms: float) -> None:
        self._timeout_ms = timeout_ms
        self._known: dict[str, PendingHole] = {}
        self.overflowed = False
        self.blocked: set[str] = set()
        self.deleted: set[str] = set()

    @property
    def delay_events(self) -> bool:
        """Whether an event waits for a hole that will time out, or for the change feed."""
        waiting = (pid for pid, hole in self._known.items() if hole.last > hole.missing[1])
        return bool(self.deleted) or any(pid not in self.blocked for pid in waiting)

    def missing(
        self, persistence_id: str, gap: IdRange, up_to: int, last: int, now_ms: float
    ) -> None:
        """Record that a read missed `gap`, and perhaps later sequence numbers up to `up_to`.

        Finding the same gap again neither restarts the time-out nor delays the next check.
        Otherwise an entity that keeps writing would wait forever.
        """
        before = self._known.get(persistence_id)
        if before is None and len(self._known) >= MAX_PENDING_HOLES:
            self.overflowed = True
            return
        hole = PendingHole((gap[0], up_to), last, now_ms, 1, now_ms + _RECHECK.delay_ms(1))
        if before is not None:
            hole = replace(before if before.covers(gap) else hole, last=max(last, before.last))
        self._known[persistence_id] = hole

    def note_deleted(self, persistence_id: str, gap: IdRange, last: int, now_ms: float) -> None:
        """Record that the missing events are deleted, and that the change feed may have them."""
        self.missing(persistence_id, gap, gap[1], last, now_ms)
        if persistence_id in self._known:
            self.deleted.add(persistence_id)

    def note_unread(self, persistence_id: str, unpublished: IdRange, now_ms: float) -> None:
        """Record that the event after `unpublished` exists; that range has not been read yet."""
        before = self._known.get(persistence_id)
        gap = unpublished if before is None else before.missing
        self.missing(persistence_id, gap, gap[1], unpublished[1] + 1, now_ms)

    def missing_at_end(self, persistence_id: str, gap: IdRange, now_ms: float) -> None:
        """Record missing last events; the sweep takes over after the time-out if none follow."""
        if (
            self.has_timed_out(persistence_id, gap, now_ms)
            and self._known[persistence_id].last <= gap[1]
        ):
            self.settled(persistence_id)
        else:
            self.missing(persistence_id, gap, gap[1], gap[1], now_ms)

    def rechecked(self, persistence_id: str, now_ms: float, *, fruitless: bool) -> None:
        """Record a recheck, and back off if it found nothing."""
        hole = self._known.get(persistence_id)
        if hole is None:
            return
        checks = hole.checks + 1 if fruitless else 1
        check_at_ms = now_ms + _RECHECK.delay_ms(checks)
        expires_ms = hole.since_ms + self._timeout_ms
        if now_ms < expires_ms < check_at_ms:
            check_at_ms = expires_ms
        self._known[persistence_id] = replace(hole, checks=checks, check_at_ms=check_at_ms)

    def settled(self, persistence_id: str) -> None:
        """Remove the entity: none of its events is missing any more."""
        self._known.pop(persistence_id, None)
        self.blocked.discard(persistence_id)
        self.deleted.discard(persistence_id)

    def missing_since_ms(self, persistence_id: str, numbers: IdRange) -> float:
        """Return since when these sequence numbers are missing; infinity if that is not known."""
        hole = self._known.get(persistence_id)
        return hole.since_ms if hole is not None and hole.covers(numbers) else math.inf

    def has_timed_out(self, persistence_id: str, numbers: IdRange, now_ms: float) -> bool:
        """Return whether these sequence numbers have been missing long enough to expire."""
        return now_ms >= self.missing_since_ms(persistence_id, numbers) + self._timeout_ms

    def due(self, now_ms: float, limit: int) -> Sequence[tuple[str, PendingHole]]:
        """Return up to `limit` entities whose recheck is due, the most overdue first."""
        if not self._known:
            return ()
        due = [(pid, hole) for pid, hole in self._known.items() if hole.check_at_ms <= now_ms]
        return sorted(due, key=lambda item: item[1].check_at_ms)[:limit]
