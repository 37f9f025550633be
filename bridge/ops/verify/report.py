"""The findings of a comparison of a journal with its topics."""

from collections import defaultdict
from dataclasses import asdict, dataclass
from enum import Enum
from typing import Any, Literal

from bridge.core.model.losses import Losses

__all__ = ["EXAMPLES", "Example", "FindingKind", "Report", "ReportedFindings"]

EXAMPLES = 10
"""Only this many examples of each kind are kept."""


class FindingKind(Enum):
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
        self.key = key
        self.is_difference = is_difference
        self.meaning = meaning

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


@dataclass(frozen=True, slots=True)
class Example:
    """One finding.

    Attributes:
        topic: None if the tags are unknown.
        partition, offset: None if there is no record.
        persistence_id, sequence_nr: None if the record lacks them.
        detail: further explanation, if any.
    """

    topic: str | None
    partition: int | None
    offset: int | None
    persistence_id: str | None
    sequence_nr: int | None
    detail: str | None = None

    def __str__(self) -> str:
        event = "record" if self.persistence_id is None else f"{self.persistence_id!r}"
        number = "" if self.sequence_nr is None else f"/{self.sequence_nr}"
        where = "" if self.offset is None else f"[{self.partition}]@{self.offset}"
        topic = "" if self.topic is None else f" in {self.topic}"
        text = f"{event}{number}{topic}{where}"
        return text if self.detail is None else f"{text}: {self.detail}"


ReportedFindings = set[tuple[FindingKind, Example]]
"""Differences that earlier rounds have reported."""

_MAX_REPORTED = 50_000


class Report:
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
        self.journal = journal
        self.buckets = buckets
        self.keys_only = keys_only
        self.compared = self.paired = self.unproven = 0
        self.losses: Losses = {}
        self._reported = reported
        self.rows = 0
        self.records = 0
        self._counts: dict[FindingKind, int] = defaultdict(int)
        self._examples: dict[FindingKind, list[Example]] = defaultdict(list)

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

    def add(self, kind: FindingKind, example: Example, count: int = 1) -> None:
        """Count a finding, which stands for `count` events."""
        if kind.is_difference and self._reported is not None:
            if (kind, example) in self._reported:
                return
            if len(self._reported) >= _MAX_REPORTED:
                self._reported.clear()  # a repeated report is better than unbounded memory
            self._reported.add((kind, example))
        self._counts[kind] += count
        if len(self._examples[kind]) < EXAMPLES:
            self._examples[kind].append(example)

    def count(self, kind: FindingKind) -> int:
        """Return the number of findings of a kind."""
        return self._counts[kind]

    def examples(self, kind: FindingKind) -> list[Example]:
        """Return the first findings of a kind."""
        return list(self._examples[kind])

    def as_dict(self) -> dict[str, Any]:
        """Return the report as JSON. The keys are public."""
        return {
            "journal": self.journal,
            "result": self.result,
            **{kind.key: self.count(kind) for kind in FindingKind},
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
