"""The counts and the rows that a cut-over from a poller prints."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from bridge.admin.text import columns
from bridge.ops.cut_over.poller.verdict import PolledRow, RowVerdict

__all__ = ["PollerReport"]

_LISTED = {verdict: 10 for verdict in RowVerdict if verdict.is_unknown} | {
    RowVerdict.SKIPPED: 1_000,
    RowVerdict.SUPERSEDED: 10,
}
"""How many rows are named. The skipped ones are the operator's lost events, so nearly all are."""

_ALWAYS_SHOWN = (RowVerdict.SENT, RowVerdict.WAITING, RowVerdict.SKIPPED)

_NO_IDS = (
    "warning: the trigger does not copy the rows' ids, so a later `bridge cursors reanchor` would "
    "publish the poller's rows again. To prevent that, add the id's column to `columns.headers`, "
    "and run `bridge uninstall --drop-events` and `bridge init` before the cut-over"
)


@dataclass(slots=True)
class PollerReport:
    """The comparison of a table with its poller's records. A row counts once per topic.

    Attributes:
        records: the committed records of other producers.
        repetitions, unmatched: those that repeat a row's record, and those that equal no row.
        examples: the first rows of a verdict, and the last.
        lacks_ids: the reader does not return the rows' ids.
        ids: the examples' ids by sequence number, in that case.
    """

    records: int = 0
    repetitions: int = 0
    unmatched: int = 0
    counts: Counter[RowVerdict] = field(default_factory=Counter)
    examples: dict[RowVerdict, list[PolledRow]] = field(default_factory=dict)
    lacks_ids: bool = False
    ids: Mapping[int, str] = field(default_factory=dict)

    def add(self, verdict: RowVerdict, row: PolledRow) -> None:
        """Count a row, and keep it if it is to be named."""
        self.counts[verdict] += 1
        if verdict in _LISTED:
            rows = self.examples.setdefault(verdict, [])
            rows[_LISTED[verdict] - 1 :] = [row]

    def lines(self) -> Iterator[str]:
        """Format the counts, and the rows that need attention."""
        records = f"{self.repetitions} repeated, {self.unmatched} without a row"
        rows: list[tuple[object, str]] = [(self.records, f"records in the topics: {records}")]
        for verdict in RowVerdict:
            if self.counts[verdict] or verdict in _ALWAYS_SHOWN:
                rows.append((self.counts[verdict], f"rows {verdict.meaning}"))
            named = [self._describe(row) for row in self.examples.get(verdict, ())]
            if named and (omitted := self.counts[verdict] - len(named)):
                named.insert(-1, f"({omitted} more)")
            rows += [("", f"  {line}") for line in named]
        yield from columns(rows, right=[0])
        if self.counts[RowVerdict.SKIPPED]:
            yield "Consumers will get each skipped row after the later rows of its key."
        if self.lacks_ids:
            yield _NO_IDS

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "records": self.records,
            "repetitions": self.repetitions,
            "unmatched": self.unmatched,
            **{verdict.key: self.counts[verdict] for verdict in RowVerdict},
            "examples": {
                verdict.key: [self._example(row) for row in rows]
                for verdict, rows in self.examples.items()
            },
        }

    def _example(self, row: PolledRow) -> dict[str, Any]:
        return {
            "id": row.row_id or self.ids.get(row.sequence_nr),
            "topic": row.topic,
            "persistence_id": row.persistence_id.decode("utf-8", "backslashreplace"),
            "sequence_nr": row.sequence_nr,
        }

    def _describe(self, row: PolledRow) -> str:
        example = self._example(row)
        name = f"id {example['id']}" if example["id"] else f"event {row.sequence_nr}"
        return f"{name}, key {example['persistence_id']!r}, topic {row.topic}"
