"""A declarative description of a journal's table.

All code that reads a third-party table derives its statements from a `Layout`: the backends, the
outbox triggers, `verify`, and the WAL and binlog readers. Names are unquoted, and nothing here is
executed. Most names may also be paths into JSON: see `bridge.layouts.references`.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import tzinfo
from functools import lru_cache
from typing import Literal

from bridge.layouts.references import SCHEMA, TABLE, placed_name, reference

__all__ = [
    "FixedTags",
    "Layout",
    "SentMark",
    "TagColumn",
    "TagFormat",
    "TagTable",
    "Tags",
    "TimeFormat",
]

TimeFormat = Literal["ms", "s", "time", "text"]
"""Milliseconds or seconds since 1970-01-01 UTC, or a timestamp (see `Layout.timezone`).

``text``: a string in ISO 8601, or of seconds (10 digits) or milliseconds (13 digits).
"""

TagFormat = Literal["value", "json", "commas", "category"]
"""How a column holds tags. ``value``: one tag or a native array. ``json``: a string or a list of
strings. ``commas``: comma-separated. ``category``: one tag, the part before the first hyphen.
"""


@dataclass(frozen=True, slots=True)
class TagColumn:
    """Tags in a column of the journal; NULL means no tags.

    Attributes:
        path: their location in a JSON column, as ``$.name.name``; None for the whole value.
        prefixes: columns whose values precede a single tag, each followed by a dot.
    """

    column: str
    format: TagFormat = "value"
    path: str | None = None
    prefixes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class TagTable:
    """Tags in a separate table, one row each, written after the event in the same transaction.

    Attributes:
        table: a table in the journal's schema.
        column: the column that holds the tag.
        keys: maps columns of `table` to the journal's columns that they refer to.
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
class SentMark:
    """How the poller that bridge replaces marks a row as sent.

    Attributes:
        values: the column's values that mean sent, as text; none for a flag or a time.
    """

    column: str
    values: tuple[str, ...] = ()

    @property
    def pattern(self) -> str:
        """A regular expression for the column's text, in the syntax that all databases share.

        A flag or a time counts only if it is true, or a date or an epoch time of this millennium.
        So the zero dates of some languages do not, and neither does any status.
        """
        if not self.values:
            return "^((true|1)$|2[0-9]{3}-|[1-9][0-9]{9})"
        escaped = (re.sub(r"[][\\^$.|?*+(){}]", r"\\\g<0>", value) for value in self.values)
        return f"^({'|'.join(escaped)})$"

    def matches(self, value: object) -> bool:
        """Return whether a column's text, in a string or in bytes, or its integer is the mark."""
        text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
        return value is not None and _is_mark(self, text)


@lru_cache
def _is_mark(mark: SentMark, text: str) -> bool:
    """Each logged row is tested, and nearly all have the column's default."""
    return bool(re.match(mark.pattern, text))


