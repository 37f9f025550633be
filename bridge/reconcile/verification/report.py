"""The findings of a comparison of a journal with its topics."""

from dataclasses import asdict
from typing import Any, Literal

from bridge.core.model.losses import Losses
from bridge.reconcile.index import RecordEntry, RowEntry
from bridge.reconcile.report import Example, Findings, ReportKind, shown_id

__all__ = ["NO_NUMBER", "FindingKind", "Report", "ReportedFindings", "example_of"]

NO_NUMBER = -(2**62)
"""A row without a sequence number gets this one minus its rank, which no record has."""


class FindingKind(ReportKind):
    """A kind of finding. It is informational unless `is_difference` is set."""

    MISSING = ("missing", True, "published according to the cursor, but not in the topic")
    DUPLICATED = ("duplicated", True, "extra records of an event in the same topic")
    INVERTED = ("inverted", True, "out of order within the entity, or in the wrong partition")
    UNEXPECTED = ("unexpected", True, "records that no journal row explains")
    CHANGED = ("changed", True, "payload, type or time differ between the row and its record")
    REPEATED_KEY = ("repeated_key", True, "several rows have one id and sequence number")
    COMPACTED = ("compacted", False, "these rows were deleted since, or marked as sent")
    NOT_PUBLISHED_YET = ("not_published_yet", False, "committed after the relay's cursor")
    DELETED_UNPUBLISHED = (
        "deleted_unpublished",
        False,
        "deleted by the application, and not published so far",
    )
    PARKED = ("parked", False, "waiting in the dead-letter topic; see `bridge dlq list`")
    DISCARDED = ("discarded", False, "discarded by an operator; see `bridge dlq list`")
    LATE = ("late", False, "marked bridge_late: known to break the order of their entity")
    LOST = ("lost", False, "the topics hold events that a restored journal has lost")
    BEFORE_START = ("before_start", False, "rows from before `start: now`")
    UNREADABLE = ("unreadable", False, "rows with a value that is invalid or too large to compare")
    CORRECTED = ("corrected", False, "once parked, and released from a copy unlike the row")
    UNIDENTIFIED = ("unidentified", False, "rows without a sequence number or a known identity")
    EXPIRED = ("expired", False, "no record, but retention may have deleted it")
    SUPERSEDED = ("superseded", False, "no record, but a later event in the compacted topic")
    UNKNOWN_ORDER = (
        "unknown_order",
        False,
        "no record, and may or may not be superseded",
    )
    BEFORE_CUT_OVER = ("before_cut_over", False, "left to the former producer by `bridge cut-over`")
    FOREIGN = ("foreign", False, "records of an earlier publisher, or of other services")

    def __init__(self, key: str, is_difference: bool, meaning: str) -> None:
        super().__init__(key, meaning)
        self.is_difference = is_difference

    @property
    def label(self) -> str:
        """The name in text: the key, unless that could be mistaken for a topic's compaction."""
        if self is FindingKind.COMPACTED:
            return "without a row"
        return self.key.replace("_", " ")


NOT_COMPARED = tuple(
    kind for kind in FindingKind if not kind.is_difference and kind is not FindingKind.LATE
)
"""The kinds that count events whose content was not compared."""


def example_of(entry: RowEntry | RecordEntry, detail: str | None = None) -> Example:
    """Describe a row or a record. A row without a number is named by its event id."""
    topic, name = entry.topic or None, shown_id(entry.pid)
    if isinstance(entry, RecordEntry):
        return Example(topic, entry.partition, entry.offset, name, entry.sequence_nr, detail)
    if entry.id_text is None or entry.sequence_nr > NO_NUMBER:
        return Example(topic, None, None, name, entry.sequence_nr, detail)
    detail = "; ".join(filter(None, [f"event id {entry.id_text!r}", detail]))
    return Example(topic, None, None, name, None, detail)


ReportedFindings = set[tuple[FindingKind, Example]]
"""Differences that earlier rounds have reported."""

_MAX_REPORTED = 50_000


class Report(Findings[FindingKind]):
    """Counts and first examples of findings. An event counts once for each of its topics.

    Args:
        reported: differences that are not counted again; new ones are added to it.
        buckets: the number of sample buckets, of which one is compared.
        keys_only: content is not compared.

    Attributes:
        rows: the journal's rows, including those without a topic.
        records: the committed records in all its topics.
        compared: the records whose content matches their row.
        paired: the records that have a row, whatever their content.
        unproven: the events of unknown order that got no receipt.
        losses: why the topics may lack events that have no row to compare.
    """

    def __init__(
        self,
        journal: str,
        reported: ReportedFindings | None = None,
        buckets: int = 1,
        *,
        keys_only: bool = False,
    ) -> None:
        super().__init__(FindingKind)
        self.journal = journal
        self.buckets = buckets
        self.keys_only = keys_only
        self.compared = self.paired = self.unproven = 0
        self.losses: Losses = {}
        self._reported = reported
        self.rows = 0
        self.records = 0

    @property
    def clean(self) -> bool:
        """True when no difference was found."""
        return not any(self._counts[kind] for kind in FindingKind if kind.is_difference)

    @property
    def not_compared(self) -> dict[FindingKind, int]:
        """The number of events that were not compared, by reason."""
        return {kind: count for kind in NOT_COMPARED if (count := self._counts[kind])}

    @property
    def result(self) -> Literal["differ", "agree", "nothing_compared"]:
        """The outcome. The values are public."""
        if not self.clean:
            return "differ"
        compared = self.paired if self.keys_only else self.compared
        return "agree" if compared else "nothing_compared"

    @property
    def complete(self) -> bool:
        """True when there was something to compare, and nothing was left out."""
        whole = self.buckets == 1 and not self.keys_only and not self.not_compared
        return whole and not self.losses and self.result != "nothing_compared"

    def coverage(self) -> dict[str, Any]:
        """Return the ``coverage`` object of the JSON output."""
        given_up = {cause.key: at_ms for cause, at_ms in self.losses.items()}
        latest = max(filter(None, given_up.values()), default=None)
        return {
            "complete": self.complete,
            "keys_only": self.keys_only,
            "compared": self.compared,
            "not_compared": {kind.key: count for kind, count in self.not_compared.items()},
            **({"given_up": given_up} if given_up else {}),
            **({} if latest is None else {"given_up_at_ms": latest}),
        }

    def add(self, kind: FindingKind, example: Example | None, count: int = 1) -> None:
        if example and kind.is_difference and self._reported is not None:
            if (kind, example) in self._reported:
                return
            if len(self._reported) >= _MAX_REPORTED:
                self._reported.clear()  # a repeated report is better than unbounded memory
            self._reported.add((kind, example))
        super().add(kind, example, count)

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "journal": self.journal,
            "result": self.result,
            **self.counts(),
            "rows": self.rows,
            "records": self.records,
            "shares": self.buckets,
            "coverage": self.coverage(),
            "examples": {
                kind.key: [asdict(e) for e in found]
                for kind in FindingKind
                if (found := self.examples(kind))
            },
        }
