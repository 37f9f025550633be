"""Print MySQL's binary JSON as the server does, so that the log and the table give one payload.

The document is decoded as Latin-1 once, and the result is encoded so too. That keeps every byte of
a string, which is then only sliced and escaped.
"""

import struct
from base64 import encodebytes
from functools import lru_cache
from json.encoder import encode_basestring

from bridge.journals.mysql.binlog.events.scalars import (
    PLAIN_DOUBLES,
    datetime_text,
    decimal_text,
    double_text,
)

__all__ = ["json_text"]

_LARGE_OBJECT, _LARGE_ARRAY, _LITERAL, _INT16, _DOUBLE, _STRING, _OPAQUE = 1, 3, 4, 5, 11, 12, 15
_INTEGERS = {kind: struct.Struct(f"<{code}") for kind, code in enumerate("hHiIqQ", start=_INT16)}
_LITERALS = ("null", "true", "false")
_DOUBLE_AT = struct.Struct("<d").unpack_from
_PLAIN_FROM = 1e-4  # Python prints a smaller double with an exponent

_CACHED_KEY_BYTES = 1_024
_CACHED_OBJECTS = 1_024
"""An application's documents have few sets of keys, so each set is printed once."""


class _Layout:
    """The start of a container: a count and a size, then an entry for each key and each value.

    Attributes:
        key_entry: the offset of a key, and its length.
        value_entry: the type of a value, and its offset.
        inlined: the types whose values take the place of the offset.
    """

    def __init__(self, offset: str, inlined: range) -> None:
        self.header = struct.Struct(f"<{offset}{offset}")
        self.key_entry = struct.Struct(f"<{offset}H")
        self.value_entry = struct.Struct(f"<B{offset}")
        # A structure's own attribute takes longer to get.
        self.header_bytes = self.header.size
        self.key_bytes = self.key_entry.size
        self.value_bytes = self.value_entry.size
        self.inlined = inlined


_SMALL, _LARGE = _Layout("H", range(4, 7)), _Layout("I", range(4, 9))
_LAYOUTS = (_SMALL, _LARGE, _SMALL, _LARGE)
"""By type: the objects, then the arrays."""

# Column types in an opaque value.
_TIMESTAMP, _DATE, _TIME, _DATETIME, _VAR_STRING, _DECIMAL = 7, 10, 11, 12, 253, 246


def json_text(data: bytes) -> bytes:
    """Return a column's value in UTF-8; raise `ValueError` or `LookupError` if it is malformed."""
    if not data:
        return b"null"
    try:
        return _value(data, data.decode("latin-1"), data[0], 1).encode("latin-1")
    except struct.error as e:
        raise ValueError(f"its JSON is malformed: {e}") from None


def _value(data: bytes, text: str, kind: int, at: int) -> str:
    if kind <= _LARGE_ARRAY:
        return _container(data, text, kind, at)
    if kind == _STRING:
        return _string(_sized(data, at))
    if kind == _LITERAL:
        return _LITERALS[data[at]]
    if kind == _DOUBLE:
        digits = double_text(*_DOUBLE_AT(data, at))
        return digits if "." in digits or "e" in digits else f"{digits}.0"
    if kind == _OPAQUE:
        return _opaque(data[at], _sized(data, at + 1))
    return str(*_INTEGERS[kind].unpack_from(data, at))


def _container(data: bytes, text: str, kind: int, start: int) -> str:
    """Print an object or an array. The usual members are printed here: a call costs as much."""
    layout = _LAYOUTS[kind]
    count, _ = layout.header.unpack_from(data, start)
    key_entries = value_entries = start + layout.header_bytes
    is_object = kind <= _LARGE_OBJECT
    if is_object:
        value_entries += count * layout.key_bytes
    end = value_entries + count * layout.value_bytes
    if end > len(data):
        raise ValueError("its JSON is cut off")
    values = []
    for member, offset in layout.value_entry.iter_unpack(data[value_entries:end]):
        at = start + offset
        if member == _STRING and (length := data[at]) < 0x80:
            values.append(encode_basestring(text[at + 1 : at + 1 + length]))
        elif member == _INT16 and offset < 0x8000:
            values.append(f"{offset}")
        elif member == _LITERAL:
            values.append(_LITERALS[offset & 0xFF])
        elif (
            member == _DOUBLE and _PLAIN_FROM <= (double := _DOUBLE_AT(data, at)[0]) < PLAIN_DOUBLES
        ):
            values.append(f"{double!r}")
        elif member <= _LARGE_ARRAY:
            values.append(_container(data, text, member, at))
        elif member in layout.inlined:
            values.append(_value(offset.to_bytes(4, "little"), "", member, 0))
        else:
            values.append(_value(data, text, member, at))
    if not is_object:
        return f"[{', '.join(values)}]"
    if not count:
        return "{}"
    # The keys follow the entries, in their order.
    offset, length = layout.key_entry.unpack_from(data, value_entries - layout.key_bytes)
    keys = text[end : start + offset + length]
    template = _cached_template if offset + length <= _CACHED_KEY_BYTES else _template
    return template(layout, data[key_entries:value_entries], keys, end - start) % tuple(values)


def _template(layout: _Layout, entries: bytes, keys: str, first: int) -> str:
    """Print an object with a placeholder for each value; `keys` starts at the offset `first`."""
    members = []
    for offset, length in layout.key_entry.iter_unpack(entries):
        key = keys[offset - first : offset - first + length]
        if len(key) < length:
            raise ValueError("its JSON has a key out of place")
        members.append(encode_basestring(key).replace("%", "%%") + ": %s")
    return "{" + ", ".join(members) + "}"


_cached_template = lru_cache(_CACHED_OBJECTS)(_template)


def _sized(data: bytes, at: int) -> bytes:
    """Return the bytes after a length that has seven bits in each of its bytes."""
    length, shift = data[at] & 0x7F, 7
    while data[at] & 0x80:
        at += 1
        length |= (data[at] & 0x7F) << shift
        shift += 7
    return data[at + 1 : at + 1 + length]


def _string(data: bytes) -> str:
    return encode_basestring(data.decode("latin-1"))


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
