"""Gap handling for journals read by auto-increment id: decide when a missing id can expire.

An id is allocated at insert and becomes visible at commit, or never. A missing id may therefore
expire only when no open transaction can still hold it. The steps must happen in this order:

1. A read finds the id *missing*, so it was allocated before that read.
2. The *horizon* is taken: all in-flight transactions that may hold an id by now.
3. The horizon *passes*: all of these transactions have ended.
4. A read that starts after that finds the id missing *again*: it was rolled back.

A horizon taken before the first read would miss a transaction that starts in between. Without the
second read, ids committed after the first read would expire.
"""

from collections.abc import Collection, Sequence
from enum import Enum

from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import JournalRow, RowKey

__all__ = [
    "MANY_MISSING",
    "MAX_MISSING",
    "ExpiryStage",
    "GapExpiry",
    "IllegalStageError",
    "late_rows",
    "never_allocated",
    "rows_within_gap_limit",
]

MAX_MISSING = 50_000
"""Most ranges of missing ids to tolerate. Every cursor stores them (a few bytes each) and every
poll queries them. At the limit the relay stalls until some appear or expire.
"""

MANY_MISSING = 1_000
"""From this many ranges on, drop those that cannot hold an id; see `never_allocated`."""


class IllegalStageError(Exception):
    """An adapter reported a horizon out of turn, which is a bug in the adapter."""


class ExpiryStage(Enum):
    """The progress of the current set of missing ids towards expiry."""

    NOTHING = "no id is missing"
    MISSING = "ids were found missing, and no horizon was taken since"
    WAITING = "the horizon was taken, and has not passed"
    PASSED = "the horizon has passed, and nothing was read since"


class GapExpiry:
    """Decides which missing ids can no longer appear, one set of ids at a time.

    Create a new instance for each connection: observations of one server do not apply to the next.

    Args:
        period_ms: pause between two checks of a horizon.
    """

    def __init__(self, period_ms: float) -> None:
        self.stage = ExpiryStage.NOTHING
        self._period_ms = period_ms
        self._candidates = NO_IDS
        self._check_at_ms = float("-inf")

    def read(self, missing: IdRanges, up_to: int | None) -> IdRanges:
        """Record a read that started after all earlier calls, and return the ids that expire.

        Args:
            missing: the ids that are missing after the read.
            up_to: the highest id that the read covered; None if it covered all.
        """
        seen = missing if up_to is None else missing.up_to(up_to)
        gone = NO_IDS
        if self.stage is ExpiryStage.PASSED:
            gone = self._candidates & seen
            seen -= gone
        if self.stage is not ExpiryStage.WAITING:
            self._candidates = seen
            self.stage = ExpiryStage.MISSING if seen else ExpiryStage.NOTHING
        return gone

    def wants_horizon(self, now_ms: float) -> bool:
        """Return whether to take a horizon now."""
        return self.stage is ExpiryStage.MISSING and now_ms >= self._check_at_ms

    def wants_horizon_check(self, now_ms: float) -> bool:
        """Return whether to check now if the horizon has passed."""
        return self.stage is ExpiryStage.WAITING and now_ms >= self._check_at_ms

    def horizon_taken(self, now_ms: float) -> None:
        """Record that the horizon was taken after the last read."""
        self._require(ExpiryStage.MISSING)
        self.stage = ExpiryStage.WAITING
        self._check_at_ms = now_ms  # usually no transaction is in flight

    def horizon_pending(self, now_ms: float) -> None:
        """Record that a transaction of the horizon is still open, or that this is unknown."""
        self._check_at_ms = now_ms + self._period_ms

    def horizon_passed(self, now_ms: float) -> None:
        """Record that all transactions of the horizon have ended."""
        self._require(ExpiryStage.WAITING)
        self.stage = ExpiryStage.PASSED
        self._check_at_ms = now_ms + self._period_ms

    def _require(self, stage: ExpiryStage) -> None:
        if self.stage is not stage:
            raise IllegalStageError(f"in stage {self.stage.name}, not {stage.name}")


def rows_within_gap_limit(position: GapsPosition, ids: Sequence[int]) -> int:
    """Return how many of the first rows can be read without exceeding `MAX_MISSING`.

    The result is not always the maximum. It is all rows if all fit, and at least one if the first
    fits.
    """
    count = len(ids)
    while count and len(position.after_ids(ids[:count]).missing.ranges) > MAX_MISSING:
        count //= 2
    return count


def late_rows(position: GapsPosition, rows: Sequence[JournalRow]) -> Collection[RowKey]:
    """Return the keys of the rows whose ids had already expired at `position`."""
    retired = position.retired
    if not retired:
        return ()
    return {RowKey(row[0], row[1]) for row in rows if int(row.place[0]) in retired}


def never_allocated(missing: IdRanges, increment: int) -> IdRanges:
    """Return the missing ranges that are too short to contain an id, given the id increment.

    With an increment above 1 every row leaves such a range, and none could expire while any writer
    has an open transaction. Nothing is returned unless the ids after all ranges match the
    increment: otherwise a writer uses the ids in between (hi/lo allocation).
    """
    residues = {(last + 1) % increment for _, last in missing.ranges}
    if increment == 1 or len(residues) != 1:
        return NO_IDS
    [residue] = residues
    return IdRanges(
        tuple(
            (first, last)
            for first, last in missing.ranges
            if first + (residue - first) % increment > last
        )
    )
