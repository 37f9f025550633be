"""The report of a cut-over from a poller."""

from collections.abc import Iterator, Mapping
from typing import Any

from bridge.admin.text import columns
from bridge.core.plurals import agreeing
from bridge.ops.cut_over.outcome import RowOutcome
from bridge.ops.cut_over.report import CutOverReport, example_of
from bridge.reconcile.index import RowEntry
from bridge.reconcile.report import EXAMPLES, Doubt, Example, ReportKind

__all__ = ["PollerReport"]


class RowKind(ReportKind):
    """The key and the description of each `RowOutcome`."""

    PRESENT = ("published", "sent by the poller")
    MISSING = ("pending", "waiting: to be published")
    OVERTAKEN = (
        "skipped_by_poller",
        "SKIPPED by the poller, which has sent later ones: to be published",
    )
    SUPERSEDED = ("superseded", "left out: a compacted topic has a newer state of the key")
    BEFORE_START = ("skipped", "left out by `start: now`")
    EXPIRED = ("unknown", "unknown: retention or compaction may have deleted the record")
    UNKNOWN_ID = ("unknown_record", "unknown: a record may be the row's, or another event's")
    UNKNOWN_ORDER = ("unknown_order", "unknown: a compacted topic may end on an older state")
    RESUMED = ("resumed", "published by an earlier run")
    DUPLICATED = ("duplicated", "published twice: the poller ran again after bridge had begun")


_UNDECIDED: Mapping[ReportKind, Doubt] = {
    RowKind.EXPIRED: Doubt(
        one="row has no record",
        many="rows have no record",
        why=", but retention or compaction may have deleted it",
        hint=(
            "add `--if-unknown skip` if the poller has sent them, or `--if-unknown publish`, "
            "which may duplicate them"
        ),
    ),
    RowKind.UNKNOWN_ID: Doubt(
        one="row may have a record",
        many="rows may have a record",
        why=": one with the same key equals no row, or an equal one is older than the row",
        hint="run `bridge check --connect`, and check `columns.timezone`. If the configuration is "
        "right, add `--if-unknown skip` if the poller has sent them, or else `--if-unknown "
        "publish`",
    ),
    RowKind.UNKNOWN_ORDER: Doubt(
        one="row belongs in a compacted topic",
        many="rows belong in a compacted topic",
        why=", and nothing shows which row of the key is the last",
        hint=(
            "add `--if-unknown skip`, or `--if-unknown publish`. Either may leave an older state, "
            "so then let the application write each key's current state again"
        ),
    ),
}

_LISTED = dict.fromkeys((*_UNDECIDED, RowKind.SUPERSEDED), EXAMPLES) | {RowKind.OVERTAKEN: 1_000}
"""How many rows are named. The skipped ones are the operator's lost events, so nearly all are."""


class PollerReport(CutOverReport):
    """Names the first rows of a kind, and the last.

    Attributes:
        unmatched: the records that equal no row.
        ids: the examples' ids by sequence number, if the reader does not return them.
    """

    undecided = _UNDECIDED
    noun = "row"

    def __init__(self) -> None:
        super().__init__(RowKind)
        self.unmatched = 0
        self.ids: Mapping[int | None, str] = {}

    def add_row(self, outcome: RowOutcome, row: RowEntry) -> None:
        kind = RowKind[outcome.name]
        self.add(kind, None)
        if kind in _LISTED:
            self._examples[kind][_LISTED[kind] - 1 :] = [example_of(row)]

    def named_numbers(self) -> set[int | None]:
        """Return the sequence numbers of the examples."""
        return {row.sequence_nr for kind in RowKind for row in self.examples(kind)}

    def lines(self) -> Iterator[str]:
        surplus = f"{self.repetitions} repeated, {self.unmatched} without a row"
        records = self.records, f"{agreeing(self.records, 'record')} in the topics: {surplus}"
        counted = self._counted(always=(RowKind.PRESENT, RowKind.MISSING, RowKind.OVERTAKEN))
        yield from columns([records, *counted], right=[0])
        if self.count(RowKind.OVERTAKEN):
            yield "Consumers will get each skipped row after the later rows of its key."

    def as_dict(self) -> dict[str, Any]:
        return super().as_dict() | {"unmatched": self.unmatched}

    def _json(self, row: Example) -> dict[str, Any]:
        return {"id": self._id(row), **super()._json(row)}

    def _named(self, kind: ReportKind) -> list[str]:
        named = []
        for row in self.examples(kind):
            name = f"id {self._id(row)}" if self._id(row) else f"event {row.sequence_nr}"
            named.append(f"{name}, key {row.persistence_id!r}, topic {row.topic}")
        if named and (omitted := self.count(kind) - len(named)):
            named.insert(-1, f"({omitted} more)")
        return named

    def _id(self, row: Example) -> str | None:
        return row.detail or self.ids.get(row.sequence_nr)
