"""The columns of a journal as SQL expressions, for the trigger and for reading the table itself."""

import json
from collections.abc import Iterable, Mapping

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, stand_in_id
from bridge.journals.mysql.db.catalog import BINARY_TYPES, INTEGER_TYPES, MysqlColumn
from bridge.journals.mysql.db.table import quoted
from bridge.journals.shared.named_sql import named_statements
from bridge.layouts import FixedTags, Layout, TagColumn, TagTable

__all__ = [
    "MAX_ID_CHARACTERS",
    "RowExpressions",
    "fragment",
    "literal",
    "stand_in",
    "stored_id",
    "tagged_event",
]

MAX_ID_CHARACTERS = 255
"""Width of `persistence_id` in bridge's tables."""

_ANY_TEXT = MysqlColumn("text", None, numbers_rows=False)


def literal(value: str | bool | list[str]) -> str:
    """Return a value as SQL text for a statement with parameters; a list as JSON."""
    if isinstance(value, bool):
        return str(value).upper()
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return "'" + text.replace("\\", "\\\\").replace("'", "''").replace("%", "%%") + "'"


def fragment(name: str, **values: str) -> str:
    """Return an expression of `source.sql`."""
    return named_statements("bridge.journals.mysql", "source")[name].format(**values)


def stand_in(text: str) -> str:
    """Return SQL for `stand_in_id` of a string."""
    return fragment("stand_in", prefix=literal(STAND_IN_PREFIX), text=text)


def stored_id(persistence_id: str) -> str:
    """Return the id under which bridge's tables list an entity whose id may be longer."""
    fits = len(persistence_id) <= MAX_ID_CHARACTERS
    return persistence_id if fits else stand_in_id(persistence_id.encode())


def tagged_event(row: str, names: Iterable[str]) -> str:
    """Return SQL for the key that joins a tag to its event, from columns of either table."""
    parts = ", ".join(fragment("text", column=f"{row}.{quoted(name)}") for name in names)
    return fragment("tagged_event", text=f"CONCAT_WS('/', {parts})")


