"""The counts and examples that a comparison prints, as text and as JSON."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum

from bridge.core.plurals import count_of
from bridge.errors import ErrorCode, OperatorError

__all__ = ["EXAMPLES", "Doubt", "Example", "Findings", "ReportKind", "shown_id"]

EXAMPLES = 10
"""Only this many examples of each kind are kept."""


class ReportKind(Enum):
    """The base of a command's kinds of findings, each with its public key and its description."""

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


@dataclass(frozen=True, slots=True, kw_only=True)
class Doubt:
    """The error for a kind of finding about which an operator must decide.

    Attributes:
        one, many: the words after the count.
        why: the rest of that sentence.
    """

    one: str
    many: str
    why: str
    hint: str


def shown_id(persistence_id: bytes) -> str:
    """Return a record's key as a string. Another producer's may be no UTF-8."""
    return persistence_id.decode("utf-8", "backslashreplace")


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


class Findings[K: ReportKind]:
    """Counts findings by their kind, and keeps the first examples of each."""

    def __init__(self, kinds: type[K]) -> None:
        self._kinds = kinds
        self._counts = Counter[K]()
        self._examples = defaultdict[K, list[Example]](list)

    def add(self, kind: K, example: Example | None, count: int = 1) -> None:
        """Count a finding, which stands for `count` events."""
        self._counts[kind] += count
        if example is not None and len(self._examples[kind]) < EXAMPLES:
            self._examples[kind].append(example)

    def count(self, kind: K) -> int:
        """Return the number of findings of a kind."""
        return self._counts[kind]

    def examples(self, kind: K) -> list[Example]:
        """Return the first findings of a kind."""
        return list(self._examples[kind])

    def counts(self) -> dict[str, int]:
        """Return the number of findings by the key of their kind, for JSON."""
        return {kind.key: self._counts[kind] for kind in self._kinds}

    def table(self, always: Collection[K] = ()) -> Iterator[tuple[object, str]]:
        """Yield rows for `columns`: each kind that was found or is `always` shown, and examples."""
        for kind in self._kinds:
            if self._counts[kind] or kind in always:
                yield self._counts[kind], kind.meaning
            examples = self._examples[kind]
            yield from (("", f"  {example}") for example in examples)
            if examples and (more := self._counts[kind] - len(examples)):
                yield "", f"  … and {more} more"

    def require_none(self, journal: str, doubts: Mapping[K, Doubt], code: ErrorCode) -> None:
        """Raise `OperatorError` for the first of these kinds that was found."""
        for kind, doubt in doubts.items():
            if count := self._counts[kind]:
                what = f"journal {journal}: {count_of(count, doubt.one, doubt.many)}{doubt.why}"
                raise OperatorError(what, doubt.hint, code=code)
