"""A record's key, value and headers in Kafka's message format 2.

These fields end a record, and do not depend on its batch. So the copies of an event share them.

https://kafka.apache.org/documentation/#record
"""

from collections.abc import Callable, Sequence
from typing import Any

__all__ = [
    "RECORD_OVERHEAD",
    "VARINTS",
    "SmallKeyCache",
    "batch_size",
    "framed",
    "framed_headers",
    "record_fields",
    "varint",
    "with_header",
]

_BATCH_OVERHEAD = 61
"""The size of a record batch's header."""

RECORD_OVERHEAD = _BATCH_OVERHEAD + 34
"""Adds the maximum size of a record's own fields: lengths, attributes, deltas, header count."""

_Header = tuple[str, str | bytes | None]
_NULL = b"\x01"  # the length -1
_TWO_BYTES = range(-8192, 8192)


class SmallKeyCache[T](dict[int, T]):
    """A function of an integer, with the results for small ones kept: a look-up beats any call."""

    def __init__(self, compute: Callable[[int], T]) -> None:
        self._compute = compute

    def __missing__(self, number: int) -> T:
        found = self._compute(number)
        if number in _TWO_BYTES:
            self[number] = found
        return found


def varint(number: int) -> bytes:
    """Encode a signed 64-bit number as a zigzag varint."""
    rest, groups = (number << 1) ^ (number >> 63), []
    while rest > 0x7F:
        groups.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes((*groups, rest))


VARINTS = SmallKeyCache(varint)
_VARINT_TEXTS = SmallKeyCache(lambda number: varint(number).decode("ascii", "surrogateescape"))


def framed(value: str | bytes | None) -> bytes:
    """Return a value with its length before it."""
    if value is None:
        return _NULL
    data = value.encode() if isinstance(value, str) else value
    return b"".join((VARINTS[len(data)], data))


def record_fields(key: bytes | None, value: bytes | None, headers: Sequence[_Header]) -> bytes:
    """Return the fields of any record."""
    return b"".join((framed(key), framed(value), VARINTS[len(headers)], framed_headers(headers)))


def batch_size(fields: bytes) -> int:
    """Return the size of an uncompressed batch of just the record with these fields."""
    body = 3 + len(fields)  # the attributes, and the deltas of time and offset, take a byte each
    return _BATCH_OVERHEAD + len(varint(body)) + body


def with_header(fields: bytes, header: _Header) -> bytes:
    """Append a header to the fields of a record."""
    at = 0
    for _ in ("key", "value"):
        size, at = _read_varint(fields, at)
        at += max(0, size)
    count, end = _read_varint(fields, at)
    return b"".join((fields[:at], VARINTS[count + 1], fields[end:], *map(framed, header)))


def framed_headers(headers: Sequence[Any]) -> bytes:
    """Return the names and values of headers, each with its length before it."""
    size = _VARINT_TEXTS
    try:  # ASCII strings, as nearly all are, can be encoded together
        parts = [f"{size[len(n)]}{n}{size[len(v)]}{v}" for n, v in headers if type(v) is str]
        if len(parts) == len(headers):
            return "".join(parts).encode("ascii", "surrogateescape")
    except UnicodeEncodeError:
        pass
    return b"".join([framed(part) for header in headers for part in header])


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the number at an index, and the index after it."""
    number = shift = 0
    while True:
        number |= (data[at] & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if data[at - 1] <= 0x7F:
            return (number >> 1) ^ -(number & 1), at
