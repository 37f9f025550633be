"""What a comparison of a journal with its topics has found."""

from collections import defaultdict
from dataclasses import asdict, dataclass
from enum import Enum
from typing import Any

__all__ = ["EXAMPLES", "NOT_COMPARED", "Example", "FindingKind", "Report", "ReportedFindings"]

EXAMPLES = 10
"""Examples kept of each kind: the first ones met."""


class FindingKind(Enum):
    """A kind of finding; `fault` tells differences from what is merely to be known."""

    MISSING = ("missing", True, "published according to the cursor, but not in the topic")
    DUPLICATED = ("duplicated", True, "further records of an event in the same topic")
    INVERTED = ("inverted", True, "behind a higher number of the entity, or in a second partition")
    UNEXPECTED = ("unexpected", True, "records that no journal row explains")
    CHANGED = ("changed", True, "payload, type or time differ between the row and its record")
    REPEATED_KEY = ("repeated_key", True, "several rows have one id and sequence number")
    COMPACTED = ("compacted", False, "the journal has deleted these rows since")
    NOT_PUBLISHED_YET = ("not_published_yet", False, "committed, but the relay was not there yet")
    PARKED = ("parked", False, "waiting in the dead-letter topic; see `bridge dlq list`")
    DISCARDED = ("discarded", False, "given up by an operator; see `bridge dlq list`")
    LATE = ("late", False, "marked bridge_late: known to break the order of their entity")
    LOST = ("lost", False, "the topics hold events that a restored journal has lost")
    BEFORE_START = ("before_start", False, "rows from before `start: now`")
    UNREADABLE = ("unreadable", False, "rows with a value that is invalid or too large to compare")
    CORRECTED = ("corrected", False, "once parked, and released from a copy unlike the row")
    UNIDENTIFIED = ("unidentified", False, "rows without a sequence number or a known identity")

    def __init__(self, key: str, fault: bool, meaning: str) -> None:
        self.key = key
        self.fault = fault
        self.meaning = meaning

    @property
    def label(self) -> str:
        """The key in words."""
        return self.key.replace("_", " ")


NOT_COMPARED = tuple(
    kind for kind in FindingKind if not kind.fault and kind is not FindingKind.LATE
)
"""The kinds that count events whose content was not compared."""


@dataclass(frozen=True, slots=True)
class Example:
    """One finding.

    Attributes:
        topic: None where the tags are unknown.
        partition, offset: None where there is no record.
        persistence_id, sequence_nr: None where a record does not tell.
        detail: what is special about it, None if the kind says all.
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
"""Differences that were reported before."""

_TOLD_AT_MOST = 50_000


class Report:
    """Counts and first examples. An event counts once for each topic that it belongs to.

    Args:
        told: differences that are not to be counted again; new ones are added.
        shares: how many shares of the entities there are, of which one is compared.
        keys_only: content is not compared.

    Attributes:
        journal: name of the journal.
        rows: rows of the journal, those without a topic included.
        records: committed records of all its topics.
        compared: records that have the content of their rows.
    """

    def __init__(
        self,
        journal: str,
        told: ReportedFindings | None = None,
        shares: int = 1,
        *,
        keys_only: bool = False,
    ) -> None:
        self.journal = journal
        self.shares = shares
        self.keys_only = keys_only
        self.compared = 0
        self._told = told
        self.rows = 0
        self.records = 0
        self._counts: dict[FindingKind, int] = defaultdict(int)
        self._examples: dict[FindingKind, list[Example]] = defaultdict(list)

    @property
    def clean(self) -> bool:
        """True when no difference was found."""
        return not any(self._counts[kind] for kind in FindingKind if kind.fault)

    @property
    def not_compared(self) -> dict[FindingKind, int]:
        """How many events were not compared, for each reason that there was."""
        return {kind: count for kind in NOT_COMPARED if (count := self._counts[kind])}

    @property
    def complete(self) -> bool:
        """True when nothing was left out of the comparison."""
        return self.shares == 1 and not self.keys_only and not self.not_compared

    def coverage(self) -> dict[str, Any]:
        """Return what was compared and what was not, for JSON."""
        return {
            "complete": self.complete,
            "keys_only": self.keys_only,
            "compared": self.compared,
            "not_compared": {kind.key: count for kind, count in self.not_compared.items()},
        }

    def add(self, kind: FindingKind, example: Example) -> None:
        """Count a finding."""
        if kind.fault and self._told is not None:
            if (kind, example) in self._told:
                return
            if len(self._told) >= _TOLD_AT_MOST:
                self._told.clear()  # telling a difference twice is better than growing for ever
            self._told.add((kind, example))
        self._counts[kind] += 1
        if len(self._examples[kind]) < EXAMPLES:
            self._examples[kind].append(example)

    def count(self, kind: FindingKind) -> int:
        """How many findings of a kind there are."""
        return self._counts[kind]

    def examples(self, kind: FindingKind) -> list[Example]:
        """The first findings of a kind."""
        return list(self._examples[kind])

    def as_dict(self) -> dict[str, Any]:
        """For JSON; a public contract."""
        return {
            "journal": self.journal,
            **{kind.key: self.count(kind) for kind in FindingKind},
            "rows": self.rows,
            "records": self.records,
            "shares": self.shares,
            "coverage": self.coverage(),
            "examples": {
                kind.key: [asdict(e) for e in found]
                for kind in FindingKind
                if (found := self.examples(kind))
            },
        }