class RowExpressions:
    """The parts of an event as expressions of one row; strings are in utf8mb4.

    They depend on the family of a column's type only, so that widening it keeps the trigger valid.

    Args:
        columns: of the table; one that is missing counts as text.
        row: name of the row in the statement.
        copied: rows go to the outbox, so an id over `MAX_ID_CHARACTERS` gets a stand-in.
    """

    def __init__(
        self, layout: Layout, columns: Mapping[str, MysqlColumn], row: str, *, copied: bool = True
    ) -> None:
        self._layout = layout
        self._columns = columns
        self._row = row
        self._copied = copied

    def column(self, name: str) -> str:
        """Return a column unconverted."""
        return f"{self._row}.{quoted(name)}"

    def text(self, name: str | None) -> str:
        """Return a column as a string; NULL for no column."""
        if name is None:
            return "NULL"
        kind, column = self._kind(name), self.column(name)
        if kind in BINARY_TYPES:
            is_utf8 = fragment("is_utf8", column=column)
            return fragment("text_of_bytes", column=column, is_utf8=is_utf8)
        if kind in INTEGER_TYPES:
            return fragment("text_of_integer", column=column)
        return fragment("text_of_timestamp" if kind == "timestamp" else "text", column=column)

    @property
    def is_event(self) -> str:
        """False for a row that the layout skips."""
        if self._layout.skip is None:
            return "TRUE"
        name, value = self._layout.skip
        return fragment("wanted", column=self.column(name), value=literal(value))

    @property
    def id_text(self) -> str:
        """The persistence id, which may be NULL or unusable."""
        name = self._layout.persistence_id[0]
        if self._kind(name) != "binary":
            return self.text(name)
        column = self.column(name)
        return fragment("id_of_bytes", column=column, uuid=fragment("uuid", column=column))

    @property
    def number(self) -> str:
        """The sequence number, NULL if it is unusable; 0 in a layout without one."""
        name = self._layout.sequence_nr
        return fragment("integer", column=self.column(name)) if name else "0"

    @property
    def has_usable_key(self) -> str:
        """True if the row can be published under its own id and sequence number; else not true."""
        text = self.id_text
        fits = f"OCTET_LENGTH({text}) <= {MAX_ID_BYTES}"
        if self._copied:
            fits = f"CHAR_LENGTH({text}) <= {MAX_ID_CHARACTERS}"
        return f"{fits} AND {fragment('is_unicode', text=text)} AND {self.number} IS NOT NULL"

    @property
    def stand_in_id(self) -> str:
        """The id of a row without a usable key: one per entity if possible, else one per row."""
        has_key = f"{self.id_text} IS NOT NULL AND {self.number} IS NOT NULL"
        return f"IF({has_key}, {stand_in(self.id_text)}, {self.content_id})"

    @property
    def content_id(self) -> str:
        """A stand-in id from the row's values; `binlog.rows` computes the same."""
        layout = self._layout
        name = layout.tag_column
        tags = self.column(name) if name and self._kind(name) in BINARY_TYPES else self.text(name)
        time = self.time if layout.timestamp else "NULL"
        values = (self.id_text, self.text(layout.sequence_nr), time, self.payload, tags)
        hashed = (f"COALESCE(SHA2({v}, 256), '')" for v in (*values, self.text(layout.event_type)))
        return stand_in(f"CONCAT_WS('/', {', '.join(hashed)})")

    @property
    def persistence_id(self) -> str:
        """The id or its stand-in."""
        return f"IF({self.has_usable_key}, {self.id_text}, {self.stand_in_id})"

    @property
    def event_key(self) -> str:
        """16 bytes that identify an event without a sequence number; NULL if nothing does."""
        if self._layout.identity is None:
            return "NULL"
        event_id = self._header(self._layout.identity)
        return fragment("event_key", event_id=event_id, id=self.id_text, payload=self.payload)

    @property
    def payload(self) -> str:
        """Bytes as they are, anything else as a string."""
        name = self._layout.payload
        return self.column(name) if self._layout.binary else self.text(name)

    @property
    def time(self) -> str:
        """Milliseconds since 1970; 0 for NULL, and NULL for a value that is no time."""
        name, form = self._layout.timestamp, self._layout.time_format
        if name is None:
            return fragment("time_none")
        dates = "timestamp" if self._kind(name) == "timestamp" else "datetime"
        return fragment(f"time_{dates if form == 'time' else form}", column=self.column(name))

    @property
    def tags(self) -> str:
        """The tags in the form that the layout's row mapper parses."""
        match self._layout.tags:
            case FixedTags(tags):
                return literal(list(tags))
            case TagTable(table, name, keys):
                pairs = (f"tag.{quoted(key)} = {self.column(to)}" for key, to in keys.items())
                names = {"column": quoted(name), "table": quoted(table)}
                return fragment("tags_table", keys=" AND ".join(pairs), **names)
            case TagColumn(name, form, path):
                return fragment(f"tags_{'path' if path else form}", text=self.text(name))

    @property
    def metadata(self) -> str:
        """Headers and metadata; or the reason to park the event, if a string is not UTF-8."""
        layout = self._layout
        found = self.text(layout.metadata)
        if layout.headers:
            pairs = (f"{literal(name)}, {self._header(name)}" for name in layout.headers)
            headers = fragment("headers", headers=", ".join(pairs))
            both = fragment("headers_and_metadata", headers=headers, text=found)
            found = both if layout.metadata else headers
        tags = layout.tag_column
        for name in (tags, layout.event_type, layout.metadata):
            if name is not None and self._kind(name) in BINARY_TYPES:
                is_utf8 = fragment("is_utf8", column=self.column(name))
                problem = literal(f"column {name} holds bytes that are not UTF-8")
                found = fragment(
                    "checked_metadata", is_utf8=is_utf8, metadata=found, problem=problem
                )
        return found

    def _header(self, name: str) -> str:
        if self._kind(name) not in {*BINARY_TYPES, "bit"}:
            return self.text(name)
        column = self.column(name)
        return fragment("header_of_bytes", column=column, uuid=fragment("uuid", column=column))

    def _kind(self, name: str) -> str:
        return self._columns.get(name, _ANY_TEXT).kind
