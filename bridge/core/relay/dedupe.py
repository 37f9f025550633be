"""The dedupe window: recent sequence numbers, to detect duplicate and out-of-order events.

A row that fires its insert trigger twice must not be published twice. If a writer commits an
entity's event n+1 before n, a downstream duplicate filter must not drop n. Both cases show as a
sequence number at or below the entity's last one; only the numbers seen so far distinguish them.

A number alone makes no duplicate, because an application may delete a stream and begin it again.
"""

from collections.abc import Iterable
from enum import Enum
from operator import itemgetter

from bridge.core.model.columns import Rows
from bridge.core.model.rows import JournalRow

__all__ = ["REUSED_NUMBER", "DedupeResult", "DedupeWindow", "RecentRows"]

REUSED_NUMBER = (
    "an earlier event has its sequence number, and differs from it or is too old to compare. "
    "Replay it if it is a new event, and discard it if its row was only inserted again"
)
"""The reason for parking such a row."""

MAX_HOLES = 64
"""Missing sequence numbers remembered per entity; beyond this, its older numbers are forgotten.

The same limit applies to `_Run.below`.
"""

_NONE: frozenset[int] = frozenset()


class DedupeResult(Enum):
    """The classification of a row's sequence number.

    For an entity that was evicted from the window, an old sequence number counts as new.
    """

    NEXT = "above the entity's last sequence number"
    DUPLICATE = "already published"
    INVERTED = "below the entity's last sequence number and unpublished: committed out of order"
    UNKNOWN = "below the entity's first known sequence number: published long ago, or out of order"


_NEXT = DedupeResult.NEXT  # a lookup in an enum costs as much as the rest of `observe`


class DedupeWindow:
    """A bounded set of published sequence numbers; evicts the least recently used entities.

    Args:
        max_entities: at least this many entities are remembered, and at most twice as many.
    """

    def __init__(self, max_entities: int) -> None:
        self._max_entities = max_entities
        self._young: dict[str, _Run] = {}
        self._old: dict[str, _Run] = {}

    def clear(self) -> None:
        """Forget everything: what was read but not committed must not count as published."""
        self._young, self._old = {}, {}

    def head(self, persistence_id: str) -> int | None:
        """Return the entity's highest known sequence number."""
        run = self._young.get(persistence_id) or self._old.get(persistence_id)
        return None if run is None else run.head

    def observe(self, persistence_id: str, sequence_nr: int) -> DedupeResult:
        """Classify a row, and remember it whatever the result."""
        run = self._young.get(persistence_id) or self._promote(persistence_id)
        if run is None:
            self._remember(persistence_id, _Run(sequence_nr))
            return _NEXT
        if sequence_nr > run.head:
            run.advance(sequence_nr)
            return _NEXT
        return run.classify_old(sequence_nr)

    def observe_next(self, rows: Rows) -> int:
        """Observe rows up to the first that is not `NEXT`, excluding it; return their number."""
        keys = zip(rows.persistence_ids, rows.sequence_nrs, strict=True)
        for count, (persistence_id, sequence_nr) in enumerate(keys):
            run = self._young.get(persistence_id)
            if run is not None and run.head + 1 == sequence_nr:  # an event store
                run.head = sequence_nr
            elif run is not None and sequence_nr > run.head:  # numbers that all entities share
                run.advance(sequence_nr)
            elif (head := self.head(persistence_id)) is None or sequence_nr > head:
                self.observe(persistence_id, sequence_nr)
            else:
                return count
        return len(rows)

    def _promote(self, persistence_id: str) -> _Run | None:
        run = self._old.pop(persistence_id, None)
        if run is not None:
            self._remember(persistence_id, run)
        return run

    def _remember(self, persistence_id: str, run: _Run) -> None:
        if len(self._young) >= self._max_entities:
            self._old, self._young = self._young, {}
        self._young[persistence_id] = run


_content = itemgetter(slice(JournalRow._fields.index("place")))


class RecentRows:
    """Hashes of the last rows, to prove that a row equals an earlier one in all but its place.

    Args:
        max_rows: at least this many rows are remembered, and about twice as many at most.
    """

    def __init__(self, max_rows: int) -> None:
        self._max_rows = max_rows
        self._young: set[int] = set()
        self._old: set[int] = set()

    def __contains__(self, row: JournalRow) -> bool:
        digest = hash(_content(row))
        return digest in self._young or digest in self._old

    def add(self, rows: Iterable[JournalRow]) -> None:
        """Remember rows."""
        if len(self._young) >= self._max_rows:
            self._old, self._young = self._young, set()
        self._young.update(map(hash, map(_content, rows)))

    def clear(self) -> None:
        """Forget everything: what was read but not committed must not count as published."""
        self._young, self._old = set(), set()


class _Run:
    """An entity's known sequence numbers: `first` to `head` without `holes`, plus `below`.

    `below` holds lower numbers that arrived after `first`. Without it, a duplicate of such a row
    would be published again.
    """

    __slots__ = ("below", "first", "head", "holes")

    def __init__(self, sequence_nr: int) -> None:
        self.first = sequence_nr
        self.head = sequence_nr
        self.holes: frozenset[int] = _NONE  # usually shared, to save memory
        self.below: frozenset[int] = _NONE

    def advance(self, sequence_nr: int) -> None:
        skipped = sequence_nr - self.head - 1
        self.head = sequence_nr
        if skipped == 0:
            return
        if skipped + len(self.holes) > MAX_HOLES:
            self.first = sequence_nr
            self.holes = self.below = _NONE
        else:
            self.holes = self.holes.union(range(sequence_nr - skipped, sequence_nr))

    def classify_old(self, sequence_nr: int) -> DedupeResult:
        if sequence_nr < self.first:
            return self._classify_below(sequence_nr)
        if sequence_nr in self.holes:
            self.holes -= {sequence_nr}
            return DedupeResult.INVERTED
        return DedupeResult.DUPLICATE

    def _classify_below(self, sequence_nr: int) -> DedupeResult:
        if sequence_nr in self.below:
            return DedupeResult.DUPLICATE
        if len(self.below) < MAX_HOLES:
            self.below |= {sequence_nr}
        return DedupeResult.UNKNOWN
