"""The last headers of a block of records, by column: that takes few steps for each record."""

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Any, NamedTuple

from bridge.records.headers import Header, LastHeaders
from bridge.records.record_bytes import VARINTS, framed

__all__ = ["HeaderColumn", "last_headers"]


class HeaderColumn(NamedTuple):
    """A header's name, and its value in each record; None where a record lacks it."""

    name: str
    texts: Sequence[str | None]

    @property
    def is_constant(self) -> bool:
        """Whether all records have the same value."""
        first, last = self.texts[0], self.texts[-1]
        return first is not None and first == last and self.texts.count(first) == len(self.texts)


def last_headers(columns: Sequence[HeaderColumn]) -> LastHeaders:
    """Return the headers of at least one column by record. Raises UnicodeEncodeError."""
    lists = _by_record(columns)
    pieces = [piece for column in columns for piece in _framed_pieces(column)]
    return LastHeaders(lists, list(map(len, lists)), list(map(b"".join, zip(*pieces, strict=True))))


def _by_record(columns: Sequence[HeaderColumn]) -> list[tuple[Header, ...]]:
    by_record = zip(*map(_headers, columns), strict=True)
    if all(all(column.texts) for column in columns):
        return list(by_record)
    return [tuple(header for header in headers if header[1] is not None) for headers in by_record]


def _headers(column: HeaderColumn) -> Iterable[tuple[str, Any]]:
    name, texts = column
    if column.is_constant:  # queued records then share one object
        return repeat((name, texts[0]), len(texts))
    return zip(repeat(name), texts)


def _framed_pieces(column: HeaderColumn) -> list[Iterable[bytes]]:
    """Return columns of bytes which, joined, give each record's name and value with lengths."""
    name, count = framed(column.name), len(column.texts)
    texts: Sequence[Any] = column.texts
    if column.is_constant:
        return [repeat(name + framed(texts[0]), count)]
    if not all(texts):
        return [[b"" if text is None else name + framed(text) for text in texts]]
    values = list(map(str.encode, texts))
    return [repeat(name, count), map(VARINTS.__getitem__, map(len, values)), values]
