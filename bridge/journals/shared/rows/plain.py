"""Convert logged rows of plain values to events, column by column and without the server.

Each backend's `source.sql` and the row mapper define what a layout means. This module covers the
cases in which that SQL only copies a printed value, or nearly so, and returns the same events. It
declines a page with anything else, such as a row that must be parked. Values must be in UTF-8.
"""

import json
import re
from binascii import a2b_hex
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from enum import Flag, auto
from itertools import filterfalse, repeat
from operator import add
from typing import Any, NamedTuple

from bridge.core.model.columns import Metadata, MetadataColumns, Rows, SortKeys, metadata_names
from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, EventLimits
from bridge.core.model.positions import SortKey
from bridge.journals.shared.rows.mapper import BAD_VALUE, manifest, metadata_parser, tag_parser
from bridge.layouts import FixedTags, Layout, TagColumn
from bridge.layouts.references import placed_name

__all__ = ["LoggedColumns", "PlainRows", "PlainType"]


class PlainType(Flag):
    """The types of columns whose values need no conversion by the server."""

    INTEGER = auto()
    STRING = auto()
    JSON = auto()
    BYTES = auto()
    HEX = auto()  # bytes as PostgreSQL prints them
    TIME = auto()  # ISO 8601; in UTC unless it has an offset
    ARRAY = auto()  # of strings, as PostgreSQL prints it


class LoggedColumns(NamedTuple):
    """Some rows of a log by column, under the layout's names.

    Attributes:
        types: None for a type that is not plain.
        values: as the server prints them; None for NULL.
        committed_ms: the time of each row's commit.
        places: each row's sort key; as `SortKeys`, they cost no object for each row.
    """

    types: Mapping[str, PlainType | None]
    values: Mapping[str, Sequence[bytes | None]]
    committed_ms: Sequence[int]
    places: Sequence[SortKey]


_PRINTED_AS_CAST = PlainType.INTEGER | PlainType.STRING | PlainType.JSON
"""Types whose cast to text gives the printed value."""

_PLACED_AS_CAST = _PRINTED_AS_CAST | PlainType.TIME

_UNQUOTED_ARRAY = re.compile(r'\{([^"{}]*)\}')
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)

_ESCAPED = 6
"""JSON has at most so many bytes for one of a string. Limits apply to tags and headers as JSON."""

_Texts = Sequence[str | None]
_Tags = tuple[str, ...]


class _NotPlainError(ValueError):
    """A type or a value needs the server."""


class _Page:
    """Reads the columns of some rows; a method raises for a type it does not cover."""

    def __init__(self, columns: LoggedColumns) -> None:
        self._types, self._values, self.committed_ms, self.places = columns
        self.count = len(self.places)

    def largest(self, name: str) -> int:
        """Return the size of a column's largest value, roughly as stored."""
        size = max(map(len, filter(None, self._values.get(name, ()))), default=0)
        return size // 2 if self._types.get(name) is PlainType.HEX else size

    def printed(self, name: str, types: PlainType) -> Sequence[Any]:
        if (found := self._types.get(name)) is None or found not in types:  # a path has none
            raise _NotPlainError(name)
        return self._values[name]

    def required(self, name: str, types: PlainType) -> Sequence[bytes]:
        values = self.printed(name, types)
        if not all(values) and None in values:  # `all` is faster
            raise _NotPlainError(name)
        return values

    def ids(self, *names: str) -> list[str]:
        *first, values = (self.required(name, _PRINTED_AS_CAST) for name in names)
        if first:
            parts = (
                [v.replace(b"~", b"~0").replace(b"/", b"~1") for v in value] for value in first
            )
            values = list(map(b"/".join, zip(*parts, values, strict=True)))
        if max(map(len, values)) > MAX_ID_BYTES:
            raise _NotPlainError
        ids = list(map(bytes.decode, values))
        if STAND_IN_PREFIX in "".join(ids):
            raise _NotPlainError
        return ids

    def integers(self, name: str) -> list[int]:
        found = list(map(int, self.required(name, PlainType.INTEGER)))
        if max(found) >= 2**63:  # an unsigned column
            raise _NotPlainError(name)
        return found

    def payloads(self, name: str, *, binary: bool) -> Sequence[bytes]:
        if binary and self._types.get(name) is PlainType.HEX:
            return [a2b_hex(value[2:]) for value in self.required(name, PlainType.HEX)]
        if binary:
            return self.required(name, PlainType.BYTES)
        values = self.required(name, _PRINTED_AS_CAST)
        for value in filterfalse(bytes.isascii, values):
            value.decode()  # raises for invalid bytes, as the server does
        return values

    def texts(self, name: str | None, types: PlainType = _PRINTED_AS_CAST) -> _Texts:
        if name is None:
            return [None] * self.count
        if all(values := self.printed(name, types)):
            return list(map(bytes.decode, values))
        return [None if value is None else value.decode() for value in values]

    def parsed[T](
        self, name: str, types: PlainType, parse: Callable[[str], tuple[T, ...]]
    ) -> list[tuple[T, ...]]:
        """Parse each distinct value once; NULL and the empty string hold nothing."""
        values = self.printed(name, types)
        found = {value: parse(value.decode()) if value else () for value in set(values)}
        return list(map(found.__getitem__, values))


