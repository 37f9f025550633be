"""Find the column or path that gives one part of each record: its key, a header or a member.

Each candidate is tried with the relay's own `PartWriter`, so a source that is found here gives the
same text in the relay.
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from bridge.admin.text import listed
from bridge.adopt.discover.guessing import Guess, bookkeeping_columns
from bridge.adopt.discover.tables import SampledRow, plain_name, text_at
from bridge.adopt.learning.documents import as_text, members_of, parsed, plain
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.times import time_forms, time_ns
from bridge.config.shape import PartKeys
from bridge.core.model.rows import JournalRow
from bridge.core.plurals import count_of
from bridge.kafka.canonical_content import canonical_json
from bridge.layouts import Layout, reference
from bridge.layouts.references import placed_name, written
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.shape_parts import PartWriter, SourceValues

__all__ = ["ABSENT", "ENOUGH_RECORDS", "MAJORITY", "SourceFinder", "can_be_named", "proved"]

ABSENT: Final = object()
"""Stands for a member that a record lacks, which differs from one that is null."""

ENOUGH_RECORDS: Final = 20
"""In fewer records, a value may be constant, or equal to a column, by chance."""

MAJORITY: Final = 0.8
"""A rule is proposed, with a mark, if it holds for this share. Some pairs may be wrong ones."""

_WITNESSES: Final = 3
"""The candidates are taken from so many pairs, and then tried on all."""

_SHORT: Final = 4
"""A column that always has the same short value, such as 1, equals many constants."""

_MISFIT: Final = "\0"
"""The text for a row that does not fit a form. It equals no value of a record."""

_CASTS: Final = ("text", "number", "boolean", "json")
_FLAGS: Final = {"true": "1", "false": "0"}


class _Candidate(NamedTuple):
    """A source in one form.

    Attributes:
        texts: what it gives for each of the table's rows, also those without a record.
        hits, misses: the pairs in which that is the record's value, and those in which it is not.
    """

    keys: dict[str, Any]
    texts: list[str | None]
    hits: int
    misses: int

    @property
    def source(self) -> str:
        return str(self.keys["from"])


def proved(value: Any, records: int) -> Guess:
    """Return a value that so many records have confirmed."""
    return Guess(value, f"in {count_of(records, 'record')}", proved=True)


def can_be_named(name: str) -> bool:
    """Return whether a configuration can refer to a column or member of this name."""
    return bool(name) and name.isprintable() and not {'"', "\\"} & set(name)


class SourceFinder:
    """Explains parts of the records. Each is given as a list with its value in each pair."""

    def __init__(self, evidence: Evidence, layout: Layout) -> None:
        table = evidence.table
        self._pairs = evidence.pairs
        self._layout = layout
        self._changing = bookkeeping_columns(table)
        # A poller sets its times after the insert, so the log never has them.
        self._columns = [
            name
            for name, facts in table.columns.items()
            if can_be_named(name) and not (facts.kind == "time" and name in self._changing)
            if facts.kind not in ("array", "bytes") or name == reference(layout.payload).column
        ]
        self._values = [self._source_values(row) for row in table.rows]
        self._scalars: dict[int, dict[str, Any]] = {}

    def find(self, name: str, found: Sequence[Any], *, is_member: bool) -> Guess | None:
        """Return the keys of the best source, as the value of a guess; None if none fits.

        Args:
            name: the part's own, which favours a source of a similar name.
            found: parsed JSON or `ABSENT` for a member; else a string, or None.
        """
        candidates = self._fitting(found, is_member=is_member)
        distinct = {plain(value) for value in found if value is not None and value is not ABSENT}
        if len(distinct) == 1:
            candidates = [
                candidate
                for candidate in candidates
                if self._may_be_meant(name, candidate, *distinct)
            ]
        if not candidates:
            return None
        best, *rivals = sorted(candidates, key=lambda candidate: self._rank(name, candidate))
        keys = best.keys | ({"omit_null": True} if ABSENT in found else {})
        caveats = list(self._caveats(name, best, rivals, varies=len(distinct) > 1))
        if is_member and self._has_unseen_null(best):
            caveats.append("no record shows whether NULL gives null or no member (omit_null)")
        return Guess(keys, "; ".join(caveats), unsure=True) if caveats else proved(keys, best.hits)

    def has_misses(self, guess: Guess, found: Sequence[Any], *, is_member: bool) -> bool:
        """Return whether a result of `find` fails for some pairs."""
        expected = [_expected_text(value, is_member=is_member) for value in found]
        return bool(self._tried(guess.value, expected, is_member=is_member).misses)

    def empty_column(self, name: str) -> str | None:
        """Return the column of a similar name that is NULL in each pair, if there is one."""
        for column in self._columns:
            if _is_alike(name, column) and all(pair.row[column] is None for pair in self._pairs):
                return column
        return None

    def equal_sources(self, pair_number: int, value: Any) -> list[str]:
        """Return the columns and paths that hold this value in the row of a pair."""
        text = plain(value)
        wanted = (text, _FLAGS.get(text))
        return [name for name, own in self._sources(pair_number).items() if plain(own) in wanted]

    def _fitting(self, found: Sequence[Any], *, is_member: bool) -> list[_Candidate]:
        """Return each source that gives most of the values, in its best form."""
        expected = [_expected_text(value, is_member=is_member) for value in found]
        present = [number for number, text in enumerate(expected) if text is not None]
        spacing = max(1, math.ceil(len(present) / _WITNESSES))
        witnesses = present[::spacing]
        forms = time_forms([found[number] for number in present], self._layout.timezone)
        best: dict[str, _Candidate] = {}
        for number in witnesses:
            for keys in self._possible_keys(number, found[number], forms):
                known = best.get(keys["from"])
                if known and not known.misses:
                    continue
                writer = self._writer(keys, is_member=is_member)
                values = self._values[self._pairs[number].row_number]
                if _text_of(writer, values, is_member=is_member) != expected[number]:
                    continue
                candidate = self._tried(keys, expected, is_member=is_member)
                if known is None or candidate.misses < known.misses:
                    best[candidate.source] = candidate
        return [
            candidate
            for candidate in best.values()
            if candidate.hits >= MAJORITY * (candidate.hits + candidate.misses)
        ]

    def _possible_keys(
        self, pair_number: int, value: Any, forms: Sequence[Mapping[str, Any]]
    ) -> Iterator[dict[str, Any]]:
        for source in self.equal_sources(pair_number, value):
            yield {"from": source}
            yield from ({"from": source, "as": cast} for cast in _CASTS)
        if type(value) is str:
            yield {"from": self._layout.payload, "as": "base64"}
        if not forms:
            return
        for source, own in self._sources(pair_number).items():
            if time_ns(own) is not None:
                yield from ({"from": source, **form} for form in forms)

    def _tried(
        self, keys: dict[str, Any], expected: Sequence[str | None], *, is_member: bool
    ) -> _Candidate:
        writer = self._writer(keys, is_member=is_member)
        texts = [_text_of(writer, values, is_member=is_member) for values in self._values]
        hits = misses = 0
        for pair, wanted in zip(self._pairs, expected, strict=True):
            text = texts[pair.row_number]
            # A key or a header where the poller has none does no harm.
            if wanted is not None or (is_member and text is not None):
                hits += text == wanted
                misses += text != wanted
        return _Candidate(keys, texts, hits, misses)

    def _writer(self, keys: Mapping[str, Any], *, is_member: bool) -> PartWriter:
        part = PartKeys.model_validate(keys).part(self._layout, is_member=is_member)
        return PartWriter(part, "", lambda _: "")

    def _may_be_meant(self, name: str, candidate: _Candidate, constant: str) -> bool:
        """Return whether a source is a better explanation of a value than a constant is."""
        if reference(candidate.source).column in self._changing:
            return False
        return not name or len(constant) >= _SHORT or _is_alike(name, candidate.source)

    def _rank(self, name: str, candidate: _Candidate) -> tuple[int, bool, bool, bool, int]:
        """Return a sort key that puts the likeliest source first."""
        column, members = reference(candidate.source)
        is_unknown = candidate.source not in self._layout.references
        is_changing = column in self._changing
        is_unlike = bool(members) or not _is_alike(name, column)
        return candidate.misses, is_changing, is_unlike, is_unknown, len(members)

    def _caveats(
        self, name: str, best: _Candidate, rivals: Sequence[_Candidate], *, varies: bool
    ) -> Iterator[str]:
        is_named = _is_alike(name, best.source)
        if best.misses:
            yield f"in only {best.hits} of {best.hits + best.misses} records"
        elif not (varies or is_named):
            yield "it is the same in all records, so it may be a constant"
        if reference(best.source).column in self._changing:
            yield "the poller may change this column, and bridge sends the value of the INSERT"
        # A rival that gives the same for each row is as good, unless there are too few to say.
        is_open = best.hits < ENOUGH_RECORDS and not is_named
        rivals = [rival for rival in rivals if rival.misses == best.misses]
        if others := [rival.source for rival in rivals if is_open or rival.texts != best.texts]:
            yield f"or {listed(others)}"

    def _has_unseen_null(self, candidate: _Candidate) -> bool:
        paired = (candidate.texts[pair.row_number] for pair in self._pairs)
        return None in candidate.texts and None not in paired

    def _sources(self, pair_number: int) -> dict[str, Any]:
        """Return the value of each column and of each path in the row of a pair."""
        if pair_number not in self._scalars:
            row, found = self._pairs[pair_number].row, {}
            for column in self._columns:
                for path, value in members_of(parsed(row[column])):
                    if value is not None and all(map(can_be_named, path)):
                        found[written(column, path)] = value
            self._scalars[pair_number] = found
        return self._scalars[pair_number]

    def _source_values(self, row: SampledRow) -> SourceValues:
        """Return a row as the relay has it if all its columns are placed."""
        texts = ((placed_name(name), as_text(row[name])) for name in self._columns)
        metadata = tuple((name, text) for name, text in texts if text is not None)
        payload = text_at(row, self._layout.payload)
        data = None if payload is None else payload.encode(errors="surrogateescape")
        return SourceValues(JournalRow("", 0, data, (), 0, None, None, metadata, ()))


def _expected_text(value: Any, *, is_member: bool) -> str | None:
    if value is None or value is ABSENT:
        return None
    return canonical_json(value) if is_member else str(value)


def _text_of(writer: PartWriter, values: SourceValues, *, is_member: bool) -> str | None:
    try:
        if not is_member:
            return writer.as_header(values)
        return _expected_text(parsed(writer.as_member(values)), is_member=True)
    except UnencodableError:
        return _MISFIT


def _is_alike(name: str, source: str) -> bool:
    """Return whether a part and a source have similar names, such as ``type`` and ``eventType``."""
    own, other = (re.sub("[^a-z0-9]", "", name.lower()), plain_name(source))
    return bool(own and other) and (own.endswith(other) or other.endswith(own))
