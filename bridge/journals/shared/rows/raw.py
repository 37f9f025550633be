"""An event's columns as a SQL query selects them, before they become a `JournalRow`."""

from typing import Any, Final, NamedTuple

__all__ = [
    "CONTENT_TYPE",
    "EVENT_TYPE",
    "METADATA",
    "PAYLOAD",
    "PERSISTENCE_ID",
    "SEQUENCE_NR",
    "SIZE",
    "SORT_KEY",
    "TAGS",
    "TEXTS",
    "TIMESTAMP",
    "RawFields",
    "RawRow",
    "fields_of",
    "key_of",
]


class RawFields(NamedTuple):
    """The fields of a `RawRow`. They are unchecked, so each may hold whatever its column does.

    Invalid bytes in a string are surrogate escapes.

    Attributes:
        payload: None for NULL, and if the query has left out the content of a large row.
        size: the bytes of all variable-length columns.
        tags: the text of the tag column.
        timestamp_ms: None for a time that has no value in milliseconds, such as infinity.
        content_type: a query that leaves out the content may put the row's location here.
        metadata: the text of a JSON object.
    """

    persistence_id: Any
    sequence_nr: Any
    payload: Any = None
    size: Any = 0
    tags: Any = None
    timestamp_ms: Any = None
    event_type: Any = None
    content_type: Any = None
    metadata: Any = None


RawRow = tuple[Any, ...]
"""`RawFields`, followed by the columns of the sort key.

It stays the driver's plain tuple, because millions are read. The constants below index it.
"""

PERSISTENCE_ID: Final = RawFields._fields.index("persistence_id")
SEQUENCE_NR: Final = RawFields._fields.index("sequence_nr")
PAYLOAD: Final = RawFields._fields.index("payload")
SIZE: Final = RawFields._fields.index("size")
TAGS: Final = RawFields._fields.index("tags")
TIMESTAMP: Final = RawFields._fields.index("timestamp_ms")
EVENT_TYPE: Final = RawFields._fields.index("event_type")
CONTENT_TYPE: Final = RawFields._fields.index("content_type")
METADATA: Final = RawFields._fields.index("metadata")
SORT_KEY: Final = len(RawFields._fields)

TEXTS: Final = (TAGS, EVENT_TYPE, CONTENT_TYPE, METADATA)
"""The fields that count towards the limit for metadata."""


def fields_of(raw: RawRow) -> RawFields:
    """Return a row without its sort key."""
    return RawFields._make(raw[:SORT_KEY])


def key_of(raw: RawRow) -> tuple[Any, Any]:
    """Return the persistence id and the sequence number."""
    return raw[PERSISTENCE_ID], raw[SEQUENCE_NR]
