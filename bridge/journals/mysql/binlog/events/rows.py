"""Decode binlog row events into columns, by the table map that was logged with them.

Only the layout's columns are decoded, and a value over the limits for an event is skipped.
"""

import zlib
from bisect import bisect_left
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import closing
from io import BytesIO
from itertools import accumulate, repeat
from typing import Any, NamedTuple
from weakref import WeakMethod

from bridge.core.model.limits import EventLimits
from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.events import kinds
from bridge.journals.mysql.binlog.events.compression import InflatedBody
from bridge.journals.mysql.binlog.events.row_splitter import WRONG_LENGTH, RowSplitter, SplitRows
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn, logged_columns
from bridge.journals.mysql.binlog.events.values import (
    Converter,
    Value,
    ValueReader,
    converter,
    skipper,
    value_reader,
)
from bridge.journals.mysql.binlog.events.wire import (
    WHOLE_BYTES,
    BinlogEvent,
    Body,
    skip_to_bitmaps,
)
from bridge.layouts import LAYOUTS, Layout

__all__ = [
    "MALFORMED",
    "SKIP_ENTRY",
    "Described",
    "LoggedRows",
    "RowDecoder",
    "RowForm",
    "UnreadableError",
    "absent_column",
    "copied_columns",
]

SKIP_ENTRY = (
    "run `bridge init`, then `bridge cursors reanchor`: it publishes the later events, and those "
    "rows of this entry that are still in the table"
)

MALFORMED = (ValueError, LookupError, zlib.error)
"""The errors for rows that cannot be decoded."""

_KEY_AND_PAYLOAD = ("persistence_id", "sequence_nr", "payload", "tags")
_MAX_HASHED_ID = 16_777_216  # a longer id is skipped, and counts as NULL


class UnreadableError(OperatorError):
    """The log does not show which rows were committed at some position, and never will."""


class RowForm(NamedTuple):
    """What some logged rows have in common.

    Attributes:
        columns: those that the layout reads.
        all_columns: those of a row's image.
        is_update: the rows got another event id in an update, as `REPLACE` is logged.
    """

    columns: Sequence[LoggedColumn]
    all_columns: Sequence[LoggedColumn] = ()
    is_update: bool = False


class LoggedRows(NamedTuple):
    """Some rows by column.

    Attributes:
        values: those of each of the form's `columns`.
        sizes: the bytes that each row takes.
        images: each whole row as it is logged, for the copy of a parked event; None if not kept.
        is_sent: whether each row was inserted with a poller's mark; empty if there is no mark.
    """

    form: RowForm
    values: Sequence[Sequence[Value]]
    sizes: Sequence[int]
    images: Sequence[bytes | None]
    is_sent: Sequence[bool]


class Described(NamedTuple):
    """How the log describes the columns of an insert.

    Attributes:
        description: the table map, from after the table's name.
        present: the bitmap of the logged columns, in the row event.
    """

    description: bytes
    present: bytes


