"""Detect a new event that the binary log shows as an update of an older row.

`REPLACE` deletes the row that has the same unique key, and inserts the new one. But the server logs
both as one update, and so it does for ``INSERT … ON DUPLICATE KEY UPDATE``. The log cannot tell
these from an UPDATE that renumbers published rows, so the row is reported, and not published.
"""

import zlib
from collections.abc import Mapping, Sequence

from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.table_map import logged_columns
from bridge.journals.mysql.binlog.events.values import Value, ValueReader, skipper, value_reader
from bridge.journals.mysql.binlog.events.wire import (
    BinlogEvent,
    Body,
    skip_to_bitmaps,
)

__all__ = ["UPDATE_ROWS", "ReplacedRows"]

UPDATE_ROWS = (24, 31, 167, 170)
"""The types of events. MySQL's partial update of JSON is not among them: no REPLACE causes it."""

_WITH_EXTRA_DATA = (31, 170)
_COMPRESSED = (167, 170)
_MAX_ID_BYTES = 65_536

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

    def has_new_id(self, event: BinlogEvent, description: bytes) -> bool:
        """Return whether an update gives a row another event id; arguments as for `RowDecoder`.

        An update that cannot be decoded does not count. An insert of that table stops the relay.
        """
        try:
            before, after = self._read_header(event, description)
            if not all(any(is_id for is_id, _ in image) for image in (before, after)):
                return False
            body, end = event.body, event.end
            if event.kind in _COMPRESSED:
                body = inflated = InflatedBody(body.read, end - body.tell())
                end = inflated.end
            while body.tell() < end:
                if _id_in(body, before) != _id_in(body, after):
                    return True
        except (ValueError, LookupError, zlib.error):
            pass
        return False

    def _read_header(self, event: BinlogEvent, description: bytes) -> tuple[_Image, _Image]:
        """Skip to the first row, and return the columns of its two images."""
        body = event.body
        bitmap_bytes = skip_to_bitmaps(event, has_extra_data=event.kind in _WITH_EXTRA_DATA)
        before, after = body.read(bitmap_bytes), body.read(bitmap_bytes)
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


def _id_in(body: Body, image: _Image) -> Value:
    """Read one row image, and return its event id."""
    event_id: Value = None
    nulls = int.from_bytes(body.read((len(image) + 7) // 8), "little")
    for index, (is_id, read) in enumerate(image):
        value = None if nulls >> index & 1 else read(body)
        event_id = value if is_id else event_id
    return event_id
