"""Parse stored tags for `bridge verify`."""

from collections.abc import Callable
from functools import lru_cache

from bridge.core.model.rows import UnreadableRow
from bridge.journals.shared.raw_row import RawFields
from bridge.journals.shared.row_mapper import RowMapper
from bridge.layouts import Layout

__all__ = ["TagReader", "tag_reader", "valid_tags"]

TagReader = Callable[[str | None], tuple[str, ...] | None]

_MAX_CACHED = 10_000
_MAX_CACHED_LENGTH = 1_000


def tag_reader(layout: Layout) -> TagReader:
    """Return the parser for a journal's tags; it gives None for tags that cannot be read."""
    make = RowMapper(layout)

    def parse(text: str | None) -> tuple[str, ...] | None:
        row = make(RawFields("", 0, tags=text, timestamp_ms=0), None)
        return None if isinstance(row, UnreadableRow) else valid_tags(row.tags)

    cached = lru_cache(_MAX_CACHED)(parse)
    return lambda text: parse(text) if text and len(text) > _MAX_CACHED_LENGTH else cached(text)


def valid_tags(tags: tuple[str, ...]) -> tuple[str, ...] | None:
    """Return the tags; None if one of them is not Unicode, so that it has no topic name."""
    try:
        "".join(tags).encode()
    except UnicodeEncodeError:
        return None
    return tags
