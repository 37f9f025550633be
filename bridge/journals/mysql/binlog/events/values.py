"""Read one value of a logged row, as the integer or the UTF-8 bytes that a query would return."""

import uuid
import zlib
from codecs import charmap_decode
from collections.abc import Callable
from functools import partial
from io import SEEK_CUR, BytesIO
from typing import NamedTuple

from bridge.journals.mysql.binlog.events.binary_json import json_text
from bridge.journals.mysql.binlog.events.scalars import scalar_text
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn
from bridge.journals.mysql.binlog.events.wire import Body

__all__ = [
    "CHARSETS",
    "Converter",
    "Value",
    "ValueReader",
    "Withheld",
    "converter",
    "skipper",
    "value_reader",
]

CHARSETS = frozenset({"utf8mb4", "utf8mb3", "utf8", "ascii", "latin1", "binary"})

# MySQL's latin1 is Windows-1252 with control characters where that has none.
_LATIN1 = "".join(bytes([n]).decode("cp1252", "ignore") or chr(n) for n in range(256))
_RAW_DEFLATE = 0x08
_LENGTH_BYTES = 0x07


class Withheld(NamedTuple):
    """A value that was skipped because of its size in bytes."""

    size: int


Value = int | bytes | Withheld | None
ValueReader = Callable[[Body], Value]
Converter = Callable[[bytes], Value]


def skipper(column: LoggedColumn) -> ValueReader:
    """Return a function that skips a value."""
    size, has_length = column.size, column.has_length

    def skip(body: Body) -> None:
        body.seek(int.from_bytes(body.read(size), "little") if has_length else size, SEEK_CUR)

    return skip


def value_reader(column: LoggedColumn, limit: int, *, is_id: bool) -> ValueReader:
    """Return a function that reads a value, unless it has more than `limit` bytes.

    Raises:
        ValueError: values of this column cannot be decoded.
    """
    convert, size = converter(column, limit, is_id=is_id), column.size
    if not column.has_length:
        return lambda body: _converted(body.read(size), convert)
    read = _within
    if column.kind is ColumnKind.COMPRESSED:  # its header shows whether to skip it
        read, convert = _uncompressed, _string_converter(column, is_id=is_id)

    def read_with_length(body: Body) -> Value:
        length = int.from_bytes(body.read(size), "little")
        return _converted(read(body, length, limit), convert)

    return read_with_length


def converter(column: LoggedColumn, limit: int, *, is_id: bool) -> Converter | None:
    """Return the function from a value's logged bytes to the value; None if they are the same.

    Args:
        limit: a compressed value that has more bytes is withheld.

    Raises:
        ValueError: values of this column cannot be decoded.
    """
    if column.kind is ColumnKind.OTHER:
        raise ValueError(f"column {column.name} is {column.type_name}, which is not read")
    if column.charset not in CHARSETS:
        raise ValueError(f"column {column.name} has the character set {column.charset}")
    convert = _string_converter(column, is_id=is_id)
    match column.kind:
        case ColumnKind.INTEGER:
            return partial(int.from_bytes, byteorder="little", signed=not column.unsigned)
        case ColumnKind.BIT:
            return partial(int.from_bytes, byteorder="big")
        case ColumnKind.SCALAR:
            return lambda data: scalar_text(column.type_name, column.digits, data).encode()
        case ColumnKind.ENUM:
            labels = [_converted(label, convert) for label in column.labels]
            return lambda data: labels[int.from_bytes(data, "little")]
        case ColumnKind.COMPRESSED:
            return lambda data: _converted(_uncompressed(BytesIO(data), len(data), limit), convert)
    return convert


def _converted(data: bytes | Withheld, convert: Converter | None) -> Value:
    return data if convert is None or isinstance(data, Withheld) else convert(data)


def _string_converter(column: LoggedColumn, *, is_id: bool) -> Converter | None:
    if column.kind is ColumnKind.JSON:
        return json_text
    if column.charset == "latin1":
        return lambda data: charmap_decode(data, "strict", _LATIN1)[0].encode()
    width = column.padded_to
    if column.charset != "binary" or not width:
        return None
    if is_id and width == 16:
        return lambda data: str(uuid.UUID(bytes=data.ljust(width, b"\0"))).encode()
    return lambda data: data.ljust(width, b"\0")


def _within(body: Body, length: int, limit: int) -> bytes | Withheld:
    if length <= limit:
        return body.read(length)
    body.seek(length, SEEK_CUR)
    return Withheld(length)


def _uncompressed(body: Body, length: int, limit: int) -> bytes | Withheld:
    """Read a value of MariaDB's COMPRESSED: a header byte, the original length, deflated data."""
    if not length:
        return b""
    header = body.read(1)[0]
    if not header:  # stored uncompressed
        return _within(body, length - 1, limit)
    original = int.from_bytes(body.read(header & _LENGTH_BYTES), "big")
    left = length - 1 - (header & _LENGTH_BYTES)
    if original > limit:
        body.seek(left, SEEK_CUR)
        return Withheld(original)
    window = -zlib.MAX_WBITS if header & _RAW_DEFLATE else zlib.MAX_WBITS
    return zlib.decompress(body.read(left), window)
