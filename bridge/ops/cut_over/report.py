"""The counts and examples that `bridge cut-over` prints. A row counts once for each topic."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping
from typing import Any, ClassVar

from bridge.core.plurals import agreeing
from bridge.ops.cut_over.outcome import RowOutcome
from bridge.reconcile.index import RowEntry
from bridge.reconcile.report import Doubt, Example, Findings, ReportKind, shown_id

__all__ = ["CutOverReport", "example_of"]


def example_of(row: RowEntry) -> Example:
    """Name a row. The detail is its id, if that is known."""
    return Example(row.topic, None, None, shown_id(row.pid), row.sequence_nr, row.id_text)


class CutOverReport(Findings[ReportKind], ABC):
    """The base of both producers' reports, whose kinds have the names of the outcomes.

    Attributes:
        undecided: the kinds that need ``--if-unknown``, with the message and the hint of each.
        noun: what the kinds count; each kind's meaning follows it.
        records: the committed records of other producers, also those of other services.
        repetitions: those that their producer has duplicated.
    """

    undecided: ClassVar[Mapping[ReportKind, Doubt]]
    noun: ClassVar[str]
    records = 0
    repetitions = 0

    @abstractmethod
    def add_row(self, outcome: RowOutcome, row: RowEntry) -> None:
        """Count a row, and keep it if it is to be named."""

    @abstractmethod
    def lines(self) -> Iterator[str]:
        """Format the counts, and the rows that need attention."""

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        examples = {kind.key: self.examples(kind) for kind in self._kinds}
        return {
            "records": self.records,
            "repetitions": self.repetitions,
            **self.counts(),
            "examples": {
                key: list(map(self._json, rows)) for key, rows in examples.items() if rows
            },
        }

    def _json(self, row: Example) -> dict[str, Any]:
        return {
            "topic": row.topic,
            "persistence_id": row.persistence_id,
            "sequence_nr": row.sequence_nr,
        }

    def _counted(self, always: Collection[ReportKind]) -> Iterator[tuple[object, str]]:
        for kind in self._kinds:
            count = self.count(kind)
            if count or kind in always:
                yield count, f"{agreeing(count, self.noun)} {kind.meaning}"
            yield from (("", f"  {line}") for line in self._named(kind))

    @abstractmethod
    def _named(self, kind: ReportKind) -> list[str]:
        """Return the lines under a kind's count."""
