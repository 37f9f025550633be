"""What was published lately of each entity: tells duplicates and inversions from new events.

A row that fires its insert trigger twice must not be published twice; a writer that commits number
n+1 of an entity before n must not have n dropped by a duplicate filter downstream. Both show as a
number at or below the entity's last one; which of the two it is, only the numbers seen can tell.
"""

from enum import Enum

__all__ = ["DedupeResult", "DedupeWindow"]

MAX_HOLES = 64
"""Missing numbers remembered per entity; beyond it, older knowledge of the entity is given up.

As many are remembered of those that came when later ones were known already.
"""


class DedupeResult(Enum):
    """What a row's number says, given what is remembered of its entity.

    An entity that was forgotten starts anew: an old number of it is then taken for a new one.
    """

    NEXT = "above everything known of the entity"
    DUPLICATE = "already published"
    INVERTED = "below the entity's last number, and not published: it was committed out of order"
    UNKNOWN = "below the entity's first known number: published long ago, or out of order"


class DedupeWindow:
    """Bounded memory of published numbers, least recently used entities forgotten first.

    Args:
        max_entities: how many entities are remembered at least; twice as many at most.
    """

    def __init__(self, max_entities: int) -> None:
        self._max_entities = max_entities
        self._young: dict[str, _Run] = {}
        self._old: dict[str, _Run] = {}

    def clear(self) -> None:
        """Forget everything: what was read but not committed must not count as published."""
        self._young, self._old = {}, {}

    def head(self, persistence_id: str) -> int | None:
        """Highest known number of the entity."""
        run = self._young.get(persistence_id) or self._old.get(persistence_id)
        return None if run is None else run.head

    def observe(self, persistence_id: str, sequence_nr: int) -> DedupeResult:
        """Judge a row and remember it, whatever the verdict."""
        run = self._young.get(persistence_id)
        if run is not None and run.head + 1 == sequence_nr:  # nearly always
            run.head = sequence_nr
            return DedupeResult.NEXT
        run = run or self._recall(persistence_id)
        if run is None:
            self._remember(persistence_id, _Run(sequence_nr))
            return DedupeResult.NEXT
        if sequence_nr > run.head:
            run.advance(sequence_nr)
            return DedupeResult.NEXT
        return run.judge_past(sequence_nr)

    def _recall(self, persistence_id: str) -> "_Run | None":
        run = self._old.pop(persistence_id, None)
        if run is not None:
            self._remember(persistence_id, run)
        return run

    def _remember(self, persistence_id: str, run: "_Run") -> None:
        if len(self._young) >= self._max_entities:
            self._old, self._young = self._young, {}
        self._young[persistence_id] = run


class _Run:
    """Numbers known of one entity: all from `first` to `head` except the holes, and some `below`.

    Those below came when later ones were known already; without them a repetition of such a row
    would be published once more.
    """

    __slots__ = ("below", "first", "head", "holes")

    def __init__(self, sequence_nr: int) -> None:
        self.first = sequence_nr
        self.head = sequence_nr
        self.holes: set[int] = set()
        self.below: set[int] | None = None  # nearly always: there can be many entities

    def advance(self, sequence_nr: int) -> None:
        skipped = sequence_nr - self.head - 1
        self.head = sequence_nr
        if skipped == 0:
            return
        if skipped + len(self.holes) > MAX_HOLES:
            self.first = sequence_nr
            self.holes.clear()
            self.below = None
        else:
            self.holes.update(range(sequence_nr - skipped, sequence_nr))

    def judge_past(self, sequence_nr: int) -> DedupeResult:
        if sequence_nr < self.first:
            return self._judge_below(sequence_nr)
        if sequence_nr in self.holes:
            self.holes.discard(sequence_nr)
            return DedupeResult.INVERTED
        return DedupeResult.DUPLICATE

    def _judge_below(self, sequence_nr: int) -> DedupeResult:
        below = self.below = self.below or set()
        if sequence_nr in below:
            return DedupeResult.DUPLICATE
        if len(below) < MAX_HOLES:
            below.add(sequence_nr)
        return DedupeResult.UNKNOWN
