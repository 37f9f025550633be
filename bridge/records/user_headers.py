"""Publish metadata and columns whose names bridge also uses for headers.

A stored ``content-type`` describes the payload, so it becomes the event's content type. Any other
such name gets a prefix: consumers deduplicate by ``ce_id``, and recovery trusts ``bridge_…``.

Only a header that `records.headers` or format ``debezium`` places takes a name such as ``ce_id``
from bridge, whose own value then moves to ``bridge_`` and the name.
"""

from collections.abc import Collection, Iterable, Mapping
from operator import itemgetter
from typing import Final

from bridge.core.model.columns import Rows, metadata_names
from bridge.core.model.rows import JournalRow, with_fields
from bridge.records.headers import CONTENT_TYPE_HEADER, Header, is_own_header

__all__ = ["all_with_user_headers", "header_name", "own_headers", "vacated", "with_user_headers"]

_PREFIX: Final = "user_"
_NAME = itemgetter(0)

TAKEN_HEADER: Final = "bridge_taken"
"""Lists the names that columns have taken, separated by commas."""

_VACATED_PREFIX: Final = "bridge_"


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


def all_with_user_headers(rows: Rows) -> Rows:
    """Apply `with_user_headers` to a page, looking at each distinct name once."""
    has_collision = any(map(_collides, metadata_names(rows.metadata)))
    return Rows.of(map(with_user_headers, rows)) if has_collision else rows


def _collides(name: str) -> bool:
    return is_own_header(name) or name.lower() == CONTENT_TYPE_HEADER


def vacated(headers: Iterable[Header], names: Collection[str]) -> list[Header]:
    """Return the headers with those of `names` moved out of the way."""
    moved = [(_VACATED_PREFIX + name if name in names else name, value) for name, value in headers]
    return [*moved, (TAKEN_HEADER, ",".join(names))]


def own_headers(headers: Mapping[str, bytes | None]) -> Mapping[str, bytes | None]:
    """Undo `vacated` on the headers of a consumed record."""
    if not (taken := headers.get(TAKEN_HEADER)):
        return headers
    own = dict(headers)
    for name in taken.decode(errors="replace").split(","):
        own.pop(name, None)
        if _VACATED_PREFIX + name in own:
            own[name] = own.pop(_VACATED_PREFIX + name)
    return own
