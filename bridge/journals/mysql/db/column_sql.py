"""The columns of a journal as SQL expressions, for the trigger and for reading the table itself."""

import json
from collections.abc import Collection, Iterable, Mapping

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, stand_in_id
from bridge.journals.mysql.db.catalog import BINARY_TYPES, INTEGER_TYPES, MysqlColumn
from bridge.journals.mysql.db.table import quoted
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.column_sql import missing_payload
from bridge.layouts import FixedTags, Layout, TagColumn, TagTable, reference
from bridge.layouts.references import placed_name
from bridge.layouts.zones import offset_lists

__all__ = [
    "MAX_ID_CHARACTERS",
    "RowExpressions",
    "fragment",
    "literal",
    "placed_in_utc",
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


def placed_in_utc(layout: Layout, columns: Mapping[str, MysqlColumn]) -> list[str]:
    """Return the placed columns that need an offset, or they would be read in the layout's zone.

    A TIMESTAMP is printed in UTC, and looks like a DATETIME.
    """
    if layout.timezone is None:
        return []
    return [name for name in layout.placed if columns.get(name, _ANY_TEXT).kind == "timestamp"]


def _digest(value: str) -> str:
    return f"SHA2({value}, 256)"


class RowExpressions:
    """The parts of an event as expressions of one row; strings are in utf8mb4.

    They depend on the family of a column's type only, so that widening it keeps the trigger valid.

    Args:
        columns: of the table; one that is missing counts as text.
        row: name of the row in the statement.
        copied: rows go to the outbox, so an id over `MAX_ID_CHARACTERS` gets a stand-in.
        known: SQL to use for some of the layout's paths, instead of following them.
        payload_digest: SQL for the payload's SHA-256 in hex, if the row lacks the payload.
        in_utc: the result of `placed_in_utc`, if `columns` do not show the table's own types.
    """

    def __init__(
        self,
        layout: Layout,
        columns: Mapping[str, MysqlColumn],
        row: str,
        *,
        copied: bool = True,
        known: Mapping[str, str] | None = None,
        payload_digest: str | None = None,
        in_utc: Collection[str] = (),
    ) -> None:
        self._in_utc = in_utc or placed_in_utc(layout, columns)
        self._known = known or {}
        self._payload_digest = payload_digest
        self._layout = layout
        self._columns = columns
        self._row = row
        self._copied = copied

    def column(self, name: str) -> str:
        """Return a column unconverted; for a path into JSON, a string or NULL."""
        column, members = reference(name)
        if not members:
            return f"{self._row}.{quoted(name)}"
        if name in self._known:
            return self._known[name]
        text = self.text(column)
        plain = hidden = fragment("document", text=text)
        mark = fragment("number_mark", text=text)
        for member in members:
            path = literal(f'$."{member}"')
            plain = fragment("member", document=plain, path=path)
            hidden = fragment("member_with_hidden_numbers", document=hidden, path=path, mark=mark)
        return fragment("exact_member", text=text, plain=plain, hidden=hidden, mark=mark)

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
    def is_new_event(self) -> str:
        """Whether an inserted row is an event that no poller has sent."""
        return f"{self.is_event} AND NOT {self.is_sent}" if self._layout.sent else self.is_event

    @property
    def sent_mark(self) -> str:
        """The column of `Layout.sent` as a string."""
        name = self._layout.sent.column if self._layout.sent else None
        if name and self._kind(name) == "bit":
            return fragment("text_of_integer", column=self.column(name))
        return self.text(name)

    @property
    def is_sent(self) -> str:
        """Whether a poller has marked the row as sent; never NULL."""
        if self._layout.sent is None:
            return "FALSE"
        return fragment("is_sent", text=self.sent_mark, pattern=literal(self._layout.sent.pattern))

    @property
    def id_text(self) -> str:
        """The persistence id, which may be NULL or unusable."""
        layout = self._layout
        found = self._id(layout.persistence_id[0])
        if layout.optional_key and layout.identity:
            return f"COALESCE({found}, {self._header(layout.identity)})"
        return found

    def _id(self, name: str) -> str:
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
        before = map(_digest, (self.id_text, self.text(layout.sequence_nr), time))
        after = map(_digest, (tags, self.text(layout.event_type)))
        hashed = (f"COALESCE({digest}, '')" for digest in (*before, self.payload_digest, *after))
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
        return self._key(self._header(self._layout.identity))

    @property
    def event_id(self) -> str:
        """The identity as its header has it; an empty string for NULL."""
        name = self._layout.identity
        return f"COALESCE({self._header(name)}, '')" if name else "''"

    @property
    def listed_key(self) -> str:
        """The string under which `bridge_before` lists an event without a sequence number."""
        return f"CONVERT(HEX({self._key(self.event_id)}) USING utf8mb4)"

    def _key(self, event_id: str) -> str:
        return fragment("event_key", event_id=event_id, id=self.id_text, digest=self.payload_digest)

    @property
    def payload_digest(self) -> str:
        """The payload's SHA-256 in hex."""
        return self._payload_digest or _digest(self.payload)

    @property
    def payload(self) -> str:
        """Bytes as they are, anything else as a string; its column if a path finds nothing."""
        name = self._layout.payload
        if (path := reference(name)).members:
            return f"COALESCE({self.text(name)}, {self.text(path.column)})"
        return self.column(name) if self._layout.binary else self.text(name)

    @property
    def time(self) -> str:
        """Milliseconds since 1970, as if local times were UTC; 0 for NULL, NULL for no time."""
        name, form = self._layout.timestamp, self._layout.time_format
        if name is None:
            return fragment("time_none")
        if form == "text":
            text = self.text(name)
            return fragment("time_text", text=text, zone=fragment("zone", text=text))
        dates = "timestamp" if self._kind(name) == "timestamp" else "datetime"
        return fragment(f"time_{dates if form == 'time' else form}", column=self.column(name))

    @property
    def event_time(self) -> str:
        """`time`, in the layout's zone. A TIMESTAMP has its own."""
        name, zone = self._layout.timestamp, self._layout.timezone
        if name is None or zone is None or self._kind(name) == "timestamp":
            return self.time
        return fragment("time_in_zone", time=self.time, text=self.text(name), **offset_lists(zone))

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
            case TagColumn(name, _, _, (_, *_) as prefixes):
                joined = ", '.', ".join(map(self.text, (*prefixes, name)))
                return fragment("tags_value", text=f"CONCAT({joined})")
            case TagColumn(name) if reference(name).members:  # the row mapper follows the path
                return fragment("tags_path", text=self.text(reference(name).column))
            case TagColumn(name, form, path):
                return fragment(f"tags_{'path' if path else form}", text=self.text(name))

    @property
    def metadata(self) -> str:
        """Headers and metadata; or the reason to park the event, if SQL cannot read it."""
        layout = self._layout
        found = self.text(layout.metadata)
        if layout.carried:
            pairs = (
                f"{literal(header)}, {self._carried(header, name)}"
                for header, name in layout.carried.items()
            )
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
        if reference(layout.payload).members:
            problem = literal(missing_payload(layout))
            found = f"IF({self.column(layout.payload)} IS NULL, {problem}, {found})"
        return found

    def _carried(self, header: str, name: str) -> str:
        return self._placed(name) if header == placed_name(name) else self._header(name)

    def _placed(self, name: str) -> str:
        """Print a column as the log has it: a number has no display width, and JSON is a string."""
        kind, column = self._kind(name), self.column(name)
        if name in self._in_utc:
            return f"CONCAT({self.text(name)}, '+00:00')"
        if kind in ("bit", "decimal"):
            return fragment("text_of_integer", column=column)
        if kind == "double":
            return fragment("text_of_double", column=column)
        return fragment("plain_string", text=self._header(name))

    def _header(self, name: str) -> str:
        if self._kind(name) not in {*BINARY_TYPES, "bit"}:
            return self.text(name)
        column = self.column(name)
        return fragment("header_of_bytes", column=column, uuid=fragment("uuid", column=column))

    def _kind(self, name: str) -> str:
        return self._columns.get(name, _ANY_TEXT).kind
