"""Ids that are missing in a journal: how many are borne, and when one can no longer appear.

An id is taken at the insert and becomes visible at the commit, or never. So a missing id is given
up only when no transaction can be left that holds it. In this order, and in no other:

1. a read finds it *missing*: whoever took it had done so before;
2. then the *fence* is taken: everybody who may hold an id by now;
3. the fence *passes*: none of them is left;
4. a read that begins after that finds it missing *again*: it was rolled back.

A fence taken before the first read lets somebody slip in between. Without the second read, what was
committed after the first one would be given up.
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
"""Ranges of missing ids that are borne. All of them are in each cursor, a few bytes each, and are
looked for by each poll. Beyond it the relay goes no further until some are there or given up."""

MANY_MISSING = 1_000
"""Ranges from which on it is asked which of them can hold an id at all; see `never_allocated`."""


class IllegalStageError(Exception):
    """A fence was reported that nobody had asked for: a defect of the adapter."""


class ExpiryStage(Enum):
    """How far the ids in doubt have come."""

    NOTHING = "no id is missing"
    MISSING = "ids were found missing, and no fence was taken since"
    FENCED = "the fence was taken behind that, and has not passed"
    PASSED = "the fence has passed, and nothing was read since"


class GapExpiry:
    """Tells which missing ids can no longer appear; one lot of them after the other.

    It is made anew with each connection: what was seen of one server says nothing about the next.

    Args:
        period_ms: pause between two questions about a fence.
    """

    def __init__(self, period_ms: float) -> None:
        self.stage = ExpiryStage.NOTHING
        self._period_ms = period_ms
        self._doubted = NO_IDS
        self._ask_at_ms = float("-inf")

    def read(self, missing: IdRanges, up_to: int | None) -> IdRanges:
        """A read has ended that began after all that was reported before; the ids to give up.

        Args:
            missing: what is missing behind it.
            up_to: the read has looked at nothing above this id; None: at everything.
        """
        seen = missing if up_to is None else missing.up_to(up_to)
        gone = NO_IDS
        if self.stage is ExpiryStage.PASSED:
            gone = self._doubted & seen
            seen -= gone
        if self.stage is not ExpiryStage.FENCED:
            self._doubted = seen
            self.stage = ExpiryStage.MISSING if seen else ExpiryStage.NOTHING
        return gone

    def wants_horizon(self, now_ms: float) -> bool:
        """Whether a fence is to be taken now."""
        return self.stage is ExpiryStage.MISSING and now_ms >= self._ask_at_ms

    def wants_horizon_check(self, now_ms: float) -> bool:
        """Whether it is to be asked now if the fence has passed."""
        return self.stage is ExpiryStage.FENCED and now_ms >= self._ask_at_ms

    def horizon_taken(self, now_ms: float) -> None:
        """The fence was taken, after the last read."""
        self._require(ExpiryStage.MISSING)
        self.stage = ExpiryStage.FENCED
        self._ask_at_ms = now_ms  # mostly there is nobody to wait for

    def horizon_pending(self, now_ms: float) -> None:
        """Somebody is left, or nobody can tell."""
        self._ask_at_ms = now_ms + self._period_ms

    def horizon_passed(self, now_ms: float) -> None:
        """Nobody of the fence is left."""
        self._require(ExpiryStage.FENCED)
        self.stage = ExpiryStage.PASSED
        self._ask_at_ms = now_ms + self._period_ms

    def _require(self, stage: ExpiryStage) -> None:
        if self.stage is not stage:
            raise IllegalStageError(f"in stage {self.stage.name}, not {stage.name}")


def rows_within_gap_limit(position: GapsPosition, ids: Sequence[int]) -> int:
    """How many of these rows, the first ones, can be taken without too many ids missing.

    Not always as many as possible; but all if they can be, and the first if it alone can be.
    """
    count = len(ids)
    while count and len(position.having_taken(ids[:count]).missing.ranges) > MAX_MISSING:
        count //= 2
    return count


def late_rows(position: GapsPosition, rows: Sequence[JournalRow]) -> Collection[RowKey]:
    """Those of the rows behind a position whose ids had been given up there."""
    retired = position.retired
    if not retired:
        return ()
    return {RowKey(row[0], row[1]) for row in rows if int(row.place[0]) in retired}


def never_allocated(missing: IdRanges, increment: int) -> IdRanges:
    """Of ranges that lie between ids taken, those that are too short to hold another one.

    Where ids are handed out in steps, each row leaves such a range behind, and while any writer's
    transaction is open none of them could be given up. They are told only if the ids behind all
    ranges agree with the steps: else somebody uses the ids between (hi/lo allocation).

    Args:
        increment: the steps in which the database hands out ids.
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
