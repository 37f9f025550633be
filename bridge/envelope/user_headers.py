"""Publish metadata whose names bridge also uses for headers, without letting it replace them.

A stored ``content-type`` describes the payload, so it becomes the event's content type. Any other
such name gets a prefix: consumers deduplicate by ``ce_id``, and recovery trusts ``bridge_…``.
"""

from collections.abc import Sequence
from itertools import chain
from operator import itemgetter
from typing import Final

from bridge.core.model.rows import JournalRow, with_fields
from bridge.envelope.headers import CONTENT_TYPE_HEADER, is_own_header

__all__ = ["all_with_user_headers", "header_name", "with_user_headers"]

_PREFIX: Final = "user_"
_NAME, _METADATA = itemgetter(0), itemgetter(7)


def header_name(name: str) -> str:
    """Return the name under which a key of the metadata is published."""
    return _PREFIX + name if is_own_header(name) else name


def with_user_headers(row: JournalRow) -> JournalRow:
    """Return the row with metadata that can follow bridge's headers. It is idempotent."""
    if not any(map(_collides, map(_NAME, row.metadata))):
        return row
    stored, metadata = dict(row.metadata), []
    content_type = row.content_type
    for name, value in row.metadata:
        if name.lower() == CONTENT_TYPE_HEADER:
            content_type = stored.get(CONTENT_TYPE_HEADER, value)
        if name == CONTENT_TYPE_HEADER:
            continue
        published = header_name(name)
        while published != name and published in stored:
            published = _PREFIX + published
        metadata.append((published, value))
    return with_fields(row, content_type=content_type, metadata=tuple(sorted(metadata)))


def all_with_user_headers(rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
    """Apply `with_user_headers` to a page, looking at each distinct name once."""
    names = set(map(_NAME, chain.from_iterable(map(_METADATA, rows))))
    return list(map(with_user_headers, rows)) if any(map(_collides, names)) else rows


def _collides(name: str) -> bool:
    return is_own_header(name) or name.lower() == CONTENT_TYPE_HEADER