@dataclass(frozen=True, slots=True)
class Layout:
    """The columns of a journal. Other columns are ignored.

    Attributes:
        table: the default table name.
        persistence_id: the columns of the id, joined by ``/``. They are strings, or types that the
            database can write as a string, such as `uuid`.
        sequence_nr: the event's number within its entity; if None, events are numbered on arrival.
        payload: the event body: bytes if `binary` is set, else a string or JSON.
        content_type: the media type of the payload; None if the application chooses it.
        typed_payload: the event type is inside the payload, as actor-ts writes it.
        timestamp: the event time; if None, the time of reading or copying is used.
        timezone: that of event times without one; None for UTC. Sort keys and stand-ins ignore it.
        event_type: becomes ``ce_type``; NULL and the empty string mean unknown.
        headers: scalar columns that become headers of the same names.
        metadata: a column with a JSON object whose members become headers.
        skip: a column and value that mark a row as not an event: a deletion marker or a filler.
        id: a unique column that increases with each insert into the table, if there is one.
        id_at_insert: the inserting transaction allocates `id`, as the ordering `gaps` requires.
        event_id: identifies an event that has no sequence number; see `identity`.
        binary_payload: an optional column of bytes that replaces `payload` unless it is NULL.
        updates_rows: the framework updates or moves rows after it has written them.
        content_type_column: a column with each event's media type, in place of `content_type`.
        optional_key: an event whose persistence id is NULL is an entity of its own, whose id is
            the value of `identity`.
        is_own: `bridge init` creates the table, with a commit order of its own.
        has_many_tables: ``$schema`` and ``$table`` name a row's table, and are not its columns.
        sent: whatever reads the table itself treats a row with this mark as deleted. For the
            trigger and the log readers, only a mark that the row was inserted with counts.
        keeps_events: the application reads its events again, although they have no numbers.
        binary_key: the id's last column holds bytes, which are read as UTF-8, or else as hex.
        placed: columns that a shaped record needs. They travel with the headers, but an empty one
            is kept, and none is published as it is.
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
    event_id: str | None = None
    binary_payload: str | None = None
    updates_rows: bool = False
    content_type_column: str | None = None
    is_own: bool = False
    optional_key: bool = False
    has_many_tables: bool = False
    sent: SentMark | None = None
    keeps_events: bool = False
    binary_key: bool = False
    timezone: tzinfo | None = None
    placed: tuple[str, ...] = ()

    @property
    def carried(self) -> dict[str, str]:
        """The `headers` and the `placed` columns, by their names in an event's metadata."""
        headers = {reference(name).header: name for name in self.headers}
        return headers | {placed_name(name): name for name in self.placed}

    @property
    def naming_keys(self) -> str:
        """The keys of the configuration that name its columns, for a hint."""
        return "`columns`, `records.value` or `records.headers`" if self.placed else "`columns`"

    @property
    def is_event_store(self) -> bool:
        """Whether the application reads its events again, unlike those of an outbox table."""
        return self.keeps_events or self.sequence_nr is not None

    @property
    def key(self) -> tuple[str, ...]:
        """The columns of the persistence id, and that of the sequence number if there is one."""
        return (*self.persistence_id, *filter(None, [self.sequence_nr]))

    @property
    def tag_column(self) -> str | None:
        """The reference to the tags, if they are in the journal's table."""
        return self.tags.column if isinstance(self.tags, TagColumn) else None

    @property
    def tag_table(self) -> TagTable | None:
        """The separate table of tags, if there is one."""
        return self.tags if isinstance(self.tags, TagTable) else None

    @property
    def time_alias(self) -> str:
        """The name under which statements select the event time in milliseconds."""
        return "timestamp_ms" if self.is_own else "timestamp"

    @property
    def identity(self) -> str | None:
        """Return the column that identifies an event without a sequence number, if there is one.

        Rows are one event if they agree in this column, the persistence id and the payload. The
        column alone would drop a new event whose id was used before.
        """
        return None if self.sequence_nr else self.event_id or self.id

    @property
    def references(self) -> tuple[str, ...]:
        """The distinct values that are read, except `binary_payload`."""
        single = (self.sequence_nr, self.payload, self.tag_column, self.timestamp, self.event_type)
        more = (self.metadata, self.skip[0] if self.skip else None, self.id, self.identity)
        prefixes = self.tags.prefixes if isinstance(self.tags, TagColumn) else ()
        named = (*self.persistence_id, *single, *self.headers, *more, *prefixes, *self.placed)
        return tuple(dict.fromkeys(name for name in named if name is not None))

    @property
    def paths(self) -> list[str]:
        """The `references` that are paths into JSON."""
        return [name for name in self.references if reference(name).members]

    @property
    def names(self) -> tuple[str, ...]:
        """The table's distinct columns that are read, except `binary_payload`."""
        columns = (reference(name).column for name in self.references)
        computed = (SCHEMA, TABLE) if self.has_many_tables else ()
        return tuple(dict.fromkeys(name for name in columns if name not in computed))

    @property
    def addable(self) -> set[str]:
        """The columns that an event can do without: they are NULL in rows that predate them."""
        optional = (self.metadata, self.event_type, self.id, *self.headers, *self.placed)
        return set() if self.is_own else set(filter(None, optional))

    @property
    def stored_names(self) -> tuple[str, ...]:
        """The `names`, and the column of `sent`, which is no part of an event."""
        return tuple(dict.fromkeys((*self.names, *([self.sent.column] if self.sent else ()))))

    @property
    def parses_text(self) -> bool:
        """Whether a value is a path into JSON, or the time is a string."""
        has_paths = any(reference(name).members for name in self.references)
        return has_paths or (self.timestamp is not None and self.time_format == "text")
