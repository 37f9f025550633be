"""A table map event: the names, types and character sets of the rows that follow it."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from io import BytesIO

from bridge.journals.mysql.binlog.events.scalars import decimal_size
from bridge.journals.mysql.binlog.events.wire import packed_integer

__all__ = ["ColumnKind", "LoggedColumn", "logged_columns", "logged_name"]


class ColumnKind(Enum):
    """How a value is decoded; SCALAR as the server prints it. OTHER can only be skipped."""

    INTEGER = auto()
    STRING = auto()
    COMPRESSED = auto()
    ENUM = auto()
    JSON = auto()
    BIT = auto()
    SCALAR = auto()
    OTHER = auto()


@dataclass
class LoggedColumn:
    """A column as the log describes it.

    Attributes:
        type_name: for messages.
        size: bytes of a value, or of the length before it if `has_length`.
        padded_to: width of a CHAR or BINARY, whose padding is not logged; else 0.
        labels: of an ENUM, in its character set.
        digits: of a DECIMAL, before and after the point; of a time, 0 and those of its fraction.
    """

    type_name: str
    kind: ColumnKind
    size: int
    has_length: bool = False
    padded_to: int = 0
    name: str = ""
    unsigned: bool = False
    charset: str = "binary"
    labels: list[bytes] = field(default_factory=list)
    digits: tuple[int, int] = (0, 0)


_INTEGERS = {1: 1, 2: 2, 9: 3, 3: 4, 8: 8}
_FIXED = {7: ("TIMESTAMP", 4), 10: ("DATE", 3), 11: ("TIME", 3), 12: ("DATETIME", 8)}
_FIXED |= {6: ("NULL", 0), 13: ("YEAR", 1), 14: ("DATE", 3)}
_WITH_FRACTION = {17: ("TIMESTAMP", 4), 18: ("DATETIME", 5), 19: ("TIME", 3)}
_FLOATS = {4: "FLOAT", 5: "DOUBLE"}
_VARCHARS = {15: ColumnKind.STRING, 253: ColumnKind.STRING, 141: ColumnKind.COMPRESSED}
_BLOBS = {
    252: ("BLOB", ColumnKind.STRING),
    140: ("BLOB", ColumnKind.COMPRESSED),
    245: ("JSON", ColumnKind.JSON),
    255: ("GEOMETRY", ColumnKind.OTHER),
}
_BIT, _DECIMAL, _ENUM, _SET, _CHAR = 16, 246, 247, 248, 254
_HAVE_SIGN = frozenset({"INTEGER", "FLOAT", "DOUBLE", "DECIMAL", "YEAR"})

# Fields of the optional metadata.
_SIGNEDNESS, _NAMES, _ENUM_LABELS = 1, 4, 6
_STRING_CHARSETS, _ENUM_CHARSETS = (2, 3), (10, 11)


def logged_name(table: tuple[str, str]) -> bytes:
    """Return a database's and a table's name as a table map has them."""
    return b"".join(bytes([len(name)]) + name + b"\0" for name in map(str.encode, table))


def logged_columns(
    description: bytes, charsets: Mapping[int, str], *, is_mariadb: bool
) -> list[LoggedColumn]:
    """Parse a table map from after the table's name.

    Args:
        charsets: by the id of a collation.

    Raises:
        ValueError: it lacks the columns' names, or has a type whose length is not known.
    """
    body = BytesIO(description)
    types = body.read(packed_integer(body))
    details = BytesIO(body.read(packed_integer(body)))
    body.read((len(types) + 7) // 8)  # which columns may be NULL
    fields: dict[int, bytes] = {}
    while key := body.read(1):
        fields[key[0]] = body.read(packed_integer(body))
    if _NAMES not in fields:
        raise ValueError("its columns have no names (binlog_row_metadata is not FULL)")
    names = BytesIO(fields[_NAMES])
    columns = []
    for code in types:
        name = names.read(packed_integer(names)).decode("utf-8", "replace")
        column = _column(code, details)
        if column is None:
            raise ValueError(f"column {name} has the unknown type {code}")
        column.name = name
        columns.append(column)
    signs = "".join(f"{byte:08b}" for byte in fields.get(_SIGNEDNESS, b""))
    for column, sign in zip((c for c in columns if c.type_name in _HAVE_SIGN), signs, strict=False):
        column.unsigned = sign == "1"
    strings = {"CHAR", "VARCHAR", "BLOB", *(["GEOMETRY"] if is_mariadb else [])}
    for kinds, keys in ((strings, _STRING_CHARSETS), ({"ENUM", "SET"}, _ENUM_CHARSETS)):
        chosen = [column for column in columns if column.type_name in kinds]
        for column, id_ in zip(chosen, _collations(fields, keys, len(chosen)), strict=True):
            column.charset = charsets.get(id_, f"of collation {id_}")
    labels = BytesIO(fields.get(_ENUM_LABELS, b""))
    for column in columns:
        if column.kind is ColumnKind.ENUM:
            count = packed_integer(labels)
            column.labels = [b"", *(labels.read(packed_integer(labels)) for _ in range(count))]
    return columns


def _column(code: int, details: BytesIO) -> LoggedColumn | None:
    """Return a column of this type, and consume the type's details; None for an unknown type."""
    if code in _INTEGERS:
        return LoggedColumn("INTEGER", ColumnKind.INTEGER, _INTEGERS[code])
    if code in _VARCHARS:
        width = int.from_bytes(details.read(2), "little")
        return LoggedColumn("VARCHAR", _VARCHARS[code], 1 + (width > 255), has_length=True)
    if code in _BLOBS:
        return LoggedColumn(*_BLOBS[code], details.read(1)[0], has_length=True)
    if code == _CHAR:
        return _char_column(*details.read(2))
    return _fixed_column(code, details)


