"""Read one value of a logged row, as the integer or the UTF-8 bytes that a query would return."""

import uuid
import zlib
from codecs import charmap_decode
from collections.abc import Callable
from io import SEEK_CUR
from typing import NamedTuple

from bridge.journals.mysql.binlog.events.binary_json import json_text
from bridge.journals.mysql.binlog.events.scalars import scalar_text
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn
from bridge.journals.mysql.binlog.events.wire import Body

__all__ = ["CHARSETS", "Value", "ValueReader", "Withheld", "skipper", "value_reader"]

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
    if column.kind is ColumnKind.OTHER:
        raise ValueError(f"column {column.name} is {column.type_name}, which is not read")
    if column.charset not in CHARSETS:
        raise ValueError(f"column {column.name} has the character set {column.charset}")
    size, signed = column.size, not column.unsigned
    if column.kind is ColumnKind.INTEGER:
        return lambda body: int.from_bytes(body.read(size), "little", signed=signed)
    if column.kind is ColumnKind.BIT:
        return lambda body: int.from_bytes(body.read(size), "big")
    if column.kind is ColumnKind.SCALAR:
        return lambda body: scalar_text(column.type_name, column.digits, body.read(size)).encode()
    convert = _converter(column, is_id=is_id)

    def read(body: Body) -> Value:
        number = int.from_bytes(body.read(size), "little")
        data: bytes | Withheld
        if column.kind is ColumnKind.ENUM:
            data = column.labels[number]
        elif column.kind is ColumnKind.COMPRESSED:
            data = _uncompressed(body, number, limit)
        else:
            data = _within(body, number, limit)
        return data if convert is None or isinstance(data, Withheld) else convert(data)

    return read


def _converter(column: LoggedColumn, *, is_id: bool) -> Callable[[bytes], bytes] | None:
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