class PlainRows:
    """Converts the rows of one journal."""

    def __init__(self, layout: Layout, limits: EventLimits) -> None:
        self._layout = layout
        self._limits = limits
        self._parse_tags = tag_parser(layout)
        self._parse_metadata = metadata_parser(layout, column_alone=True)
        tags = layout.tags
        prefixes = tags.prefixes if isinstance(tags, TagColumn) else ()
        own = (layout.tag_column, layout.event_type, layout.content_type_column, layout.metadata)
        self._carried = sorted(layout.carried.items())
        self._described_by = [name for name in (*own, *prefixes, *layout.carried.values()) if name]
        self._fixed_bytes = len(json.dumps([self._described_by, str(tags), *layout.placed]))

    def events(self, logged: LoggedColumns, first: int | None = None) -> Rows | None:
        """Return the event of each of these rows; None unless all are plain.

        Args:
            first: the number of the first event, if the events are numbered here.
        """
        page, layout = _Page(logged), self._layout
        if layout.skip or layout.binary_payload or not self._is_within_limits(page):
            return None
        try:
            numbers, places = self._numbers(page, first)
            payloads = page.payloads(layout.payload, binary=layout.binary)
            rows = Rows(
                page.ids(*layout.persistence_id),
                numbers,
                payloads,
                self._tags(page),
                _times(page, layout),
                self._event_types(page, payloads),
                self._content_types(page),
                self._metadata(page),
                places,
            )
        except BAD_VALUE:
            return None
        return rows if min(numbers) >= 0 else None

    def _numbers(self, page: _Page, first: int | None) -> tuple[list[int], Sequence[SortKey]]:
        """Return the sequence numbers and the sort keys."""
        if first is not None:
            numbers = list(range(first, first + page.count))
            return numbers, SortKeys.of(page.places).with_field(numbers)
        name = self._layout.sequence_nr
        return page.integers(name) if name else [0] * page.count, page.places

    def _event_types(self, page: _Page, payloads: Sequence[bytes]) -> _Texts:
        if self._layout.typed_payload:
            return list(map(manifest, payloads))
        return page.texts(self._layout.event_type)

    def _content_types(self, page: _Page) -> _Texts:
        if name := self._layout.content_type_column:
            return page.texts(name, PlainType.STRING)
        return [self._layout.content_type] * page.count

    def _is_within_limits(self, page: _Page) -> bool:
        payload = page.largest(self._layout.payload)
        metadata = _ESCAPED * (self._fixed_bytes + sum(map(page.largest, self._described_by)))
        return self._limits.size_problem(payload, metadata) is None

    def _tags(self, page: _Page) -> Sequence[_Tags]:
        match self._layout.tags:
            case FixedTags(tags):
                return [self._parse_tags(json.dumps(tags))] * page.count
            case TagColumn(name) if self._layout.is_own:
                return page.parsed(name, PlainType.ARRAY, _array)
            case TagColumn(name, "commas" | "json", None, ()):
                return page.parsed(name, _PRINTED_AS_CAST, self._parse_tags)
            case TagColumn(name, "value", None, ()):
                return page.parsed(name, PlainType.STRING, lambda tag: (tag,))
            case TagColumn(name, "value", None, prefixes):
                columns = (page.required(part, _PRINTED_AS_CAST) for part in (*prefixes, name))
                return [(b".".join(parts).decode(),) for parts in zip(*columns, strict=True)]
        raise _NotPlainError

    def _metadata(self, page: _Page) -> Sequence[Metadata]:
        """Return the headers, sorted by name and without empty ones."""
        carried = self._carried_headers(page)
        if (name := self._layout.metadata) is None:
            return carried
        stored = page.parsed(name, _PRINTED_AS_CAST, self._parse_metadata)
        if not self._carried:
            return stored
        if not metadata_names(stored).isdisjoint(self._layout.carried):
            raise _NotPlainError(name)  # whether an empty column wins differs by database
        return [tuple(sorted(pairs)) for pairs in map(add, stored, carried, strict=True)]

    def _carried_headers(self, page: _Page) -> Sequence[Metadata]:
        columns = [page.printed(name, _carried_types(as_, name)) for as_, name in self._carried]
        if columns and all(map(all, columns)):
            for values in columns:
                b" ".join(values).decode()  # raises for invalid bytes
            return MetadataColumns([header for header, _ in self._carried], columns)
        found: Sequence[Metadata] = [()] * page.count
        for header, name in self._carried:
            is_placed = header == placed_name(name)
            texts = page.texts(name, _carried_types(header, name))
            own: Iterable[Any] = zip(zip(repeat(header), texts))
            if not all(texts):
                absent = (None,) if is_placed else (None, "")
                pairs = zip(own, texts, strict=True)
                own = (() if text in absent else pair for pair, text in pairs)
            found = list(map(add, found, own, strict=True))
        return found


def _carried_types(header: str, name: str) -> PlainType:
    return _PLACED_AS_CAST if header == placed_name(name) else _PRINTED_AS_CAST


def _array(printed: str) -> _Tags:
    found = _UNQUOTED_ARRAY.fullmatch(printed)
    tags = found[1].split(",") if found and found[1] else []
    if found is None or "NULL" in tags:
        raise _NotPlainError
    return tuple(dict.fromkeys(tags))


def _times(page: _Page, layout: Layout) -> Sequence[int]:
    if (name := layout.timestamp) is None:
        return page.committed_ms
    if layout.time_format == "ms":
        return page.integers(name)
    if layout.time_format != "time" or layout.timezone:
        raise _NotPlainError
    # Infinity, years before Christ and years after 9999 raise `ValueError`.
    times = map(datetime.fromisoformat, map(bytes.decode, page.required(name, PlainType.TIME)))
    return [((t if t.tzinfo else t.replace(tzinfo=UTC)) - _EPOCH) // _MILLISECOND for t in times]