class _Format(NamedTuple):
    """How to decode the rows of one description.

    Attributes:
        readers: read or skip each logged column.
        converters: of the logged columns that are read and need one, by index.
        sources: for each name that is read, the index of its logged column; None if it has none.
    """

    described: Described
    form: RowForm
    splitter: RowSplitter
    readers: Sequence[ValueReader]
    converters: Mapping[int, Converter]
    sources: Sequence[int | None]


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
        small_bytes: rows that take no more are decoded in memory; no value is over a limit then.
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
        self.small_bytes = min(limits.payload_bytes, limits.metadata_bytes, WHOLE_BYTES)
        self._never_renamed: list[str] | None = None
        copied = copied_columns(layout)
        self._is_copied = copied is not None
        self._names = list(dict.fromkeys(name.lower() for name in copied or layout.names))
        self._addable = {name.lower() for name in layout.addable}
        self._table_columns = table_columns
        # The mark follows the event's columns, also if it is one of them. A row may predate it.
        self._mark = layout.sent
        marks = [layout.sent.column.lower()] if layout.sent else []
        self._read_names = [*self._names, *marks]
        self._kept_bytes = 0 if layout.sequence_nr else limits.payload_bytes + limits.metadata_bytes
        self._display_name = display_name
        self._naming_keys = layout.naming_keys
        self._limits = limits
        self._charsets = charsets
        self._is_mariadb = is_mariadb
        self._format: _Format | None = None

    @property
    def described(self) -> Described | None:
        """The description that `rows` has accepted last."""
        return self._format.described if self._format else None

    def rows(
        self, event: BinlogEvent, description: bytes, *, decode: bool = True
    ) -> LoggedRows | None:
        """Return the rows of a write rows event, whose body is positioned after the table's id.

        Args:
            description: the table map that precedes it, from after the table's name.
            decode: if False, only check the columns, and return None.

        Raises:
            UnreadableError: they cannot be decoded.
        """
        try:
            body, end = event.body, event.end
            format_ = self._format_of(Described(description, body.read(skip_to_bitmaps(event))))
            if not decode:
                return None
            if event.kind in kinds.COMPRESSED_ROWS:
                body = inflated = InflatedBody(body.read, end - body.tell())
                end = inflated.end
            if (size := end - body.tell()) > self.small_bytes:
                return self._large_rows(format_, body, size)
            return self._small_rows(format_, format_.splitter.split(body.read(size)))
        except MALFORMED as e:
            raise UnreadableError(
                f"journal {self._display_name}: a row in the binary log cannot be read: {e}",
                f"if a column was renamed, put its new name into {self._naming_keys} and start the "
                f"relay. Otherwise correct the table or the setting, and {SKIP_ENTRY}",
                code="log-unreadable",
            ) from None

    def rows_together(self, events: Sequence[bytes]) -> tuple[LoggedRows, list[int]]:
        """Decode the rows of several small events, whose columns are as `described`.

        Returns them with the index of each row's event. Raises one of `MALFORMED`.
        """
        if self._format is None:
            raise ValueError("no columns are known")
        split = self._format.splitter.split(b"".join(events))
        row_ends = list(accumulate(map(len, split.images)))
        event_ends = list(accumulate(map(len, events)))
        if not set(row_ends).issuperset(event_ends):
            raise ValueError(WRONG_LENGTH)
        event_of_row = list(map(bisect_left, repeat(event_ends), row_ends, strict=False))
        return self._small_rows(self._format, split), event_of_row

    def _small_rows(self, format_: _Format, split: SplitRows) -> LoggedRows:
        logged: list[Sequence[Any]] = list(split.values)
        for at, convert in format_.converters.items():
            logged[at] = [None if value is None else convert(value) for value in logged[at]]
        return self._picked(format_, logged, split.images if self._kept_bytes else None)

    def _large_rows(self, format_: _Format, body: Body, size: int) -> LoggedRows:
        """Read value by value. Keep the images unless the rows are larger than an event may be."""
        is_kept = size <= self._kept_bytes
        data = body.read(size) if is_kept else b""
        source = BytesIO(data) if is_kept else body
        start = source.tell()
        end, rows, images = start + size, [], []
        while start < end:
            rows.append(_read_row(source, format_.readers))
            if not start < source.tell() <= end:
                raise ValueError(WRONG_LENGTH)
            images.append(data[start : source.tell()])
            start = source.tell()
        return self._picked(format_, list(zip(*rows, strict=True)), images if is_kept else None)

    def _picked(
        self, format_: _Format, logged: Sequence[Sequence[Value]], images: Sequence[bytes] | None
    ) -> LoggedRows:
        """Return the layout's columns, from the values of all logged ones."""
        nothing = [None] * len(logged[0])
        values = [nothing if at is None else logged[at] for at in format_.sources]
        if images is None:
            sizes = _value_sizes(values)
        else:
            sizes = list(map(len, images))
            if format_.converters:  # a converted value may be larger than the logged one
                sizes = list(map(max, sizes, _value_sizes(values), strict=True))
        is_sent = list(map(self._mark.matches, values.pop())) if self._mark else []
        return LoggedRows(format_.form, values, sizes, images or nothing, is_sent)

    def _format_of(self, described: Described) -> _Format:
        if self._format is None or self._format.described != described:
            self._format = self._new_format(described)
        return self._format

    def _new_format(self, described: Described) -> _Format:
        columns = logged_columns(described.description, self._charsets, is_mariadb=self._is_mariadb)
        self._rename(columns)
        logged = self._logged(columns, int.from_bytes(described.present, "little"))
        index_of = {column.name.lower(): at for at, column in enumerate(logged)}
        readers, converters = list(map(skipper, logged)), {}
        for name, at in index_of.items():
            if name in self._read_names:
                limit, is_id = self._limit_of(name), self._is_copied and name == "persistence_id"
                readers[at] = value_reader(logged[at], limit, is_id=is_id)
                if convert := converter(logged[at], limit, is_id=is_id):
                    converters[at] = convert
        read = [logged[index_of[n]] if n in index_of else absent_column(n) for n in self._names]
        sources = list(map(index_of.get, self._read_names))
        form = RowForm(read, logged)
        return _Format(described, form, RowSplitter(logged), readers, converters, sources)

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

    def _limit_of(self, name: str) -> int:
        """Return the size above which a column's values are skipped."""
        limits = self._limits
        if not self._is_copied:
            return max(limits.payload_bytes, limits.metadata_bytes)
        if name == "persistence_id":
            return _MAX_HASHED_ID
        return limits.payload_bytes if name == "payload" else limits.metadata_bytes


def _read_row(body: Body, readers: Sequence[ValueReader]) -> list[Value]:
    nulls = int.from_bytes(body.read((len(readers) + 7) // 8), "little")
    return [None if nulls >> at & 1 else read(body) for at, read in enumerate(readers)]


def _value_sizes(columns: Sequence[Sequence[Value]]) -> list[int]:
    """Return the bytes of each row's strings."""
    sizes = [[len(value) if type(value) is bytes else 0 for value in one] for one in columns]
    return list(map(sum, zip(*sizes, strict=True)))
