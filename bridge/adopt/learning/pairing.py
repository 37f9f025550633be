"""Find the row that a poller's record was made from, before the record's shape is known.

A record and a row are reduced to facts: each scalar in them, with its member's name and also
without a name. They are a pair if the record has the row's whole payload, if the row has the
record's whole value, or if they share the row's unique id. The third case matters for the proof: it
finds the records that a configuration gets most wrong.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from heapq import nlargest
from typing import Any, Final, NamedTuple

from bridge.adopt.discover.guessing import bookkeeping_columns
from bridge.adopt.discover.tables import SampledRow, TableFacts, text_at
from bridge.adopt.learning.documents import as_text, members_of, parsed, plain
from bridge.kafka.consume.ranges import LogRecord
from bridge.records.formats.shape_parts import base64_text

__all__ = ["Pair", "RowIndex"]

_Fact = tuple[str, str]
"""A member's name, or the empty string, and the `plain` text of its value."""

_LONG: Final = 16
"""A value of this length is unlikely to be in two unrelated events by chance."""

_LOOKUPS: Final = 3
"""A record's rarest facts select the rows that it is compared with."""

_MAX_FACTS: Final = 50
"""Of each of a row's documents. All of them would take a hundred times the document's size."""

_MIN_COLUMNS: Final = 3
"""Without a payload, a record must share so many values with its row."""


class Pair(NamedTuple):
    """A record, and the row that it was made from.

    Attributes:
        row_number: the row's index in the table's rows.
        is_distinctive: they share a long value that no other row has.
        is_whole: the record has the row's whole payload, and they share more than one value.
    """

    row: SampledRow
    record: LogRecord
    row_number: int
    is_distinctive: bool
    is_whole: bool


class _RowFacts(NamedTuple):
    """The facts of a row; the `identifying` ones are long and unique, so one of them is enough."""

    everything: set[_Fact]
    payload: set[_Fact]
    identifying: set[_Fact]


class RowIndex:
    """The rows of a table, searchable by a record's content.

    Args:
        payload: the column or path; None if the table has none.
    """

    def __init__(self, table: TableFacts, payload: str | None) -> None:
        self._table = table
        self._payload = payload
        changing = bookkeeping_columns(table)
        self._columns = [name for name in table.columns if name not in changing]
        self._facts = [self._facts_of(row) for row in table.rows]
        self._rows_with: dict[_Fact, list[int]] = defaultdict(list)
        for number, facts in enumerate(self._facts):
            for fact in facts.everything:
                self._rows_with[fact].append(number)

    def pairs(self, records: Iterable[LogRecord]) -> list[Pair]:
        """Return the pairs among the records of one topic, in the order of the records."""
        matches = [match for record in records if (match := self._best_match(record))]
        # A record whose own row was not sampled may resemble another row. That row's own record
        # shares more with it. A record that the poller sent twice shares as much, and stays.
        most_shared: dict[int, int] = defaultdict(int)
        for shared, pair in matches:
            most_shared[pair.row_number] = max(most_shared[pair.row_number], shared)
        return [pair for shared, pair in matches if shared == most_shared[pair.row_number]]

    def _facts_of(self, row: SampledRow) -> _RowFacts:
        everything: set[_Fact] = set()
        identifying: set[_Fact] = set()
        for name in self._columns:
            facts = _telling_facts(parsed(row[name]))
            everything |= facts | _without_names(facts)
            if {name} in self._table.unique:
                identifying |= set(filter(_is_long, facts))
        if isinstance(data := row.get(self._payload or ""), bytes):  # JSON has bytes in Base64
            encoded = ("", base64_text(data) or "")
            everything.add(encoded)
            if _is_long(encoded):
                identifying.add(encoded)
        payload = _telling_facts(parsed(text_at(row, self._payload)))
        return _RowFacts(everything | payload, payload, identifying)

    def _best_match(self, record: LogRecord) -> tuple[int, Pair] | None:
        """Return the number of shared facts with the pair; None if no row fits, or two do."""
        in_value = set(_named_facts(parsed(record.value)))
        beside = map(as_text, filter(None, (record.key, *record.headers.values())))
        everything = in_value | _without_names(in_value) | {("", plain(text)) for text in beside}
        known = [fact for fact in everything if fact in self._rows_with]
        rarest = sorted(known, key=lambda fact: (len(self._rows_with[fact]), -len(fact[1]), fact))
        numbers = {number for fact in rarest[:_LOOKUPS] for number in self._rows_with[fact]}
        matches = []
        for number in numbers:
            shared = self._facts[number].everything & everything
            if self._is_match(self._facts[number], in_value, shared):
                matches.append((len(shared), number, shared))
        if not matches:
            return None
        (count, number, shared), *rivals = sorted(matches, reverse=True)
        if any(rival_count == count for rival_count, _, _ in rivals):
            return None
        is_distinctive = any(_is_long(fact) and self._is_unique(fact) for fact in shared)
        is_whole = self._facts[number].payload <= shared and len(_without_names(shared)) > 1
        return count, Pair(self._table.rows[number], record, number, is_distinctive, is_whole)

    def _is_match(self, row: _RowFacts, in_value: set[_Fact], shared: set[_Fact]) -> bool:
        has_payload = bool(row.payload) and row.payload <= shared
        has_value = bool(in_value) and in_value <= shared
        if has_payload or has_value or row.identifying & shared:
            return True
        return self._payload is None and len(shared) >= _MIN_COLUMNS

    def _is_unique(self, fact: _Fact) -> bool:
        return len(self._rows_with[fact]) == 1


def _named_facts(document: Any) -> Iterator[_Fact]:
    """Leave out null, which many serialisers drop, and objects, whose members are yielded."""
    for path, value in members_of(document):
        is_object = isinstance(value, dict) or (type(value) is str and _holds_object(value))
        if value is not None and not is_object:
            yield path[-1] if path else "", plain(value)


def _telling_facts(document: Any) -> set[_Fact]:
    """Return the facts of a row's document; of a wide one, those with the longest values."""
    return set(nlargest(_MAX_FACTS, _named_facts(document), key=lambda fact: len(fact[1])))


def _is_long(fact: _Fact) -> bool:
    _, text = fact
    return len(text) >= _LONG


def _holds_object(text: str) -> bool:
    return text.startswith("{") and isinstance(parsed(text), dict)


def _without_names(facts: Iterable[_Fact]) -> set[_Fact]:
    return {("", text) for _, text in facts}
