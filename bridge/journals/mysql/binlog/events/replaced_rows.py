"""Find a new event that the binary log shows as an update of an older row.

`REPLACE` deletes the row that has the same unique key, and inserts the new one. But the server logs
both as one update, and so it does for ``INSERT … ON DUPLICATE KEY UPDATE``. The log cannot tell
these from an UPDATE that renumbers published rows. So a row with a new event id is parked.
"""

import zlib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from io import BytesIO

from bridge.journals.mysql.binlog.events import kinds
from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.table_map import logged_columns
from bridge.journals.mysql.binlog.events.values import Value, ValueReader, skipper, value_reader
from bridge.journals.mysql.binlog.events.wire import (
    BinlogEvent,
    Body,
    skip_to_bitmaps,
)

__all__ = ["ReplacedRows"]

_MAX_ID_BYTES = 65_536
_TWO_BYTES = b"\xfc"
"""Starts a packed integer of two bytes."""

_Image = Sequence[tuple[bool, ValueReader]]
"""For each column in a row image: whether it is the event id, and how to read or skip it."""


class ReplacedRows:
    """Compares the event id before and after each update of one table.

    Args:
        charsets: of the server, by the id of a collation.
    """

    def __init__(self, id_column: str, charsets: Mapping[int, str], *, is_mariadb: bool) -> None:
        self.id_column = id_column
        self._charsets = charsets
        self._is_mariadb = is_mariadb
        self._described: tuple[bytes, bytes, bytes] | None = None
        self._images: tuple[_Image, _Image] = ((), ())

    def as_insert(self, event: BinlogEvent, description: bytes) -> BinlogEvent | None:
        """Return an insert of the rows that got another event id; None if none did.

        The arguments are as for `RowDecoder.rows`, which can read the result. An update that
        cannot be decoded does not count. An insert of that table stops the relay.
        """
        try:
            body, end = event.body, event.end
            bitmap_bytes = skip_to_bitmaps(event)
            bitmaps = body.read(bitmap_bytes), body.read(bitmap_bytes)
            before, after = self._images_of(description, *bitmaps)
            if not all(any(is_id for is_id, _ in image) for image in (before, after)):
                return None
            if event.kind in kinds.COMPRESSED_ROWS:
                body = inflated = InflatedBody(body.read, end - body.tell())
                end = inflated.end
            rows = _rows_with_new_id(body, end, before, after)
        except ValueError, LookupError, zlib.error:
            return None
        if not rows:
            return None
        columns = (bitmap_bytes * 8).to_bytes(2, "little")
        data = bytes(event.post_header - 6) + _TWO_BYTES + columns + bitmaps[1] + rows
        return replace(event, kind=kinds.WRITE_ROWS_V1, body=BytesIO(data), end=len(data))

    def _images_of(self, description: bytes, before: bytes, after: bytes) -> tuple[_Image, _Image]:
        """Return the columns of a row's two images, from their bitmaps."""
        if self._described != (description, before, after):
            self._images = self._image(description, before), self._image(description, after)
            self._described = (description, before, after)
        return self._images

    def _image(self, description: bytes, bitmap: bytes) -> _Image:
        columns = logged_columns(description, self._charsets, is_mariadb=self._is_mariadb)
        present = int.from_bytes(bitmap, "little")
        return [
            (True, value_reader(column, _MAX_ID_BYTES, is_id=False))
            if column.name.lower() == self.id_column.lower()
            else (False, skipper(column))
            for index, column in enumerate(columns)
            if present >> index & 1
        ]


def _rows_with_new_id(body: Body, end: int, before: _Image, after: _Image) -> bytes:
    """Read pairs of row images, and return the second of each pair that has two event ids."""
    rows = bytearray()
    while body.tell() < end:
        old_id, image = _id_in(body, before), _Recorded(body)
        if _id_in(image, after) != old_id:
            rows += image.data
    return bytes(rows)


class _Recorded:
    """A `Body` that keeps the bytes that were read or skipped."""

    def __init__(self, body: Body) -> None:
        self._body = body
        self.data = bytearray()

    def read(self, size: int, /) -> bytes:
        data = self._body.read(size)
        self.data += data
        return data

    def seek(self, size: int, _whence: int, /) -> int:
        self.read(size)
        return self.tell()

    def tell(self) -> int:
        return self._body.tell()


def _id_in(body: Body, image: _Image) -> Value:
    """Read one row image, and return its event id."""
    event_id: Value = None
    nulls = int.from_bytes(body.read((len(image) + 7) // 8), "little")
    for index, (is_id, read) in enumerate(image):
        value = None if nulls >> index & 1 else read(body)
        event_id = value if is_id else event_id
    return event_id
