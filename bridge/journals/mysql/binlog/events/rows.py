"""Decode binlog row events, by the table map that was logged with them.

Only the layout's columns are decoded, and a value over the limits for an event is skipped. The
values of `bridge` and `actor-ts` form raw rows as they are; `evaluation` maps all others.
"""

import hashlib
import zlib
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from functools import partial
from io import BytesIO
from typing import Any, NamedTuple
from weakref import WeakMethod

from bridge.core.model.limits import MAX_ID_BYTES, EventLimits, stand_in_id
from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.plain_values import Field, plain_fields, plain_values
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn, logged_columns
from bridge.journals.mysql.binlog.events.values import (
    Value,
    ValueReader,
    Withheld,
    skipper,
    value_reader,
)
from bridge.journals.mysql.binlog.events.wire import (
    WHOLE_BYTES,
    BinlogEvent,
    Body,
    skip_to_bitmaps,
)
from bridge.journals.shared.rows.mapper import usable_id
from bridge.journals.shared.rows.page_builder import Content
from bridge.journals.shared.rows.raw import RawFields, RawRow
from bridge.layouts import LAYOUTS, Layout

__all__ = [
    "SKIP_ENTRY",
    "LoggedRow",
    "RowDecoder",
    "RowImage",
    "RowValues",
    "UnreadableError",
    "UpdatedValues",
    "absent_column",
    "copied_columns",
]

SKIP_ENTRY = (
    "run `bridge init`, then `bridge cursors reanchor`: it publishes the later events, and those "
    "rows of this entry that are still in the table"
)

_KEY_AND_PAYLOAD = ("persistence_id", "sequence_nr", "payload", "tags")

_ID, _PAYLOAD, _UNREAD = 0, 2, 8
_NUMBERS = (1, 4)  # indexes of the sequence number and the time
_WRITE_ROWS_V2 = (30, 169)
_COMPRESSED_ROWS = (166, 169)
_MAX_HASHED_ID = 16_777_216  # a longer id is skipped, and counts as NULL
_INT64 = range(-(2**63), 2**63)


class UnreadableError(OperatorError):
    """The log does not show which rows were committed at some position, and never will."""


BinlogRow = tuple[RawRow, Content | None]
"""A raw row without its sort key, and its content unless all its values are small."""


RowImage = tuple[Sequence[LoggedColumn], bytes]
"""A whole row as it is logged, for the copy of a parked event: its columns, and its bytes."""


class RowValues(NamedTuple):
    """The values of a row's `columns`, which are those that the layout reads, and their bytes.

    `is_sent`: it was inserted with a poller's mark.
    """

    values: Sequence[Value]
    columns: Sequence[LoggedColumn]
    size: int
    image: RowImage | None = None
    is_sent: bool = False


class UpdatedValues(RowValues):
    """Those of a row that got another event id in an update, as `REPLACE` is logged."""

    __slots__ = ()


LoggedRow = BinlogRow | RowValues

# This runs for every event, and a named tuple's own constructor is twice as slow.
_new_values: Callable[[tuple[object, ...]], RowValues] = partial(tuple.__new__, RowValues)

_Renames = Callable[[], Generator[Mapping[str, str]]]


def copied_columns(layout: Layout) -> tuple[str, ...] | None:
    """Return the columns that form a raw row as they are; None if the layout needs SQL."""
    if layout.is_own:
        return (*_KEY_AND_PAYLOAD, "timestamp_ms", "event_type", "content_type", "metadata")
    return (*_KEY_AND_PAYLOAD, "timestamp") if layout == LAYOUTS["actor-ts"] else None


def absent_column(name: str) -> LoggedColumn:
    """Describe a column that was added after a row was logged."""
    return LoggedColumn("", ColumnKind.STRING, 0, name=name, charset="utf8mb4")


