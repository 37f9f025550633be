"""Print MySQL's binary JSON as the server does, so that the log and the table give one payload."""

import struct
from base64 import encodebytes
from json.encoder import encode_basestring

from bridge.journals.mysql.binlog.events.scalars import datetime_text, decimal_text, double_text

__all__ = ["json_text"]

_LARGE_OBJECT, _LARGE_ARRAY, _LITERAL, _DOUBLE, _STRING, _OPAQUE = 1, 3, 4, 11, 12, 15
_INTEGERS = {5: "<h", 6: "<H", 7: "<i", 8: "<I", 9: "<q", 10: "<Q"}
_LITERALS = ("null", "true", "false")
_INLINED = {2: frozenset({4, 5, 6}), 4: frozenset({4, 5, 6, 7, 8})}
"""By the size of an offset: the types whose values take its place."""

# Column types in an opaque value.
_TIMESTAMP, _DATE, _TIME, _DATETIME, _VAR_STRING, _DECIMAL = 7, 10, 11, 12, 253, 246


def json_text(data: bytes) -> bytes:
    """Return a column's value in UTF-8; raise `ValueError` or `LookupError` if it is malformed."""
    try:
        return _value(data, data[0], 1).encode("utf-8", "surrogateescape") if data else b"null"
    except struct.error as e:
        raise ValueError(f"its JSON is malformed: {e}") from None


def _value(data: bytes, kind: int, at: int) -> str:
    if kind == _STRING:
        return _string(_sized(data, at))
    if kind <= _LARGE_ARRAY:
        return _container(data, kind, at)
    if kind == _LITERAL:
        return _LITERALS[data[at]]
    if kind == _DOUBLE:
        text = double_text(*struct.unpack_from("<d", data, at))
        return text if "." in text or "e" in text else f"{text}.0"
    if kind == _OPAQUE:
        return _opaque(data[at], _sized(data, at + 1))
    return str(*struct.unpack_from(_INTEGERS[kind], data, at))


def _container(data: bytes, kind: int, start: int) -> str:
    """Print a count and a size, entries for the keys and the values, and what they point to."""
    code, size = ("I", 4) if kind in (_LARGE_OBJECT, _LARGE_ARRAY) else ("H", 2)
    [count] = struct.unpack_from(f"<{code}", data, start)
    at, is_object = start + 2 * size, kind <= _LARGE_OBJECT
    keys, values = [], []
    for _ in range(count if is_object else 0):
        offset, length = struct.unpack_from(f"<{code}H", data, at)
        keys.append(_string(data[start + offset : start + offset + length]))
        at += size + 2
    for _ in range(count):
        member, offset = struct.unpack_from(f"<B{code}", data, at)
        values.append(_value(data, member, at + 1 if member in _INLINED[size] else start + offset))
        at += size + 1
    if is_object:
        return "{" + ", ".join(map(": ".join, zip(keys, values, strict=True))) + "}"
    return "[" + ", ".join(values) + "]"


def _sized(data: bytes, at: int) -> bytes:
    """Return the bytes after a length that has seven bits in each of its bytes."""
    length, shift = data[at] & 0x7F, 7
    while data[at] & 0x80:
        at += 1
        length |= (data[at] & 0x7F) << shift
        shift += 7
    return data[at + 1 : at + 1 + length]


def _string(data: bytes) -> str:
    return encode_basestring(data.decode("utf-8", "surrogateescape"))


def _opaque(kind: int, data: bytes) -> str:
    """Print a SQL value, as `JSON_OBJECT` stores it."""
    if kind == _DECIMAL:
        return decimal_text(data[2:], data[0] - data[1], data[1])
    if kind == _VAR_STRING:
        return _string(data)
    if kind not in (_TIMESTAMP, _DATE, _TIME, _DATETIME):
        return _string(b"base64:type%d:%b" % (kind, encodebytes(data).rstrip()))
    packed = int.from_bytes(data, "little", signed=True)
    whole, micros = divmod(abs(packed), 2**24)
    text = datetime_text(whole)
    if kind == _TIME:
        text = f"{'-' * (packed < 0)}{whole >> 12:02}{text[-6:]}"
    return f'"{text[:10]}"' if kind == _DATE else f'"{text}.{micros:06}"'
