"""The counts and examples that `bridge cut-over` prints."""

from collections import Counter
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from bridge.ops.cut_over.index import JournalEvent

__all__ = ["CutOverReport", "EventKind"]

_EXAMPLES = 10


class EventKind(Enum):
    """A kind of event, with its key in the report and its description."""

    PUBLISHED = ("published", "already published by the connector")
    PENDING = ("pending", "not published by the connector: to be published")
    SKIPPED = (
        "skipped",
        "from before `bridge init`, and without a record because of retention or `start: now`",
    )
    UNKNOWN = ("unknown", "from after `bridge init`, but retention may have deleted their records")
    RESUMED = ("resumed", "already published by the relay or an earlier run")
    DUPLICATED = ("duplicated", "published twice: the connector ran again after bridge had begun")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


@dataclass(slots=True)
class CutOverReport:
    """The comparison of a journal with the connector's records. An event counts once per topic.

    Attributes:
        records: the connector's committed records.
        repetitions: those that the connector itself has duplicated.
    """

    records: int = 0
    repetitions: int = 0
    counts: Counter[EventKind] = field(default_factory=Counter)
    examples: dict[EventKind, list[JournalEvent]] = field(default_factory=dict)

    def add(self, kind: EventKind, event: JournalEvent) -> None:
        """Count an event, and keep it if it is among the first of its kind."""
        self.counts[kind] += 1
        if self.counts[kind] <= _EXAMPLES:
            self.examples.setdefault(kind, []).append(event)

    def lines(self) -> list[str]:
        """Format the counts, and examples of the events that are not published."""
        shown = [
            f"{self.records:>10}  records of the connector, {self.repetitions} of them repeated"
        ]
        for kind in EventKind:
            if self.counts[kind] or kind in (EventKind.PUBLISHED, EventKind.PENDING):
                shown.append(f"{self.counts[kind]:>10}  events {kind.meaning}")
            if kind in (EventKind.SKIPPED, EventKind.UNKNOWN):
                shown += [f"{'':14}{event}" for event in self.examples.get(kind, ())]
        return shown

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "records": self.records,
            "repetitions": self.repetitions,
            **{kind.key: self.counts[kind] for kind in EventKind},
            "examples": {
                kind.key: [_example(event) for event in events]
                for kind, events in self.examples.items()
            },
        }


def _example(event: JournalEvent) -> dict[str, Any]:
    pid = event.persistence_id.decode("utf-8", "backslashreplace")
    return {"topic": event.topic, "persistence_id": pid, "sequence_nr": event.sequence_nr}
