"""Convert logged rows of plain values to events, column by column and without the server.

The SQL of `source.sql` and the row mapper define what a layout means. This module covers the cases
in which that SQL only copies a printed value, or nearly so, and returns the same events. It
declines a page with anything else, such as a row that must be parked. Values must be in UTF-8.
"""

import json
import re
from binascii import a2b_hex
from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import filterfalse, repeat
from operator import add, attrgetter
from typing import Any, TypeVar

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, EventLimits
from bridge.core.model.rows import JournalRow, new_row
from bridge.journals.postgres.wal.decoding import WalRow
from bridge.journals.shared.row_mapper import BAD_VALUE, manifest, metadata_parser, tag_parser
from bridge.layouts import FixedTags, Layout, TagColumn, reference

__all__ = ["PlainRows"]

_INTEGERS = frozenset({"smallint", "integer", "bigint"})
_STRINGS = frozenset({"text", "character varying", "uuid"})
_PRINTED_AS_CAST = _INTEGERS | _STRINGS | {"json", "jsonb"}
"""Types whose cast to text gives the printed value; those of char(n) and boolean do not."""

_TIMES = frozenset({"timestamp with time zone", "timestamp without time zone"})
_UNQUOTED_ARRAY = re.compile(r'\{([^"{}]*)\}')
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)

_ESCAPED = 6
"""JSON has at most so many bytes for one of a string. Limits apply to tags and headers as JSON."""

_T = TypeVar("_T")
_Texts = Sequence[str | None]
_Tags = tuple[str, ...]


class _NotPlainError(ValueError):
    """A type or a value needs the server."""


class _Page:
    """The columns of some rows of the same types; a method raises for a type it does not cover."""

    def __init__(self, names: Sequence[str], rows: Sequence[WalRow]) -> None:
        self.count = len(rows)
        self.rows = rows
        self._types = dict(zip(names, rows[0].types, strict=True))
        values = zip(*[row.values for row in rows], strict=True)
        self._values = dict(zip(names, values, strict=True))

    def largest(self, name: str) -> int:
        return max(map(len, filter(None, self._values.get(name, ()))), default=0)

    def printed(self, name: str, types: Collection[str]) -> Sequence[Any]:
        if self._types.get(name) not in types:  # a path has none
            raise _NotPlainError(name)
        return self._values[name]

    def required(self, name: str, types: Collection[str]) -> Sequence[bytes]:
        values = self.printed(name, types)
        if not all(values) and None in values:  # `all` is faster
            raise _NotPlainError(name)
        return values

    def ids(self, *names: str) -> list[str]:
        *first, values = (self.required(name, _PRINTED_AS_CAST) for name in names)
        if first:
            parts = ([v.replace(b"~", b"~0").replace(b"/", b"~1") for v in one] for one in first)
            values = list(map(b"/".join, zip(*parts, values, strict=True)))
        if max(map(len, values)) > MAX_ID_BYTES:
            raise _NotPlainError
        ids = list(map(bytes.decode, values))
        if STAND_IN_PREFIX in "".join(ids):
            raise _NotPlainError
        return ids

    def integers(self, name: str) -> list[int]:
        return list(map(int, self.required(name, _INTEGERS)))

    def payloads(self, name: str, *, binary: bool) -> Sequence[bytes]:
        if binary:
            return [a2b_hex(value[2:]) for value in self.required(name, {"bytea"})]
        values = self.required(name, _PRINTED_AS_CAST)
        for value in filterfalse(bytes.isascii, values):
            value.decode()  # raises for invalid bytes, as the server does
        return values

    def texts(self, name: str | None, types: Collection[str] = _PRINTED_AS_CAST) -> _Texts:
        if name is None:
            return [None] * self.count
        if all(values := self.printed(name, types)):
            return list(map(bytes.decode, values))
        return [None if value is None else value.decode() for value in values]

    def parsed(
        self, name: str, types: Collection[str], parse: Callable[[str], tuple[_T, ...]]
    ) -> list[tuple[_T, ...]]:
        """Parse each distinct value once; NULL and the empty string hold nothing."""
        values = self.printed(name, types)
        found = {value: parse(value.decode()) if value else () for value in set(values)}
        return list(map(found.__getitem__, values))


