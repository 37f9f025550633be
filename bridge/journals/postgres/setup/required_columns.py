"""Compare a table's columns with those that its layout requires."""

from collections.abc import Iterable, Mapping, Sequence

from bridge.journals.postgres.db.catalog import PostgresColumn
from bridge.journals.postgres.db.table import JournalTable
from bridge.layouts import Layout, TagColumn

__all__ = ["has_formatted_headers", "wrong_columns", "wrong_read_columns"]

_WORDS = ("text", "character varying", "character", "citext", "enum")
_COUNT = ("bigint", "integer", "smallint")
_TEXTS = (*_WORDS, "uuid", *_COUNT)
_JSON = (*_WORDS, "json", "jsonb")
_TIMES = {
    "ms": _COUNT,
    "s": (*_COUNT, "numeric", "double precision", "real"),
    "time": ("timestamp with time zone", "timestamp without time zone"),
}
_TAGS = {
    "value": (*_WORDS, "text[]", "character varying[]", "jsonb"),
    "json": _JSON,
    "commas": _WORDS,
    "category": _WORDS,
}

_EVENTS: Mapping[str, Sequence[str]] = {
    "persistence_id": ("text",),
    "sequence_nr": ("bigint",),
    "event_type": ("text",),
    "content_type": ("text",),
    "payload": ("bytea",),
    "tags": ("text[]",),
    "metadata": ("jsonb",),
    "timestamp_ms": ("bigint",),
    "txid": ("xid8",),
    "ordering": ("bigint",),
}
_COPIES: Mapping[str, Sequence[str]] = {
    "persistence_id": ("text",),
    "sequence_nr": ("bigint",),
    "payload": ("text", "bytea"),
    "tags": ("text",),
    "timestamp": ("bigint",),
    "event_type": ("text",),
    "metadata": ("text",),
}


def wrong_columns(table: JournalTable, found: Iterable[PostgresColumn]) -> list[str]:
    """Describe each missing or mistyped column of the journal."""
    if table.layout.is_own:
        return _differences(_EVENTS, found)
    columns, wanted = list(found), _layout_columns(table.layout)
    optional = {column.name for column in columns} & {table.layout.binary_payload}
    return _differences(wanted | {name: ("bytea",) for name in optional if name}, columns)


def has_formatted_headers(layout: Layout, found: Iterable[PostgresColumn]) -> bool:
    """Return whether a session's settings could change how a header or event id is printed."""
    plain = (*_TEXTS, *_JSON, "boolean", "numeric")
    printed = (*layout.headers, layout.identity)
    return any(column.name in printed and column.type not in plain for column in found)


def wrong_read_columns(table: JournalTable, found: Iterable[PostgresColumn]) -> list[str]:
    """Do the same for the table that the relay reads, including the columns for the order."""
    if table.layout.is_own:
        return _differences(_EVENTS, found)
    if table.by_id:
        return _differences(_layout_columns(table.layout), found)
    order = {table.txid_column: ("xid8",), table.ordering_column: ("bigint",)}
    columns = _COPIES if table.install == "outbox" else _layout_columns(table.layout)
    return _differences({**columns, **order}, found)


def _layout_columns(layout: Layout) -> dict[str, Sequence[str]]:
    """Return the columns that are read, each with its accepted types."""
    wanted: dict[str, Sequence[str]] = dict.fromkeys(layout.persistence_id, _TEXTS)
    if layout.sequence_nr:
        wanted[layout.sequence_nr] = _COUNT
    wanted[layout.payload] = ("bytea",) if layout.binary else _JSON
    if layout.timestamp:
        wanted[layout.timestamp] = _TIMES[layout.time_format]
    if isinstance(layout.tags, TagColumn):
        tags = _JSON if layout.tags.path else _TAGS[layout.tags.format]
        wanted.setdefault(layout.tags.column, tags)
    if layout.event_type:
        wanted.setdefault(layout.event_type, _WORDS)
    if layout.metadata:
        wanted.setdefault(layout.metadata, _JSON)
    if layout.id:
        wanted.setdefault(layout.id, _COUNT)
    for name in layout.names:
        wanted.setdefault(name, ())
    return wanted


def _differences(
    expected: Mapping[str, Sequence[str]], found: Iterable[PostgresColumn]
) -> list[str]:
    types = {column.name: column.type for column in found}
    return [
        f"column {name}: found {types.get(name, 'no such column')}, "
        f"expected {' or '.join(wanted) or 'one'}"
        for name, wanted in expected.items()
        if name not in types or (wanted and types[name] not in wanted)
    ]
