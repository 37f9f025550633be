"""Convert logged rows of plain values to raw rows, column by column and without the server.

The SQL of `source.sql` defines what a layout means. This module covers the cases in which that SQL
only copies a printed value, or nearly so, and returns the same raw rows. It declines a page with
anything else. Values must be in UTF-8.
"""

import json
import re
from binascii import a2b_hex
from collections.abc import Callable, Collection, Sequence
from datetime import UTC, datetime, timedelta
from itertools import filterfalse
from json.encoder import encode_basestring as json_string
from operator import add
from typing import Any

from bridge.core.model.limits import MAX_ID_BYTES
from bridge.journals.postgres.wal.decoding import WalRow
from bridge.journals.shared.row_mapper import RawRow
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

_Texts = Sequence[str | None]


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
        return list(map(bytes.decode, values))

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
        return [None if value is None else value.decode() for value in self.printed(name, types)]

    def converted(self, name: str, types: Collection[str], convert: Callable[[str], str]) -> _Texts:
        """Convert each distinct value once."""
        values = self.printed(name, types)
        found = {value: convert(value.decode()) for value in set(values) - {None}}
        return list(map(found.get, values))


class PlainRows:
    """Converts the rows of one journal.

    Args:
        names: of the columns in a `WalRow`.
        max_bytes: the size of the largest plain row.
    """

    def __init__(self, layout: Layout, names: Sequence[str], max_bytes: int) -> None:
        self._layout = layout
        self._names = names
        self._max_bytes = max_bytes

    def raw_rows(self, rows: Sequence[WalRow]) -> list[RawRow] | None:
        """Return a raw row for each of these rows of the same types; None unless all are plain."""
        limit = self._max_bytes
        if isinstance(rows[0].types, str) or any(r.left_out or r.size > limit for r in rows):
            return None
        page = _Page(self._names, rows)
        try:
            columns = _own(page) if self._layout.is_own else self._third_party(page, self._layout)
        except ValueError:
            return None
        ids, numbers, payloads, tags, times, *texts = columns
        sizes = list(map(len, payloads))
        for column in filter(any, (ids, tags, *texts)):
            sizes = list(map(add, sizes, _lengths(column)))
        if max(sizes) > limit:
            return None
        sort_keys = zip(*[row.sort_key for row in rows], strict=True)
        return list(
            zip(ids, numbers, payloads, sizes, tags, times, *texts, *sort_keys, strict=True)
        )

    def _third_party(self, page: _Page, layout: Layout) -> list[Sequence[Any]]:
        """Return the columns of raw rows, except for the size and the sort key."""
        if (layout.headers and layout.metadata) or layout.skip or layout.binary_payload:
            raise _NotPlainError
        return [
            page.ids(*layout.persistence_id),
            page.integers(layout.sequence_nr) if layout.sequence_nr else [0] * page.count,
            page.payloads(layout.payload, binary=layout.binary),
            _tags(page, layout),
            _times(page, layout),
            page.texts(layout.event_type),
            page.texts(None),
            _headers(page, layout.headers) if layout.headers else page.texts(layout.metadata),
        ]


def _own(page: _Page) -> list[Sequence[Any]]:
    return [
        page.ids("persistence_id"),
        page.integers("sequence_nr"),
        page.payloads("payload", binary=True),
        page.converted("tags", {"text[]"}, _json_array),
        page.integers("timestamp_ms"),
        page.texts("event_type", _STRINGS),
        page.texts("content_type", _STRINGS),
        [None if text == "{}" else text for text in page.texts("metadata", {"jsonb"})],
    ]


def _tags(page: _Page, layout: Layout) -> _Texts:
    match layout.tags:
        case FixedTags(tags):
            return [json.dumps(tags, ensure_ascii=False)] * page.count
        case TagColumn(name, "commas" | "json", None):
            return page.converted(name, _PRINTED_AS_CAST, str)
        case TagColumn(name, "value", None, ()):
            return page.converted(name, _STRINGS, json_string)
        case TagColumn(name, "value", None, prefixes):
            columns = (page.required(one, _PRINTED_AS_CAST) for one in (*prefixes, name))
            return [json_string(b".".join(parts).decode()) for parts in zip(*columns, strict=True)]
        case _:
            raise _NotPlainError


def _json_array(printed: str) -> str:
    found = _UNQUOTED_ARRAY.fullmatch(printed)
    tags = found[1].split(",") if found and found[1] else []
    if found is None or "NULL" in tags:
        raise _NotPlainError
    return f"[{','.join(map(json_string, tags))}]"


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


def _headers(page: _Page, names: Sequence[str]) -> list[str]:
    """Return JSON objects as jsonb prints them: with short names first, and here without NULL."""
    members = []
    columns = {reference(name).header: name for name in names}
    for name in sorted(columns, key=lambda name: (len(name.encode()), name)):
        key, texts = json_string(name), page.texts(columns[name])
        members.append(["" if text is None else f", {key}: {json_string(text)}" for text in texts])
    return [f"{{{joined[2:]}}}" for joined in map("".join, zip(*members, strict=True))]


def _lengths(texts: _Texts) -> list[int]:
    """Return the sizes in UTF-8."""
    return [(len(text) if text.isascii() else len(text.encode())) if text else 0 for text in texts]
