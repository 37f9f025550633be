"""Counts and examples of the differences between a restored journal and its topics."""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from enum import Enum
from typing import TextIO

from bridge.admin.text import columns
from bridge.core.model.parking import MAX_RUNS, Runs
from bridge.core.model.rows import JournalRow, persistence_id_text
from bridge.errors import OperatorError
from bridge.ops.reanchor.topic_index import LostRecord

__all__ = ["DiffReport", "Difference"]

EXAMPLES = 10
"""Events of each kind that are printed."""

MAX_LOST_ENTITIES = 100_000
"""Limit on entities with lost events, because every relay keeps them in memory."""


class Difference(Enum):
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

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning

    @property
    def is_unknown(self) -> bool:
        """Whether ``--if-unknown`` decides about these events."""
        return self.key.startswith("unknown")


class DiffReport:
    """Collects counts and the first examples of each kind.

    Args:
        report: receives every difference as a line of JSON.

    Attributes:
        lost: the sequence numbers of lost events, by persistence id.
    """

    def __init__(self, report: TextIO | None = None) -> None:
        self.lost: dict[str, Runs] = {}
        self._report = report
        self._counts: Counter[Difference] = Counter()
        self._examples: dict[Difference, list[str]] = {kind: [] for kind in Difference}

    def count(self, kind: Difference) -> int:
        """Return the number of differences of a kind."""
        return self._counts[kind]

    def add_row(self, row: JournalRow, topics: Sequence[str], kind: Difference) -> None:
        """Add an event that differs from these topics."""
        self._add(kind, row.persistence_id, row.sequence_nr, ", ".join(topics), {"topics": topics})

    def add_lost(self, record: LostRecord) -> None:
        """Add a record whose event is not in the journal. Call it in (entity, number) order.

        Raises:
            OperatorError: more than `MAX_LOST_ENTITIES` entities have lost events.
        """
        pid = persistence_id_text(record.persistence_id)
        number = record.sequence_nr
        self.lost[pid] = _with(self.lost.get(pid, ()), number)
        if len(self.lost) > MAX_LOST_ENTITIES:
            raise OperatorError(
                f"the journal has lost events of more than {MAX_LOST_ENTITIES} entities",
                "delete the journal's topics and publish it again",
                code="reanchor-refused",
            )
        where = f"{record.topic}[{record.partition}]@{record.offset}"
        location = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
        self._add(Difference.LOST, pid, number, where, location)

    def lines(self) -> list[str]:
        """Format each kind with its count and first examples; none without a difference."""
        rows: list[tuple[object, str]] = []
        for kind in Difference:
            if count := self._counts[kind]:
                rows.append((count, kind.meaning))
                rows += [("", f"  {example}") for example in self._examples[kind]]
                if count > EXAMPLES:
                    rows.append(("", f"  … and {count - EXAMPLES} more"))
        return columns(rows, right=[0])

    def _add(
        self, kind: Difference, pid: str, number: int, where: str, location: Mapping[str, object]
    ) -> None:
        self._counts[kind] += 1
        if self._counts[kind] <= EXAMPLES:
            self._examples[kind].append(f"{pid!r}/{number} in {where}")
        if self._report is not None:
            event = {"kind": kind.key, "persistence_id": pid, "sequence_nr": number, **location}
            self._report.write(json.dumps(event) + "\n")


def _with(runs: Runs, number: int) -> Runs:
    """Return `runs` extended by `number`, which must not be below the last run's end."""
    if not runs or number > runs[-1][1] + 1:
        runs = (*runs, (number, number))
        # Too many runs for one record: merge them, and count the numbers between as lost.
        return runs if len(runs) <= MAX_RUNS else ((runs[0][0], number),)
    return (*runs[:-1], (runs[-1][0], number))