class PlainRows:
    """Converts the rows of one journal.

    Args:
        names: of the columns in a `WalRow`.
    """

    def __init__(self, layout: Layout, names: Sequence[str], limits: EventLimits) -> None:
        self._layout = layout
        self._names = names
        self._limits = limits
        self._parse_tags, self._parse_metadata = tag_parser(layout), metadata_parser(layout)
        tags = layout.tags
        prefixes = tags.prefixes if isinstance(tags, TagColumn) else ()
        own = (layout.tag_column, layout.event_type, layout.content_type_column, layout.metadata)
        self._described_by = [name for name in (*own, *prefixes, *layout.headers) if name]
        self._fixed_bytes = len(json.dumps([self._described_by, str(tags)]))

    def events(self, rows: Sequence[WalRow]) -> list[JournalRow] | None:
        """Return the event of each of these rows of the same types; None unless all are plain."""
        if isinstance(rows[0].types, str) or any(map(attrgetter("left_out"), rows)):
            return None
        page, layout = _Page(self._names, rows), self._layout
        if layout.skip or layout.binary_payload or not self._is_within_limits(page):
            return None
        try:
            numbers = page.integers(layout.sequence_nr) if layout.sequence_nr else [0] * page.count
            payloads = page.payloads(layout.payload, binary=layout.binary)
            media = layout.content_type_column
            columns = (
                page.ids(*layout.persistence_id),
                numbers,
                payloads,
                self._tags(page),
                _times(page, layout),
                map(manifest, payloads) if layout.typed_payload else page.texts(layout.event_type),
                page.texts(media, _STRINGS) if media else repeat(layout.content_type, page.count),
                self._metadata(page),
                map(attrgetter("sort_key"), rows),
            )
        except BAD_VALUE:
            return None
        return list(map(new_row, zip(*columns, strict=True))) if min(numbers) >= 0 else None

    def _is_within_limits(self, page: _Page) -> bool:
        payload = page.largest(self._layout.payload) // (2 if self._layout.binary else 1)
        metadata = _ESCAPED * (self._fixed_bytes + sum(map(page.largest, self._described_by)))
        return self._limits.size_problem(payload, metadata) is None

    def _tags(self, page: _Page) -> Sequence[_Tags]:
        match self._layout.tags:
            case FixedTags(tags):
                return [self._parse_tags(json.dumps(tags))] * page.count
            case TagColumn(name) if self._layout.is_own:
                return page.parsed(name, {"text[]"}, _array)
            case TagColumn(name, "commas" | "json", None, ()):
                return page.parsed(name, _PRINTED_AS_CAST, self._parse_tags)
            case TagColumn(name, "value", None, ()):
                return page.parsed(name, _STRINGS, lambda tag: (tag,))
            case TagColumn(name, "value", None, prefixes):
                columns = (page.required(one, _PRINTED_AS_CAST) for one in (*prefixes, name))
                return [(b".".join(parts).decode(),) for parts in zip(*columns, strict=True)]
        raise _NotPlainError

    def _metadata(self, page: _Page) -> Sequence[tuple[tuple[str, str], ...]]:
        """Return the headers, sorted by name and without empty ones."""
        layout = self._layout
        if layout.metadata and layout.headers:
            raise _NotPlainError
        if layout.metadata:
            return page.parsed(layout.metadata, _PRINTED_AS_CAST, self._parse_metadata)
        found: Sequence[tuple[tuple[str, str], ...]] = [()] * page.count
        for header, name in sorted({reference(n).header: n for n in layout.headers}.items()):
            texts = page.texts(name)
            own: Iterable[Any] = zip(zip(repeat(header), texts))
            if not all(texts):
                own = (one if text else () for one, text in zip(own, texts, strict=True))
            found = list(map(add, found, own))
        return found


def _array(printed: str) -> _Tags:
    found = _UNQUOTED_ARRAY.fullmatch(printed)
    tags = found[1].split(",") if found and found[1] else []
    if found is None or "NULL" in tags:
        raise _NotPlainError
    return tuple(dict.fromkeys(tags))


def _times(page: _Page, layout: Layout) -> list[int]:
    if (name := layout.timestamp) is None:
        return [row.committed_ms for row in page.rows]
    if layout.time_format == "ms":
        return page.integers(name)
    if layout.time_format != "time":
        raise _NotPlainError
    # Infinity, years before Christ and years after 9999 raise `ValueError`.
    times = map(datetime.fromisoformat, map(bytes.decode, page.required(name, _TIMES)))
    return [((t if t.tzinfo else t.replace(tzinfo=UTC)) - _EPOCH) // _MILLISECOND for t in times]
