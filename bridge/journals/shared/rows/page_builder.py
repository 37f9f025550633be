"""Build a page from the raw rows of a SQL query, in bounded memory; the same for every database.

A page query selects NULL for the payload, tags, event type, content type and metadata of a large
row. A second query fetches them for that row alone, unless they exceed the limits for an event.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate, islice
from typing import Any, NamedTuple

from bridge.core.model.columns import Rows
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.shared.rows.mapper import RowMaker, RowMapper
from bridge.journals.shared.rows.raw import (
    PAYLOAD,
    SIZE,
    SORT_KEY,
    TEXTS,
    TIMESTAMP,
    RawFields,
    RawRow,
    key_of,
)

__all__ = ["MANY_ROWS", "Content", "FetchContent", "take_columns", "take_page"]

MANY_ROWS = 8
"""From this many rows on, conversion by column is faster."""


class Content(NamedTuple):
    """The variable-length columns of one row.

    Attributes:
        payload_bytes: size of the payload; 0 for NULL.
        metadata_bytes: size of the last four fields together.
        payload: may be None if `payload_bytes` exceeds its limit.
        tags, event_type, content_type, metadata: may be None if `metadata_bytes` exceeds its limit.
    """

    payload_bytes: int
    metadata_bytes: int
    payload: bytes | None
    tags: str | None
    event_type: str | None
    content_type: str | None
    metadata: str | None


FetchContent = Callable[[RawRow], Content | None]
"""Fetches the columns of exactly this row; None if the row has been deleted since."""


def take_page(
    found: Iterable[RawRow], make: RowMaker, fetch: FetchContent | None, limits: PageLimits
) -> tuple[Sequence[JournalRow], int]:
    """Return a page from the start of `found`, and how many raw rows it used up.

    Args:
        fetch: called for rows whose payload is None; None if the query withholds nothing.
    """
    if isinstance(found, list) and len(found) >= MANY_ROWS:
        columns = list(zip(*found[: limits.max_rows], strict=True))
        if page := take_columns(columns, make, limits):
            return page, len(page)
    rows: list[JournalRow] = []
    used, room = 0, limits.max_bytes
    small = min(limits.event.payload_bytes, limits.event.metadata_bytes)
    for raw in islice(found, limits.max_rows):
        payload, size = raw[PAYLOAD], raw[SIZE] or 0
        room -= size
        if room < 0 and rows:
            break
        used += 1
        if payload is not None and size <= small:
            rows.append(make(raw, payload))
            continue
        content = fetch(raw) if fetch and payload is None else _selected(raw)
        if content is not None:
            rows.append(_checked(raw, content, make, limits))
    return rows, used


def take_columns(
    columns: Sequence[Sequence[Any]], make: RowMaker, limits: PageLimits
) -> Rows | None:
    """Return what `take_page` would, from the columns of its rows; None if any row is unusual."""
    sizes = columns[SIZE]
    if not isinstance(make, RowMapper) or not all(columns[PAYLOAD]) or not all(sizes):
        return None
    if max(sizes) > min(limits.event.payload_bytes, limits.event.metadata_bytes):
        return None
    count = min(limits.max_rows, len(sizes))
    if sum(sizes) > limits.max_bytes:
        count = max(1, min(count, bisect_right(list(accumulate(sizes)), limits.max_bytes)))
    return make.of_columns([column[:count] for column in columns])


def _selected(raw: RawRow) -> Content:
    payload, texts = raw[PAYLOAD], [raw[at] for at in TEXTS]
    strings = (text for text in texts if isinstance(text, str))
    metadata_bytes = sum(len(text.encode("utf-8", "replace")) for text in strings)
    return Content(len(payload or b""), metadata_bytes, payload, *texts)


def _checked(raw: RawRow, content: Content, make: RowMaker, limits: PageLimits) -> JournalRow:
    """Build the row from its content, leaving out values that exceed a limit."""
    payload_bytes, metadata_bytes, payload, tags, *rest = content
    if payload_bytes > limits.event.payload_bytes:
        payload = None
    tags_known = metadata_bytes <= limits.event.metadata_bytes
    if not tags_known:
        tags, rest = None, [None, None, None]
    fields = RawFields(*key_of(raw), payload, raw[SIZE], tags, raw[TIMESTAMP], *rest)
    row = make((*fields, *raw[SORT_KEY:]), payload)
    problem = limits.event.size_problem(payload_bytes, metadata_bytes)
    if problem is None:
        return row
    if isinstance(row, UnreadableRow):
        tags_known &= row.tags_known
    partial = UnreadableRow.of(row, problem, payload_bytes=payload_bytes, tags_known=tags_known)
    partial.is_partial = True
    return partial
