"""What the table of a journal looks like, as data.

Everything that reads a table which somebody else writes derives its statements from such a
description: the adapters of each database, the triggers of an outbox, `verify`, and the readers of
transaction logs. Names are those of the table; nothing here is quoted or executed.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

__all__ = ["FixedTags", "Layout", "TagColumn", "TagFormat", "TagTable", "Tags", "TimeFormat"]

TimeFormat = Literal["ms", "s", "time"]
"""Milliseconds or seconds since 1970-01-01 UTC, or a date with time (without a zone: UTC)."""

TagFormat = Literal["value", "json", "commas", "category"]
"""How a column holds tags: one tag, or an array of the database's own; JSON, a text or a list of
texts; joined by commas; or, as the one tag, what comes before the first hyphen."""


@dataclass(frozen=True, slots=True)
class TagColumn:
    """Tags in a column of the journal; NULL is none.

    Attributes:
        path: where they are in a column that holds JSON, as ``$.name.name``; None: the whole value.
    """

    column: str
    format: TagFormat = "value"
    path: str | None = None


@dataclass(frozen=True, slots=True)
class TagTable:
    """Tags in a table of their own, a row for each, written after the event in its transaction.

    Attributes:
        table: in the journal's schema.
        column: holds the tag.
        keys: column of `table` → column of the journal that it refers to.
    """

    table: str
    column: str
    keys: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class FixedTags:
    """The same tags for every event."""

    tags: tuple[str, ...]


Tags = TagColumn | TagTable | FixedTags


@dataclass(frozen=True, slots=True)
class Layout:
    """The columns of a journal. Further ones do not matter.

    Attributes:
        table: the journal's usual name.
        persistence_id: columns that make up the id, joined by ``/`` where there are several. Text,
            or what the database writes as text (`uuid`).
        sequence_nr: number of an event in its entity; None: there is none, and events are numbered
            as they come in.
        payload: the event; `binary`: it holds bytes, else text or JSON.
        content_type: media type of the payload; None: whatever the application has chosen.
        typed_payload: the event's type is in the payload, as actor-ts writes it there.
        timestamp: the event's own time; None: there is none, and the time of reading or copying
            stands in for it.
        event_type: becomes ``ce_type``; NULL and empty ones are unknown.
        headers: columns with single values that travel as headers of the same names.
        metadata: column with a JSON object whose members travel as headers.
        skip: a column and the value with which a row is no event: a mark that events were deleted,
            or a filler.
        id: column that rises with each insert over the whole table, unique, if there is one.
        id_at_insert: the `id` is taken in the transaction that inserts the row, so that the
            ordering `gaps` may read by it.
        event_id: identifies an event that has no sequence number; see `identity`.
        binary_payload: a column of bytes that replaces `payload` unless it is NULL. The table need
            not have it.
        updates_rows: the framework updates or moves rows after it has written them.
        databases: where such a journal can be, as the configuration names them.
    """

    table: str
    persistence_id: tuple[str, ...]
    sequence_nr: str | None
    payload: str
    tags: Tags
    binary: bool = False
    content_type: str | None = "application/json"
    typed_payload: bool = False
    timestamp: str | None = None
    time_format: TimeFormat = "time"
    event_type: str | None = None
    headers: tuple[str, ...] = ()
    metadata: str | None = None
    skip: tuple[str, str | bool] | None = None
    id: str | None = None
    id_at_insert: bool = True
    databases: frozenset[str] = frozenset({"postgresql", "mysql", "sqlite"})
    event_id: str | None = None
    binary_payload: str | None = None
    updates_rows: bool = False

    @property
    def identity(self) -> str | None:
        """Return the column that identifies an event without a sequence number, if there is one.

        Rows are one event if they agree in this column, the persistence id and the payload. The
        column alone would drop a new event whose id was used before.
        """
        return None if self.sequence_nr else self.event_id or self.id

    @property
    def names(self) -> tuple[str, ...]:
        """The columns of the journal that are read, each once; without `binary_payload`."""
        tags = self.tags.column if isinstance(self.tags, TagColumn) else None
        single = (self.sequence_nr, self.payload, tags, self.timestamp, self.event_type)
        more = (self.metadata, self.skip[0] if self.skip else None, self.id, self.identity)
        named = (*self.persistence_id, *single, *self.headers, *more)
        return tuple(dict.fromkeys(name for name in named if name is not None))
