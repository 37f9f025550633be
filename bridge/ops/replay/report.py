"""What a replay has sent, and what it has left out."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from typing import Any, Final, NamedTuple

from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.reconcile.history import HistoryCounts

__all__ = ["ReplayCounts"]


class _Reason(NamedTuple):
    """The words after a count of events that are left out, and the remedy if there is one."""

    one: str
    many: str
    remedy: str = ""

    def text(self, count: int) -> str:
        counted = count_of(count, self.one, self.many)
        return f"{counted}; {self.remedy}" if self.remedy else counted


_LEFT_OUT: Final = {
    "parked": _Reason(
        "parked event", "parked events", "run `bridge dlq replay`, and then this again"
    ),
    "discarded": _Reason(
        "event that an operator has discarded", "events that an operator has discarded"
    ),
    "marked_sent": _Reason(
        "row that a poller has marked as sent",
        "rows that a poller has marked as sent",
        "--include-sent sends such rows to a new topic",
    ),
    "deleted": _Reason(
        "event whose row is gone",
        "events whose rows are gone",
        "the journal's topics still have the records",
    ),
    "without_topic": _Reason(
        "event without a topic",
        "events without a topic",
        "`topics.include` or `topics.all` gives such events one",
    ),
    "repeated": _Reason(
        "row that repeats another row's event id, key and payload",
        "rows that repeat another row's event id, key and payload",
    ),
    "unknown_order": _Reason(
        "row without a record, whose order within its key is unknown",
        "rows without a record, whose order within their key is unknown",
        "`--if-unknown publish` sends such rows in the backfill's order",
    ),
    "unknown_id": _Reason(
        "row that may or may not be the event of a record with its id or content",
        "rows that may or may not be the event of a record with their id or content",
        "`--if-unknown publish` sends such rows under that record's sequence number",
    ),
    "unreadable": _Reason(
        "row that was deleted meanwhile, or that the trigger has not numbered",
        "rows that were deleted meanwhile, or that the trigger has not numbered",
        "`bridge verify` lists the latter, whose id, key or payload may have been changed",
    ),
}

_UNINTENDED: Final = ("parked", "marked_sent", "deleted", "unreadable")
"""The other reasons lose no event, or follow from the configuration or an operator's decision."""

_UNCOUNTED: Final = "deleted rows whose records have expired, or that a poller had sent"


@dataclass(slots=True)
class ReplayCounts(HistoryCounts):
    """Numbers of events, as `docs/reference/json-output.md` defines them."""

    already_sent: int = 0
    sent: int = 0
    unmatched_keys: list[str] = field(default_factory=list)
    unmatched_tags: list[str] = field(default_factory=list)

    @property
    def to_send(self) -> int:
        """The selected events that the topic lacked."""
        return self.selected - self.already_sent

    @property
    def left_out(self) -> int:
        """The events that match the options, and that the topic does not get."""
        return sum(getattr(self, reason) for reason in _LEFT_OUT)

    def require_nothing_missing(self, topic: str) -> None:
        """Raise `OperatorError` if the topic lacks, or may lack, events that were asked for."""
        missing = [reason for reason in _UNINTENDED if getattr(self, reason)]
        reasons = [_LEFT_OUT[reason].text(getattr(self, reason)) for reason in missing]
        if self.may_lack_more:
            reasons.append(f"any {_UNCOUNTED}")
        if reasons:
            has = "has not got" if missing else "may not have"
            raise OperatorError(
                f"topic {topic} {has} all events that match the options",
                f"it lacks {'. It lacks '.join(reasons)}",
                code="replay-incomplete",
            )

    def as_dict(self, *, has_finished: bool) -> dict[str, Any]:
        """Return the counts as JSON. The keys are public."""
        unavailable = self.unknown + self.unreadable
        is_complete = has_finished and not (self.left_out or self.may_lack_more)
        return {**asdict(self), "unavailable": unavailable, "complete": is_complete}

    def remarks(self, *, has_finished: bool) -> Iterator[str]:
        """Yield a line for each reason why the topic gets fewer events than one may expect."""
        if self.already_sent:
            yield f"left out: {count_of(self.already_sent, 'event')} that the topic has already"
        for field_name, reason in _LEFT_OUT.items():
            if count := getattr(self, field_name):
                yield f"left out: {reason.text(count)}"
        if self.may_lack_more:
            yield f"not counted: {_UNCOUNTED}"
        if has_finished and not (self.selected or self.left_out):
            yield "no event matches the options"
        yield from (f"no selected row has the tag {tag!r}" for tag in self.unmatched_tags)
        yield from (f"no selected row has the key {key!r}" for key in self.unmatched_keys)
