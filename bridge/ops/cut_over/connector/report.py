"""The report of a cut-over from a connector."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from bridge.admin.text import columns, printable
from bridge.adopt.remedy import Remedy
from bridge.core.plurals import agreeing, count_of
from bridge.ops.cut_over.outcome import RowOutcome
from bridge.ops.cut_over.report import CutOverReport, example_of
from bridge.reconcile.content import ComparedRecord, Part
from bridge.reconcile.index import RowEntry
from bridge.reconcile.report import Doubt, ReportKind

__all__ = ["ComparisonReport", "ConnectorReport", "RecordDifference"]

_PRINTED_DIFFERENCES = 3
_SHOWN_BYTES = 100
_LEADING_BYTES = 30
"""Shown before the first byte that differs."""


class EventKind(ReportKind):
    """The key and the description of each `RowOutcome`."""

    PRESENT = ("published", "already published by the connector")
    SUPERSEDED = PRESENT
    MISSING = ("pending", "not published by the connector: to be published")
    BEFORE_START = (
        "skipped",
        "from before `bridge init`, and without a record because of retention or `start: now`",
    )
    EXPIRED = (
        "unknown",
        "from after `bridge init`, but retention may have deleted the record",
    )
    UNKNOWN_ID = ("unknown_id", "with the id of a record that may be an earlier event's")
    UNKNOWN_ORDER = (
        "unknown_order",
        "for a new compacted topic, whose key's order is unknown",
    )
    RESUMED = ("resumed", "already published by the relay or an earlier run")
    DUPLICATED = (
        "duplicated",
        "published twice: the connector ran again after bridge had begun",
    )


_UNDECIDED: Mapping[ReportKind, Doubt] = {
    EventKind.EXPIRED: Doubt(
        one="event from after `bridge init` has no record",
        many="events from after `bridge init` have no record",
        why=", but retention may have deleted it",
        hint=(
            "add `--if-unknown skip` if the connector has published them, or `--if-unknown "
            "publish`, which may duplicate them"
        ),
    ),
    EventKind.UNKNOWN_ID: Doubt(
        one="event has the id of a record",
        many="events have the id of a record",
        why=" with another value, and neither a UUID nor a time shows that they are the same",
        hint=(
            "add `--if-unknown skip` if the connector has published them, or `--if-unknown "
            "publish` if they are new, as after the ids have restarted"
        ),
    ),
    EventKind.UNKNOWN_ORDER: Doubt(
        one="event from before `bridge init` belongs in a new compacted topic",
        many="events from before `bridge init` belong in a new compacted topic",
        why=", and nothing shows which event of the key is the last",
        hint=(
            "add `--if-unknown skip`, or `--if-unknown publish`, which trusts the table's order. "
            "Then let the application write each key's current state again"
        ),
    ),
}


class RecordDifference(NamedTuple):
    """An event whose record from the connector differs from the relay's.

    Attributes:
        ours: the relay's record, or why it would park the event.
    """

    topic: str
    persistence_id: str
    sequence_nr: int
    offset: int
    parts: Part
    theirs: ComparedRecord
    ours: ComparedRecord | str

    def sides(self) -> Iterator[tuple[str, str, str]]:
        """Yield each part that differs, as the connector has it and as the relay would."""
        theirs, ours = self.theirs, self.ours
        if isinstance(ours, str):
            if Part.KEY in self.parts:
                yield "key", _excerpt(theirs.key, None), "(parked)"
            yield "value", _excerpt(theirs.value, None), printable(f"(parked: {ours})")
            return
        if theirs.partition != ours.partition:
            yield "partition", str(theirs.partition), str(ours.partition)
        for part, a, b in (("key", theirs.key, ours.key), ("value", theirs.value, ours.value)):
            if a != b:
                yield part, _excerpt(a, b), _excerpt(b, a)
        for name in theirs.differing_headers(ours):
            left, right = theirs.header(name), ours.header(name)
            yield f"header {printable(name)}", _values(left, right), _values(right, left)


@dataclass(slots=True)
class ComparisonReport:
    """The comparison of the connector's records with those that the relay would publish.

    Attributes:
        topics: the number of events that were compared in each.
        different, moved: those with any difference, and with another key or partition.
        differences: some of them.
        not_compared: the topics with records and with events to publish, but without a comparison.
    """

    topics: Mapping[str, int] = field(default_factory=dict)
    different: int = 0
    moved: int = 0
    differences: list[RecordDifference] = field(default_factory=list)
    remedy: Remedy = field(default_factory=lambda: Remedy({}, []))
    not_compared: Sequence[str] = ()

    @property
    def compared(self) -> int:
        """The number of events that were compared."""
        return sum(self.topics.values())

    def rows(self) -> Iterator[tuple[object, str]]:
        """Yield the counts, and the first differences, as rows of `CutOverReport.lines`."""
        noun = agreeing(self.compared, "event")
        compared = f"{noun} compared in key, partition, value and headers"
        yield self.compared, f"{compared}: {count_of(self.different, 'differs', 'differ')}"
        for difference in self.differences[:_PRINTED_DIFFERENCES]:
            where = f"{difference.topic}[{difference.theirs.partition}]@{difference.offset}"
            yield "", f"  {difference.persistence_id!r}/{difference.sequence_nr} in {where}"
            for part, theirs, ours in difference.sides():
                yield "", f"    {part}"
                yield "", f"      connector  {theirs}"
                yield "", f"      bridge     {ours}"
        yield from (("", f"  nothing to compare in {topic}") for topic in self.not_compared)

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "compared": self.compared,
            "different": self.different,
            "topics": dict(self.topics),
            "not_compared": list(self.not_compared),
            "differences": [
                {
                    "topic": difference.topic,
                    "partition": difference.theirs.partition,
                    "offset": difference.offset,
                    "persistence_id": printable(difference.persistence_id),
                    "sequence_nr": difference.sequence_nr,
                    "part": part,
                    "connector": theirs,
                    "bridge": ours,
                }
                for difference in self.differences
                for part, theirs, ours in difference.sides()
            ],
            "settings": self.remedy.settings,
        }


class ConnectorReport(CutOverReport):
    """Counts only the records that have an event id.

    Attributes:
        active_slots: the replication slots that other programs are reading.
    """

    undecided = _UNDECIDED
    noun = "event"

    def __init__(self) -> None:
        super().__init__(EventKind)
        self.comparison = ComparisonReport()
        self.active_slots: Sequence[str] = ()

    def add_row(self, outcome: RowOutcome, row: RowEntry) -> None:
        kind = EventKind[outcome.name]
        is_published = kind in (EventKind.PRESENT, EventKind.RESUMED, EventKind.DUPLICATED)
        self.add(kind, None if is_published else example_of(row))

    def lines(self) -> Iterator[str]:
        noun = agreeing(self.records, "record")
        records = self.records, f"{noun} with an event id, {self.repetitions} of them repeated"
        counted = self._counted(always=(EventKind.PRESENT, EventKind.MISSING))
        yield from columns([records, *counted, *self.comparison.rows()], right=[0])
        for slot in self.active_slots:
            active = f"replication slot {slot} is active"
            yield f"warning: {active}. If it is the connector's, that still runs"

    def as_dict(self) -> dict[str, Any]:
        own = {"comparison": self.comparison.as_dict(), "active_slots": list(self.active_slots)}
        return super().as_dict() | own

    def _named(self, kind: ReportKind) -> list[str]:
        return [] if kind is EventKind.MISSING else list(map(str, self.examples(kind)))


def _values(own: Sequence[bytes | None], other: Sequence[bytes | None]) -> str:
    return ", ".join(_excerpt(header, other[-1] if other else None) for header in own) or "(absent)"


def _excerpt(own: bytes | None, other: bytes | None) -> str:
    """Return a printable part of `own`, around its first difference from `other`."""
    if not own:
        return "(null)" if own is None else "(empty)"
    pairs = enumerate(zip(own, other or b"", strict=False))
    first = next((at for at, (a, b) in pairs if a != b), min(len(own), len(other or b"")))
    start = 0 if first < _SHOWN_BYTES - _LEADING_BYTES else first - _LEADING_BYTES
    end = start + _SHOWN_BYTES
    text = printable(own[start:end].decode(errors="backslashreplace"))
    return "…" * (start > 0) + text + "…" * (end < len(own))
