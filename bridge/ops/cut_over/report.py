"""The counts and examples that `bridge cut-over` prints."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, NamedTuple

from bridge.admin.text import columns, printable
from bridge.adopt.remedy import Remedy
from bridge.ops.cut_over.index import JournalEvent
from bridge.reconcile.content import ComparedRecord, Part

__all__ = ["ComparisonReport", "CutOverReport", "EventKind", "RecordDifference"]

_EXAMPLES = 10
_PRINTED_DIFFERENCES = 3
_SHOWN_BYTES = 100
_LEADING_BYTES = 30
"""Shown before the first byte that differs."""


class EventKind(Enum):
    """A kind of event, with its key in the report and its description."""

    PUBLISHED = ("published", "already published by the connector")
    PENDING = ("pending", "not published by the connector: to be published")
    SKIPPED = (
        "skipped",
        "from before `bridge init`, and without a record because of retention or `start: now`",
    )
    UNKNOWN = ("unknown", "from after `bridge init`, but retention may have deleted their records")
    UNKNOWN_ID = ("unknown_id", "with the id of a record that may be an earlier event's")
    UNKNOWN_ORDER = ("unknown_order", "for a new compacted topic, whose key's order is unknown")
    RESUMED = ("resumed", "already published by the relay or an earlier run")
    DUPLICATED = ("duplicated", "published twice: the connector ran again after bridge had begun")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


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
        not_compared: see `require`.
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

    def require(self, topics: Collection[str]) -> None:
        """Note those of these topics in which nothing was compared."""
        self.not_compared = sorted(topic for topic in topics if topic not in self.topics)

    def rows(self) -> Iterator[tuple[object, str]]:
        """Yield the counts, and the first differences, as rows of `CutOverReport.lines`."""
        compared = "events compared in key, partition, value and headers"
        yield self.compared, f"{compared}: {self.different} differ"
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


@dataclass(slots=True)
class CutOverReport:
    """The comparison of a journal with the connector's records. An event counts once per topic.

    Attributes:
        records: the committed records with an event id, also those of other services.
        repetitions: those that their producer has duplicated.
        active_slots: the replication slots that other programs are reading.
    """

    records: int = 0
    repetitions: int = 0
    counts: Counter[EventKind] = field(default_factory=Counter)
    examples: dict[EventKind, list[JournalEvent]] = field(default_factory=dict)
    comparison: ComparisonReport = field(default_factory=ComparisonReport)
    active_slots: Sequence[str] = ()

    def add(self, kind: EventKind, event: JournalEvent) -> None:
        """Count an event, and keep it if it is among the first of its kind."""
        self.counts[kind] += 1
        if self.counts[kind] <= _EXAMPLES:
            self.examples.setdefault(kind, []).append(event)

    def lines(self) -> list[str]:
        """Format the counts, and examples of the events that are not published."""
        rows: list[tuple[object, str]] = [
            (self.records, f"records with an event id, {self.repetitions} of them repeated")
        ]
        for kind in EventKind:
            if self.counts[kind] or kind in (EventKind.PUBLISHED, EventKind.PENDING):
                rows.append((self.counts[kind], f"events {kind.meaning}"))
            if kind is not EventKind.PENDING:
                rows += [("", f"  {event}") for event in self.examples.get(kind, ())]
        shown = columns([*rows, *self.comparison.rows()], right=[0])
        shown += [
            f"warning: replication slot {slot} is active. If it is the connector's, that still runs"
            for slot in self.active_slots
        ]
        return shown

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "records": self.records,
            "repetitions": self.repetitions,
            **{kind.key: self.counts[kind] for kind in EventKind},
            "comparison": self.comparison.as_dict(),
            "active_slots": list(self.active_slots),
            "examples": {
                kind.key: [_example(event) for event in events]
                for kind, events in self.examples.items()
            },
        }


def _example(event: JournalEvent) -> dict[str, Any]:
    pid = event.persistence_id.decode("utf-8", "backslashreplace")
    return {"topic": event.topic, "persistence_id": pid, "sequence_nr": event.sequence_nr}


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
