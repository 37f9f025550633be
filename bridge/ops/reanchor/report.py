"""What a comparison of a restored journal with its topics has found, in numbers and by name."""

import json
from collections import Counter
from collections.abc import Mapping
from enum import Enum
from typing import TextIO

from bridge.core.model.parking import MAX_RUNS, Runs
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError
from bridge.ops.reanchor.filter import MissingRecords
from bridge.ops.reanchor.topic_index import LostRecord

__all__ = ["MAX_LOST_ENTITIES", "DiffReport", "Difference"]

EXAMPLES = 10
"""Events of each kind that are named on the terminal."""

MAX_LOST_ENTITIES = 100_000
"""Entities with lost events: every relay keeps them in memory from then on."""


class Difference(Enum):
    """A kind of difference, its key in the report, and what it means."""

    MISSING = ("missing", "only in the journal: to be published")
    REPLACED = (
        "replaced",
        "in the journal, with a number that another event has in the topics: to be published, "
        "marked bridge_late",
    )
    LOST = ("lost", "only in the topics: the journal has lost them, they stay there")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


class DiffReport:
    """Counts, first examples, and everything in a file if there is one.

    Args:
        report: gets each finding as a line of JSON.

    Attributes:
        lost: entity → numbers of its lost events.
    """

    def __init__(self, report: TextIO | None = None) -> None:
        self.lost: dict[str, Runs] = {}
        self._report = report
        self._counts: Counter[Difference] = Counter()
        self._examples: dict[Difference, list[str]] = {kind: [] for kind in Difference}

    def count(self, kind: Difference) -> int:
        """How many there are of a kind."""
        return self._counts[kind]

    def add_missing(self, row: JournalRow, lack: MissingRecords) -> None:
        """Note an event of the journal that its topics lack."""
        kind = Difference.REPLACED if lack.others else Difference.MISSING
        topics = list(lack.others or lack.topics)
        where = ", ".join(topics)
        self._add(kind, row.persistence_id, row.sequence_nr, where, {"topics": topics})

    def add_lost(self, record: LostRecord) -> None:
        """Note a record that the journal does not explain; they come by entity and number.

        Raises:
            OperatorError: there are more than relays can remember.
        """
        pid = record.persistence_id.decode("utf-8", "surrogatepass")
        number = record.sequence_nr
        self.lost[pid] = _with(self.lost.get(pid, ()), number)
        if len(self.lost) > MAX_LOST_ENTITIES:
            raise OperatorError(
                f"the journal has lost events of more than {MAX_LOST_ENTITIES} entities",
                "delete the journal's topics and begin anew: see docs/operations/recover.md",
                code="reanchor-refused",
            )
        where = f"{record.topic}[{record.partition}]@{record.offset}"
        place = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
        self._add(Difference.LOST, pid, number, where, place)

    def lines(self) -> list[str]:
        """For people: each kind with its number and its first examples."""
        shown: list[str] = []
        for kind in Difference:
            if count := self._counts[kind]:
                shown.append(f"{count:>10}  {kind.meaning}")
                shown += [f"{'':14}{example}" for example in self._examples[kind]]
                if count > EXAMPLES:
                    shown.append(f"{'':14}… and {count - EXAMPLES} more")
        return shown or ["journal and topics agree"]

    def _add(
        self, kind: Difference, pid: str, number: int, where: str, place: Mapping[str, object]
    ) -> None:
        self._counts[kind] += 1
        if self._counts[kind] <= EXAMPLES:
            self._examples[kind].append(f"{pid!r}/{number} in {where}")
        if self._report is not None:
            event = {"kind": kind.key, "persistence_id": pid, "sequence_nr": number, **place}
            self._report.write(json.dumps(event) + "\n")


def _with(runs: Runs, number: int) -> Runs:
    """Runs with one more number, not below the last one."""
    if not runs or number > runs[-1][1] + 1:
        runs = (*runs, (number, number))
        # So many gaps are nothing that a record should list: the numbers between count as lost.
        return runs if len(runs) <= MAX_RUNS else ((runs[0][0], number),)
    return (*runs[:-1], (runs[-1][0], number))
