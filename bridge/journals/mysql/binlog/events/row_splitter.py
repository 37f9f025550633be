"""Cut logged rows that are in memory into their values, in one loop.

The values stay as they are logged, so that a whole column can be converted at once.
"""

from collections.abc import Sequence
from typing import NamedTuple

from bridge.journals.mysql.binlog.events.table_map import LoggedColumn

__all__ = ["WRONG_LENGTH", "RowSplitter", "SplitRows"]

WRONG_LENGTH = "its length does not match the types of its columns"

_NULL = 0


class SplitRows(NamedTuple):
    """Some rows as they are logged.

    Attributes:
        values: those of each column, without their lengths; None for NULL.
        images: the bytes of each row.
    """

    values: list[list[bytes | None]]
    images: list[bytes]


class RowSplitter:
    """Splits rows that have these columns."""

    def __init__(self, columns: Sequence[LoggedColumn]) -> None:
        # The bytes of a value's length; or, negated, those of a value that has a fixed size.
        self._widths = [column.size if column.has_length else -column.size for column in columns]
        self._bitmap_bytes = (len(columns) + 7) // 8
        self._no_nulls = bytes(self._bitmap_bytes)

    def split(self, data: bytes) -> SplitRows:
        """Return the rows in `data`; raise `ValueError` if the columns do not describe them."""
        values: list[bytes | None] = []
        images: list[bytes] = []
        at, end, bitmap_bytes = 0, len(data), self._bitmap_bytes
        nulls, widths = self._no_nulls, self._widths
        try:
            while at < end:
                row = at
                at += bitmap_bytes
                if data[row:at] != nulls:
                    nulls = data[row:at]
                    widths = self._widths_with(nulls)
                for width in widths:
                    if width == 1:
                        start = at + 1
                        at = start + data[at]
                    elif width == 2:
                        start = at + 2
                        at = start + data[at] + 256 * data[at + 1]
                    elif width > 2:
                        start = at + width
                        at = start + int.from_bytes(data[at:start], "little")
                    elif width == _NULL:
                        values.append(None)
                        continue
                    else:
                        start = at
                        at -= width
                    values.append(data[start:at])
                images.append(data[row:at])
        except IndexError:
            raise ValueError(WRONG_LENGTH) from None
        if at != end:
            raise ValueError(WRONG_LENGTH)
        count = len(widths)
        return SplitRows([values[first::count] for first in range(count)], images)

    def _widths_with(self, nulls: bytes) -> list[int]:
        bits = int.from_bytes(nulls, "little")
        return [_NULL if bits >> at & 1 else width for at, width in enumerate(self._widths)]
