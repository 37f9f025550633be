"""The verdict on a row in one of its topics. No I/O.

Each command gathers its evidence from the index, and then acts on the verdict: it reports the row,
publishes it, or asks the operator.
"""

from enum import Enum, auto
from typing import Literal, NamedTuple

from bridge.core.compare.answer import Answer

__all__ = ["EventVerdict", "IfUnknown", "TopicEvidence", "verdict_of"]

IfUnknown = Literal["skip", "publish"]
"""The operator's decision for the events whose verdict `is_unknown`."""


class EventVerdict(Enum):
    """Whether a topic has an event, and else why not."""

    PRESENT = auto()
    MISSING = auto()
    """Nothing explains that it has no record, so it was never published."""
    SUPERSEDED = auto()
    """The compacted topic has a later state of its key, or the key was deleted."""
    EXPIRED = auto()
    """Retention may have deleted its record."""
    UNKNOWN_ID = auto()
    """A record may be its event, or another one."""
    UNKNOWN_ORDER = auto()
    """It may be later or earlier than the state that the compacted topic has."""

    @property
    def is_unknown(self) -> bool:
        """Whether publishing the event may duplicate it, and leaving it out may lose it."""
        return self in (EventVerdict.EXPIRED, EventVerdict.UNKNOWN_ID, EventVerdict.UNKNOWN_ORDER)


class TopicEvidence(NamedTuple):
    """What a topic shows about an event.

    Attributes:
        has_record: a record is this event.
        is_newer: it is later than the state of its key. Always yes, unless the topic is compacted.
        may_have_expired: its record would have been among those that retention has deleted.
    """

    has_record: Answer = Answer.NO
    is_newer: Answer = Answer.YES
    may_have_expired: bool = False


def verdict_of(evidence: TopicEvidence) -> EventVerdict:
    """Return the verdict; the rules are in the order of their strength."""
    if evidence.has_record is Answer.YES:
        return EventVerdict.PRESENT
    if evidence.has_record is Answer.UNKNOWN:
        return EventVerdict.UNKNOWN_ID

    # Publishing a superseded event would put an older state after a newer one. So it does not
    # matter whether it was ever published, or whether retention has deleted it.
    if evidence.is_newer is Answer.NO:
        return EventVerdict.SUPERSEDED
    if evidence.is_newer is Answer.UNKNOWN:
        return EventVerdict.UNKNOWN_ORDER

    return EventVerdict.EXPIRED if evidence.may_have_expired else EventVerdict.MISSING