class RowDecoder:
    """Decodes the rows that were inserted into one table.

    Args:
        display_name: the journal's name in messages.
        charsets: of the server, by the id of a collation.
        table_columns: queries the names that the table's columns have now.

    Attributes:
        later_renames: yields the new column names of each ALTER TABLE after the current event. It
            is weak, because the method's object holds this decoder.
    """

    def __init__(
        self,
        layout: Layout,
        display_name: str,
        limits: EventLimits,
        charsets: Mapping[int, str],
        table_columns: Callable[[], Iterable[str]],
        *,
        is_mariadb: bool,
    ) -> None:
        self.later_renames: WeakMethod[_Renames] | None = None
        self._never_renamed: list[str] | None = None
        copied = copied_columns(layout)
        self._is_copied = copied is not None
        self._names = list(dict.fromkeys(name.lower() for name in copied or layout.names))
        self._addable = {name.lower() for name in layout.addable}
        self._table_columns = table_columns
        # The mark follows the event's columns, unless it is one of them. A row may predate it.
        self._mark = layout.sent
        marks = [layout.sent.column.lower()] if layout.sent else []
        self._read_names = list(dict.fromkeys([*self._names, *marks]))
        self._mark_slot = self._read_names.index(marks[0]) if marks else 0
        self._unread = _UNREAD if copied else len(self._read_names)
        self._columns: Sequence[LoggedColumn] = ()
        self._all_columns: Sequence[LoggedColumn] = ()
        self._kept_bytes = 0 if layout.sequence_nr else limits.payload_bytes + limits.metadata_bytes
        self._display_name = display_name
        self._naming_keys = layout.naming_keys
        self._limits = limits
        self._small = min(limits.payload_bytes, limits.metadata_bytes)
        self._charsets = charsets
        self._is_mariadb = is_mariadb
        self._described: tuple[bytes, bytes] | None = None
        self._readers: list[tuple[int, ValueReader]] = []
        self._fields: list[Field] | None = None
        self._plain_bytes = min(self._small, WHOLE_BYTES)

    def rows(
        self, event: BinlogEvent, description: bytes, *, decode: bool = True
    ) -> list[LoggedRow]:
        """Return the rows of a write rows event, whose body is positioned after the table's id.

        Args:
            description: the table map that precedes it, from after the table's name.
            decode: if False, only check the columns, and return no rows.

        Raises:
            UnreadableError: they cannot be decoded.
        """
        try:
            self._read_header(event, description)
            body, end = event.body, event.end
            if not decode:
                return []
            if event.kind in _COMPRESSED_ROWS:
                body = inflated = InflatedBody(body.read, end - body.tell())
                end = inflated.end
            fields = self._fields if end <= self._plain_bytes else None
            if not self._is_copied:
                return self._row_values(body, end, fields)
            if fields is None:
                return [self._row(values) for values in self._values(body, end)]
            found = plain_values(body.read(end - body.tell()), fields, _UNREAD + 1)
            return list(map(self._plain_row, found))
        except (ValueError, LookupError, zlib.error) as e:
            raise UnreadableError(
                f"journal {self._display_name}: a row in the binary log cannot be read: {e}",
                f"if a column was renamed, put its new name into {self._naming_keys} and start the "
                f"relay. Otherwise correct the table or the setting, and {SKIP_ENTRY}",
                code="log-unreadable",
            ) from None

    def _read_header(self, event: BinlogEvent, description: bytes) -> None:
        """Skip to the first row, and prepare for its columns."""
        bitmap_bytes = skip_to_bitmaps(event, has_extra_data=event.kind in _WRITE_ROWS_V2)
        present = event.body.read(bitmap_bytes)
        if self._described != (description, present):
            columns = logged_columns(description, self._charsets, is_mariadb=self._is_mariadb)
            self._rename(columns)
            logged = self._logged(columns, int.from_bytes(present, "little"))
            self._readers = [self._reader(column) for column in logged]
            slots = [at for at, _ in self._readers]
            integers: Collection[int] = _NUMBERS
            if not self._is_copied:
                self._all_columns = logged
                found = {column.name.lower(): column for column in logged}
                self._columns = [found.get(name) or absent_column(name) for name in self._names]
                read = zip(slots, logged, strict=True)
                integers = [at for at, column in read if not column.has_length]
            self._fields = plain_fields(logged, slots, integers=integers, unread=self._unread)
            self._described = (description, present)

    def _rename(self, columns: Sequence[LoggedColumn]) -> None:
        """Give the columns their later names, as far as the layout needs that."""
        logged = names = [column.name.lower() for column in columns]
        find = self.later_renames() if self.later_renames else None
        if find is None or set(self._names) <= set(logged) or logged == self._never_renamed:
            return
        with closing(find()) as statements:
            for renamed in statements:
                names = [renamed.get(name, name) for name in names]
                if set(self._names) <= set(names):
                    for column, name in zip(columns, names, strict=True):
                        column.name = name
                    return
        self._never_renamed = logged

    def _values(self, body: Body, end: int) -> Iterator[list[Any]]:
        """Yield what `plain_values` returns, for columns of any type."""
        readers = self._readers
        while body.tell() < end:
            values: list[Value] = [None] * (self._unread + 1)
            before = body.tell()
            nulls = int.from_bytes(body.read((len(readers) + 7) // 8), "little")
            for at, read in readers:
                if not nulls & 1:
                    values[at] = read(body)
                nulls >>= 1
            if not before < body.tell() <= end:
                raise ValueError("its length does not match the types of its columns")
            values[-1] = body.tell()
            yield values

    def _row_values(self, body: Body, end: int, fields: list[Field] | None) -> list[LoggedRow]:
        """Keep each row's image too, unless the rows together are larger than an event may be."""
        is_kept = end - body.tell() <= self._kept_bytes
        data = body.read(end - body.tell()) if is_kept or fields else b""
        found: Iterable[list[Any]]
        if fields:
            found = plain_values(data, fields, self._unread + 1)
        else:
            found = self._values(BytesIO(data), len(data)) if is_kept else self._values(body, end)
        rows: list[LoggedRow] = []
        start = 0
        for values in found:
            image, size = None, 0
            if is_kept:
                image = self._all_columns, data[start : values[-1]]
                size, start = values[-1] - start, values[-1]
            if not (is_kept and fields):  # a converted value may be larger than the logged one
                size = max(size, sum([len(value) for value in values if type(value) is bytes]))
            is_sent = self._mark is not None and self._mark.matches(values[self._mark_slot])
            rows.append(_new_values((values, self._columns, size, image, is_sent)))
        return rows

    def _logged(self, columns: Sequence[LoggedColumn], present: int) -> list[LoggedColumn]:
        logged = [column for index, column in enumerate(columns) if present >> index & 1]
        had = {column.name.lower() for column in columns}
        for name in self._names:
            if name not in had:  # it was added later, unless another column was renamed to it
                now = set(map(str.lower, self._table_columns()))
                if name not in self._addable or not had | {name} <= now:
                    raise ValueError(f"it has no column {name}")
            elif all(column.name.lower() != name for column in logged):
                raise ValueError(f"column {name} is not logged (binlog_row_image is not FULL)")
        return logged

    def _reader(self, column: LoggedColumn) -> tuple[int, ValueReader]:
        if column.name.lower() not in self._read_names:
            return self._unread, skipper(column)
        at, limits = self._read_names.index(column.name.lower()), self._limits
        if not self._is_copied:
            limit = max(limits.payload_bytes, limits.metadata_bytes)
            return at, value_reader(column, limit, is_id=False)
        limit = limits.payload_bytes if at == _PAYLOAD else limits.metadata_bytes
        return at, value_reader(column, _MAX_HASHED_ID if at == _ID else limit, is_id=at == _ID)

    def _plain_row(self, values: list[Any]) -> BinlogRow:
        """Do as `_row` for a row of `plain_values`; spelled out, as it runs for every event."""
        id_, number, payload, tags, time, kind, media, metadata, _ = values
        if id_ is None or number is None or payload is None or time is None:
            return self._row(values)
        pid = id_.decode("utf-8", "surrogateescape")
        is_usable = (len(id_) <= MAX_ID_BYTES and pid.isascii()) or usable_id(pid) is pid
        if not is_usable or number >= 2**63 or time >= 2**63:
            return self._row(values)
        size = len(pid) + len(payload)
        if tags is not None:
            size, tags = size + len(tags), tags.decode("utf-8", "surrogateescape")
        if kind is not None:
            size, kind = size + len(kind), kind.decode("utf-8", "surrogateescape")
        if media is not None:
            size, media = size + len(media), media.decode("utf-8", "surrogateescape")
        if metadata == b"{}":
            metadata = None
        elif metadata is not None:
            size, metadata = size + len(metadata), metadata.decode("utf-8", "surrogateescape")
        return (pid, number, payload, size, tags, time, kind, media, metadata), None

    def _row(self, values: list[Value]) -> BinlogRow:
        id_, number, payload, tags, time, event_type, content_type, metadata, _ = values
        if not isinstance(time, int) or time not in _INT64:
            time = 0 if time is None else None
        pid = usable_id(_text(id_))
        if not isinstance(number, int) or number not in _INT64:
            pid, number = _content_id(id_, number, time, payload, tags, event_type), 0
        elif pid is None:
            pid = _content_id(id_, number, time, payload, tags, event_type)
        texts = (tags, event_type, content_type, None if metadata == b"{}" else metadata)
        payload_bytes, text_bytes = _size(payload), sum(map(_size, texts))
        first, *rest = map(_text, texts)
        data = _bytes(payload)
        size = len(pid) + payload_bytes + text_bytes
        if size <= self._small and data is not None:
            return (pid, number, data, size, first, time, *rest), None
        content = Content(payload_bytes, text_bytes, data, first, *rest)
        return RawFields(pid, number, size=size, timestamp_ms=time), content


def _bytes(value: Value) -> bytes | None:
    if isinstance(value, bytes):
        return value
    return str(value).encode() if isinstance(value, int) else None


def _text(value: Value) -> str | None:
    data = value if type(value) is bytes else None if value is None else _bytes(value)
    return None if data is None else data.decode("utf-8", "surrogateescape")


def _size(value: Value) -> int:
    if type(value) is bytes:
        return len(value)
    return value.size if isinstance(value, Withheld) else 0


def _content_id(*values: Value) -> str:
    """Return the stand-in that `RowExpressions.content_id` gives the row in the table."""
    parts = map(_bytes, values)
    digests = ("" if part is None else hashlib.sha256(part).hexdigest() for part in parts)
    return stand_in_id("/".join(digests).encode())
