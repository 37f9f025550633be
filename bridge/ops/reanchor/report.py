"""Counts and examples of the differences between a restored journal and its topics."""

import json
from collections.abc import Mapping, Sequence
from typing import TextIO

from bridge.admin.text import columns
from bridge.core.model.parking import MAX_RUNS, Runs
from bridge.core.model.rows import persistence_id_text
from bridge.errors import OperatorError
from bridge.reconcile.index import RecordEntry, RowEntry
from bridge.reconcile.report import Example, Findings, ReportKind

__all__ = ["DiffReport", "Difference"]

MAX_LOST_ENTITIES = 100_000
"""Limit on entities with lost events, because every relay keeps them in memory."""


class Difference(ReportKind):
    """A kind of difference, with its key in the report and its description."""

    MISSING = ("missing", "only in the journal: to be published")
    REPLACED = (
        "replaced",
        "in the journal, but the topics have another event with its sequence number: to be "
        "published, marked bridge_late",
    )
    LOST = ("lost", "only in the topics: the journal has lost them, they stay there")
    REWRITTEN = ("rewritten", "in the topics, but their payload has changed since: not published")
    UNKNOWN = (
        "unknown",
        "only in the journal, but retention may have deleted their records: see --if-unknown",
    )
    UNKNOWN_ORDER = (
        "unknown_order",
        "only in the journal, but nothing shows their key's last event in a compacted topic: see "
        "--if-unknown",
    )
    UNKNOWN_ID = (
        "unknown_id",
        "in the journal, and like a record that may or may not be their event: see --if-unknown",
    )
    UNKNOWN_AGE = (
        "unknown_age",
        "only in the journal, but they may predate `start: now`: see --if-unknown",
    )

    @property
    def is_unknown(self) -> bool:
        """Whether ``--if-unknown`` decides about these events."""
        return self.key.startswith("unknown")


class DiffReport(Findings[Difference]):
    """Collects counts and the first examples of each kind.

    Args:
        report: receives every difference as a line of JSON.

    Attributes:
        lost: the sequence numbers of lost events, by persistence id.
    """

    def __init__(self, report: TextIO | None = None) -> None:
        super().__init__(Difference)
        self.lost: dict[str, Runs] = {}
        self._report = report

    def add_row(self, entries: Sequence[RowEntry], kind: Difference) -> None:
        """Add an event, given its entry for each topic that it differs from."""
        row, topics = entries[0], [entry.topic for entry in entries]
        example = Example(
            ", ".join(topics), None, None, persistence_id_text(row.pid), row.sequence_nr
        )
        self._add(kind, example, {"topics": topics})

    def add_lost(self, record: RecordEntry) -> None:
        """Add a record whose event is not in the journal. Call it in (entity, number) order.

        Raises:
            OperatorError: more than `MAX_LOST_ENTITIES` entities have lost events.
        """
        pid = persistence_id_text(record.pid)
        number = record.sequence_nr
        self.lost[pid] = _with(self.lost.get(pid, ()), number)
        if len(self.lost) > MAX_LOST_ENTITIES:
            raise OperatorError(
                f"the journal has lost events of more than {MAX_LOST_ENTITIES} entities",
                "delete the journal's topics and publish it again",
                code="reanchor-refused",
            )
        location = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
        example = Example(record.topic, record.partition, record.offset, pid, number)
        self._add(Difference.LOST, example, location)

    def lines(self) -> list[str]:
        """Format each kind with its count and first examples; none without a difference."""
        return columns(list(self.table()), right=[0])

    def _add(self, kind: Difference, example: Example, location: Mapping[str, object]) -> None:
        self.add(kind, example)
        if self._report is not None:
            event = {"persistence_id": example.persistence_id, "sequence_nr": example.sequence_nr}
            self._report.write(json.dumps({"kind": kind.key, **event, **location}) + "\n")


def _with(runs: Runs, number: int) -> Runs:
    """Return `runs` extended by `number`, which must not be below the last run's end."""
    if not runs or number > runs[-1][1] + 1:
        runs = (*runs, (number, number))
        # Too many runs for one record: merge them, and count the numbers between as lost.
        return runs if len(runs) <= MAX_RUNS else ((runs[0][0], number),)
    return (*runs[:-1], (runs[-1][0], number))
