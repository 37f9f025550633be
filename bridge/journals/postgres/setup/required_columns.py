"""Compare a table's columns with those that its layout requires."""

from collections.abc import Iterable

from bridge.journals.postgres.db.catalog import PostgresColumn
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.shared.rows.required_columns import ColumnTypes, Required, differences
from bridge.layouts import Layout

__all__ = ["has_formatted_headers", "wrong_columns", "wrong_read_columns"]

_WORDS = ("text", "character varying", "character", "citext", "enum")
_COUNT = ("bigint", "integer", "smallint")
_TEXTS = (*_WORDS, "uuid", *_COUNT)
_JSON = (*_WORDS, "json", "jsonb")
_TYPES = ColumnTypes(
    key=_TEXTS,
    sequence_nr=_COUNT,
    text_payload=(*_JSON, "uuid", *_COUNT),
    binary_payload=("bytea",),
    times={
        "ms": _COUNT,
        "s": (*_COUNT, "numeric", "double precision", "real"),
        "time": ("timestamp with time zone", "timestamp without time zone"),
        "text": _WORDS,
    },
    tags={
        "value": (*_WORDS, "text[]", "character varying[]", "jsonb"),
        "json": _JSON,
        "commas": _WORDS,
        "category": _WORDS,
    },
    event_type=_WORDS,
    json=_JSON,
    id=_COUNT,
)

_EVENTS: Required = {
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
_COPIES: Required = {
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
    columns, wanted = list(found), _TYPES.required(table.layout)
    optional = {column.name for column in columns} & {table.layout.binary_payload}
    return _differences({**wanted, **{name: ("bytea",) for name in optional if name}}, columns)


def has_formatted_headers(layout: Layout, found: Iterable[PostgresColumn]) -> bool:
    """Return whether a session's settings could change how a header or event id is printed."""
    plain = (*_TEXTS, *_JSON, "boolean", "numeric")
    printed = (*layout.carried.values(), layout.identity)
    return any(column.name in printed and column.type not in plain for column in found)


def wrong_read_columns(table: JournalTable, found: Iterable[PostgresColumn]) -> list[str]:
    """Do the same for the table that the relay reads, including the columns for the order."""
    if table.layout.is_own:
        return _differences(_EVENTS, found)
    if table.by_id:
        return _differences(_TYPES.required(table.layout), found)
    order = {table.txid_column: ("xid8",), table.ordering_column: ("bigint",)}
    columns = _COPIES if table.install == "outbox" else _TYPES.required(table.layout)
    return _differences({**columns, **order}, found)


def _differences(required: Required, found: Iterable[PostgresColumn]) -> list[str]:
    return differences(required, {column.name: [column.type] for column in found})