def _char_column(real_type: int, low: int) -> LoggedColumn:
    if real_type == _ENUM:
        return LoggedColumn("ENUM", ColumnKind.ENUM, low)
    if real_type == _SET:
        return LoggedColumn("SET", ColumnKind.OTHER, low)
    width = low | (~real_type & 0x30) << 4  # the high bits are folded into the type
    return LoggedColumn(
        "CHAR", ColumnKind.STRING, 1 + (width > 255), has_length=True, padded_to=width
    )


def _fixed_column(code: int, details: BytesIO) -> LoggedColumn | None:
    if code in _FLOATS:
        return _scalar(_FLOATS[code], details.read(1)[0])
    if code in _WITH_FRACTION:
        (name, size), fraction = _WITH_FRACTION[code], details.read(1)[0]
        return _scalar(name, size + (fraction + 1) // 2, (0, fraction))
    if code == _BIT:
        bits, whole_bytes = details.read(2)
        return LoggedColumn("BIT", ColumnKind.BIT, whole_bytes + (bits > 0))
    if code == _DECIMAL:
        precision, scale = details.read(2)
        digits = precision - scale, scale
        return _scalar("DECIMAL", sum(map(decimal_size, digits)), digits)
    if code not in _FIXED:
        return None
    name, size = _FIXED[code]  # these times have an old format
    return _scalar(name, size) if name == "DATE" else LoggedColumn(name, ColumnKind.OTHER, size)


def _scalar(name: str, size: int, digits: tuple[int, int] = (0, 0)) -> LoggedColumn:
    kind = ColumnKind.OTHER if name in {"FLOAT", "TIME"} else ColumnKind.SCALAR
    return LoggedColumn(name, kind, size, digits=digits)


def _collations(fields: Mapping[int, bytes], keys: tuple[int, int], count: int) -> Sequence[int]:
    """Return the collations of some columns, logged as a default with exceptions or one by one."""
    with_default, one_by_one = keys
    if with_default not in fields:
        return list(_integers(fields.get(one_by_one, b"")))
    default, *pairs = _integers(fields[with_default])
    exceptions = dict(zip(pairs[::2], pairs[1::2], strict=True))
    return [exceptions.get(index, default) for index in range(count)]


def _integers(data: bytes) -> Iterator[int]:
    body = BytesIO(data)
    while body.tell() < len(data):
        yield packed_integer(body)
