"""Entities that wait: an event of theirs is there, or known of, and one before it is not."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from bridge.core.model.backoff import Backoff
from bridge.core.model.id_ranges import IdRange

__all__ = ["MAX_PENDING_HOLES", "PendingHole", "PendingHoles"]

MAX_PENDING_HOLES = 10_000
"""Entities waited for at a time. The sweep comes upon those beyond it again."""

_LOOK = Backoff(20.0, 5_000.0)
"""Most are late by milliseconds; the others must not be asked for all the time."""


@dataclass(frozen=True, slots=True)
class PendingHole:
    """What is missing of an entity.

    Attributes:
        missing: from the first missing number to the one before the last event that was there. All
            that were missing in between at that time can be given up at the same time.
        last: the highest number that is known to exist.
        since_ms: since when all of them have been missing, by a clock that does not jump.
        looks: how often they were looked for.
        look_at_ms: when they are looked for next.
    """

    missing: IdRange
    last: int
    since_ms: float
    looks: int
    look_at_ms: float

    def covers(self, numbers: IdRange) -> bool:
        """Whether these numbers are among those that are waited for."""
        return self.missing[0] <= numbers[0] and numbers[1] <= self.missing[1]


class PendingHoles:
    """What is missing, by entity.

    Args:
        timeout_ms: how long numbers have to be missing before they are given up. They are asked
            for again and again meanwhile. It runs from the first look, never by an event's own
            time: a writer's clock may be wrong.

    Attributes:
        overflowed: an entity was turned away, as `MAX_PENDING_HOLES` were waiting; only a sweep
        finds it.
        blocked: entities that no time-out releases, as they have too many holes.
    """

    def __init__(self, timeout_ms: float) -> None:
        self._timeout_ms = timeout_ms
        self._known: dict[str, PendingHole] = {}
        self.overflowed = False
        self.blocked: set[str] = set()

    @property
    def hold_events(self) -> bool:
        """Whether an event that exists waits for a missing one, and a time-out will release it."""
        waiting = (pid for pid, doubt in self._known.items() if doubt.last > doubt.missing[1])
        return any(pid not in self.blocked for pid in waiting)

    def missing(
        self, persistence_id: str, gap: IdRange, up_to: int, last: int, now_ms: float
    ) -> None:
        """A read has missed the numbers of `gap`, and perhaps others behind it, up to `up_to`.

        Whoever comes upon the same gap again neither begins the wait anew nor puts off the next
        look: an entity that goes on writing would wait for ever.
        """
        before = self._known.get(persistence_id)
        if before is None and len(self._known) >= MAX_PENDING_HOLES:
            self.overflowed = True
            return
        doubt = PendingHole((gap[0], up_to), last, now_ms, 1, now_ms + _LOOK.delay_ms(1))
        if before is not None:
            doubt = replace(before if before.covers(gap) else doubt, last=max(last, before.last))
        self._known[persistence_id] = doubt

    def heard_of(self, persistence_id: str, unpublished: IdRange, now_ms: float) -> None:
        """The event behind these numbers exists; nobody has looked which of them do."""
        before = self._known.get(persistence_id)
        gap = unpublished if before is None else before.missing
        self.missing(persistence_id, gap, gap[1], unpublished[1] + 1, now_ms)

    def awaited(self, persistence_id: str, gap: IdRange, now_ms: float) -> None:
        """A read has missed its last numbers. With nothing behind them, sweeps take over later."""
        if (
            self.outlasts(persistence_id, gap, now_ms)
            and self._known[persistence_id].last <= gap[1]
        ):
            self.settled(persistence_id)
        else:
            self.missing(persistence_id, gap, gap[1], gap[1], now_ms)

    def looked_at(self, persistence_id: str, now_ms: float, *, in_vain: bool) -> None:
        """A look that was due has been taken; the more were in vain, the later the next one is."""
        doubt = self._known.get(persistence_id)
        if doubt is None:
            return
        looks = doubt.looks + 1 if in_vain else 1
        look_at_ms = now_ms + _LOOK.delay_ms(looks)
        given_up_ms = doubt.since_ms + self._timeout_ms
        if now_ms < given_up_ms < look_at_ms:
            look_at_ms = given_up_ms
        self._known[persistence_id] = replace(doubt, looks=looks, look_at_ms=look_at_ms)

    def settled(self, persistence_id: str) -> None:
        """Nothing of the entity is missing any more."""
        self._known.pop(persistence_id, None)
        self.blocked.discard(persistence_id)

    def outlasts(self, persistence_id: str, numbers: IdRange, now_ms: float) -> bool:
        """Whether these numbers have been missing for so long that they can be given up."""
        doubt = self._known.get(persistence_id)
        return (
            doubt is not None
            and doubt.covers(numbers)
            and now_ms >= doubt.since_ms + self._timeout_ms
        )

    def due(self, now_ms: float, limit: int) -> Sequence[tuple[str, PendingHole]]:
        """Entities to look at again, so many at most, those first that have waited longest."""
        if not self._known:
            return ()
        due = [(pid, doubt) for pid, doubt in self._known.items() if doubt.look_at_ms <= now_ms]
        return sorted(due, key=lambda one: one[1].look_at_ms)[:limit]
