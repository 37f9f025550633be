"""Read the rows of a small event in one loop, if their values need no conversion.

The result is that of the readers in `values`, which cost several calls for each value.
"""

import struct
from collections.abc import Callable, Collection, Sequence
from typing import Any

from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn

__all__ = ["Field", "plain_fields", "plain_values"]

_Unpack = Callable[[bytes, int], tuple[Any, ...]]

Field = tuple[int, _Unpack, int, bool]
"""Where a value goes, how to read its fixed part, that part's size, and whether it is a length."""

_UNSIGNED = {1: "<B", 2: "<H", 4: "<I", 8: "<Q"}
_WRONG_LENGTH = "its length does not match the types of its columns"


def plain_fields(
    columns: Sequence[LoggedColumn], slots: Sequence[int], *, integers: Collection[int], unread: int
) -> list[Field] | None:
    """Return how to read these columns; None unless all that are read are plain.

    Args:
        slots: for each column, where its value goes.
        integers: the slots for integers; the others are for bytes.
        unread: the slot of the columns that are skipped.
    """
    fields: list[Field] = []
    for column, slot in zip(columns, slots, strict=True):
        size, unpack = column.size, None
        if column.has_length and (slot == unread or (slot not in integers and _is_plain(column))):
            unpack = struct.Struct(_UNSIGNED[size]).unpack_from if size != 3 else _three_bytes
        elif slot == unread:
            unpack = struct.Struct(f"{size}s").unpack_from
        elif slot in integers and (code := _integer_format(column)):
            unpack = struct.Struct(code).unpack_from
        if unpack is None:
            return None
        fields.append((slot, unpack, size, column.has_length))
    return fields


def plain_values(data: bytes, fields: Sequence[Field], width: int) -> list[list[Any]]:
    """Return `width` values for each row in `data`; None for NULL. The last is the row's end.

    Raises:
        ValueError: the fields do not describe the data.
    """
    rows, at, end = [], 0, len(data)
    null_bytes = (len(fields) + 7) // 8
    last_nulls, present = 0, fields
    try:
        while at < end:
            nulls = data[at] if null_bytes == 1 else _little(data[at : at + null_bytes])
            at += null_bytes
            values: list[Any] = [None] * width
            if nulls != last_nulls:
                last_nulls, present = nulls, _not_null(fields, nulls)
            for slot, unpack, size, has_length in present:
                [value] = unpack(data, at)
                at += size
                values[slot] = data[at : (at := at + value)] if has_length else value
            values[-1] = at
            rows.append(values)
    except struct.error:
        raise ValueError(_WRONG_LENGTH) from None
    if at != end:
        raise ValueError(_WRONG_LENGTH)
    return rows


def _not_null(fields: Sequence[Field], nulls: int) -> Sequence[Field]:
    return [field for bit, field in enumerate(fields) if not nulls >> bit & 1]


def _is_plain(column: LoggedColumn) -> bool:
    is_padded = column.charset == "binary" and column.padded_to
    return column.kind is ColumnKind.STRING and column.charset != "latin1" and not is_padded


def _integer_format(column: LoggedColumn) -> str | None:
    code = _UNSIGNED.get(column.size) if column.kind is ColumnKind.INTEGER else None
    return code and (code if column.unsigned else code.lower())


def _three_bytes(data: bytes, at: int) -> tuple[int]:
    return (_little(data[at : at + 3]),)


def _little(data: bytes) -> int:
    return int.from_bytes(data, "little")
