"""Turn the verdict on a row into what a cut-over does with it. No I/O."""

from enum import Enum, auto

from bridge.reconcile.index import RowEntry
from bridge.reconcile.verdict import EventVerdict, IfUnknown, TopicEvidence, verdict_of

__all__ = ["RowOutcome", "outcome_of"]


class RowOutcome(Enum):
    """The state of a row in one topic. Those that are verdicts have their names."""

    PRESENT = auto()
    MISSING = auto()
    OVERTAKEN = auto()
    """It is missing, although the former producer has published later rows."""
    SUPERSEDED = auto()
    BEFORE_START = auto()
    """It is from before `bridge init`, and need not have a record."""
    EXPIRED = auto()
    UNKNOWN_ID = auto()
    UNKNOWN_ORDER = auto()
    RESUMED = auto()
    """The relay or an earlier run has published it."""
    DUPLICATED = auto()
    """And the former producer has too."""

    def is_left(self, if_unknown: IfUnknown | None) -> bool:
        """Return whether the row is left to the former producer, so that no relay publishes it."""
        if self in (RowOutcome.EXPIRED, RowOutcome.UNKNOWN_ID, RowOutcome.UNKNOWN_ORDER):
            return if_unknown == "skip"
        return self not in (RowOutcome.MISSING, RowOutcome.OVERTAKEN, RowOutcome.RESUMED)


def outcome_of(row: RowEntry, evidence: TopicEvidence, *, backfill: bool) -> RowOutcome:
    """Apply to the verdict what is known apart from the former producer's records.

    Args:
        backfill: rows from before `bridge init` belong in the topics.
    """
    if row.is_resumed:
        return RowOutcome.RESUMED if row.record is None else RowOutcome.DUPLICATED

    verdict = verdict_of(evidence)
    is_settled = verdict in (EventVerdict.PRESENT, EventVerdict.SUPERSEDED)
    if row.predates_init and not backfill and not is_settled:
        return RowOutcome.BEFORE_START
    if row.is_doubtful and verdict is EventVerdict.MISSING:
        return RowOutcome.UNKNOWN_ORDER
    return RowOutcome[verdict.name]
