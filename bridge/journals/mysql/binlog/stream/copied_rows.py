"""Make events of the logged rows of layouts `bridge` and `actor-ts`, which need no SQL."""

import hashlib
from collections.abc import Sequence
from dataclasses import replace
from types import NoneType
from typing import Any

from bridge.core.model.columns import Rows
from bridge.core.model.limits import stand_in_id
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import SortKey
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.binlog.events.values import Value, Withheld
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows, joined_by_form
from bridge.journals.shared.rows.mapper import RowMaker, usable_id
from bridge.journals.shared.rows.page_builder import Content, take_columns, take_page
from bridge.journals.shared.rows.raw import RawFields

__all__ = ["CopiedRows"]

_COLUMNS = 8
"""Of layout `bridge`; `actor-ts` lacks the last three. See `copied_columns`."""

_INT64 = range(-(2**63), 2**63)
_NO_METADATA = b"{}"


class CopiedRows:
    """Converts the rows of one table."""

    def __init__(self, make: RowMaker, limits: PageLimits) -> None:
        self._make = make
        self._limits = limits

    def events(self, blocks: Sequence[CommittedRows], _first: int | None) -> Rows:
        """Return the event of each row; they have their own numbers."""
        return Rows.joined(list(map(self._events, joined_by_form(blocks))))

    def _events(self, rows: CommittedRows) -> Sequence[JournalRow]:
        absent = [[None] * len(rows)] * (_COLUMNS - len(rows.values))
        columns = [*rows.values, *absent]
        if events := self._by_column(rows, columns):
            return events
        return list(map(self._event, zip(*columns, strict=True), rows.places, strict=True))

    def _by_column(
        self, rows: CommittedRows, columns: Sequence[Sequence[Any]]
    ) -> Sequence[JournalRow] | None:
        """Return None if any row is unusual."""
        ids, numbers, payloads, tags, times, event_types, content_types, metadata = columns
        strings = (payloads, tags, event_types, content_types, metadata)
        if not (
            _have_types([ids], bytes)
            and _have_types(strings, bytes, NoneType)
            and _have_types([times], int)
            and max(times) in _INT64
        ):
            return None
        raw = RawFields(
            _texts(ids),
            numbers,
            payloads,
            rows.sizes,
            _texts(tags),
            times,
            _texts(event_types),
            _texts(content_types),
            _texts([None if value == _NO_METADATA else value for value in metadata]),
        )
        whole = replace(self._limits, max_rows=len(rows), max_bytes=sum(rows.sizes))
        return take_columns([*raw, *rows.places.columns], self._make, whole)

    def _event(self, values: Sequence[Value], place: SortKey) -> JournalRow:
        id_, number, payload, tags, time, event_type, content_type, metadata = values
        if not isinstance(time, int) or time not in _INT64:
            time = 0 if time is None else None
        pid = usable_id(_text(id_))
        if not isinstance(number, int) or number not in _INT64:
            pid, number = _content_id(id_, number, time, payload, tags, event_type), 0
        elif pid is None:
            pid = _content_id(id_, number, time, payload, tags, event_type)
        texts = (tags, event_type, content_type, None if metadata == _NO_METADATA else metadata)
        payload_bytes, text_bytes = _size(payload), sum(map(_size, texts))
        content = Content(payload_bytes, text_bytes, _bytes(payload), *map(_text, texts))
        raw = (*RawFields(pid, number, timestamp_ms=time), *place)
        [event], _ = take_page([raw], self._make, lambda _: content, self._limits)
        return event


def _have_types(columns: Sequence[Sequence[Value]], *types: type) -> bool:
    return all(set(map(type, column)).issubset(types) for column in columns)


def _texts(values: Sequence[bytes | None]) -> list[str | None]:
    return [None if v is None else v.decode("utf-8", "surrogateescape") for v in values]


def _bytes(value: Value) -> bytes | None:
    if isinstance(value, bytes):
        return value
    return str(value).encode() if isinstance(value, int) else None


def _text(value: Value) -> str | None:
    data = _bytes(value)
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
