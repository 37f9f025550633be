"""Build the trigger functions of `install: outbox` and `install: columns`."""

from dataclasses import dataclass
from enum import Enum, auto

from psycopg import sql

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX
from bridge.journals.postgres.db.local_settings import TEXT_FORMS
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table_expressions import event_columns, is_event, stored_bytes
from bridge.journals.postgres.setup.install_step import Names
from bridge.layouts import Layout

__all__ = ["UNCOPIED", "TableTraits", "WaitingRows", "columns_function", "outbox_function"]

UNCOPIED = f"{STAND_IN_PREFIX}uncopied"
"""Starts the id of a row that the trigger could not read, because a column has changed."""

_DUPLICATE = f"{STAND_IN_PREFIX}duplicate"
_VARIABLES = {
    "copy_id": "stored_id",
    "copy_nr": "stored_nr",
    "copy_payload": "payload",
    "copy_tags": "tags",
    "copy_time": "timestamp",
    "copy_type": "event_type",
    "copy_metadata": "metadata",
    "copy_key": "event_key",
}


class WaitingRows(Enum):
    """What the first installation does with rows that have no sequence numbers; a stored format."""

    COPY = auto()
    """Copy them while writers wait."""
    COPY_LATER = auto()
    SKIP = auto()


@dataclass(frozen=True)
class TableTraits:
    """The facts about a journal's table that its installation depends on.

    Attributes:
        unique_key: a unique index keeps two rows from being the same event.
        binary_payload: it has the layout's optional column.
        formatted_headers: session settings decide how a header's value is printed.
        waiting: `COPY` also if that is done already.
    """

    unique_key: bool = True
    binary_payload: bool = False
    formatted_headers: bool = False
    waiting: WaitingRows = WaitingRows.COPY


def outbox_function(names: Names, name: str, layout: Layout, traits: TableTraits) -> str:
    """Return the statement that creates the function which copies a row to the outbox."""
    columns = event_columns(names.table, "NEW")
    values = {variable: columns[column] for variable, column in _VARIABLES.items()}
    if layout.binary_payload and traits.binary_payload:
        values["copy_binary"] = f"NEW.{sql.Identifier(layout.binary_payload).as_string(None)}"
    assignments = (f"{to} := {text};" for to, text in values.items() if not text.startswith("NULL"))
    # Formats 1 and 2 may write the same metadata column differently.
    compared = ["payload", "event_type", *([] if layout.metadata else ["metadata"])]
    texts = {
        "copy_columns": load("trigger")["copy_columns"],
        "number": "copy_nr" if layout.sequence_nr else "copy_place",
        "compared": ", ".join(compared),
        "compared_with": ", ".join(f"copy_{name.removeprefix('event_')}" for name in compared),
        "payload_type": "bytea" if layout.binary else "text",
        "wanted": is_event(layout, "NEW"),
        "assignments": "\n    ".join(assignments),
        "missing": "copy_id IS NULL" + (" OR copy_nr IS NULL" if layout.sequence_nr else ""),
        "usable_id": f"({columns['persistence_id']})",
        "whole_row": stored_bytes("NEW::text") if layout.binary else "NEW::text",
    }
    parts = {key: sql.SQL(text) for key, text in texts.items()}
    insert = sql.SQL(names.fill("trigger", "insert", **parts))
    if not traits.unique_key:
        insert = sql.SQL(compose("trigger", "insert_without_unique_key", insert=insert))
    body = names.fill(
        "trigger",
        "outbox",
        **parts,
        guard=_guard(names),
        insert=insert,
        max_bytes=sql.Literal(MAX_ID_BYTES),
        prefix=sql.Literal(STAND_IN_PREFIX),
        uncopied=sql.Literal(UNCOPIED),
        duplicate=sql.Literal(_DUPLICATE),
    )
    settings = dict(TEXT_FORMS) if traits.formatted_headers else {}
    if layout.tag_table:
        # raise into the trigger's exception handler instead of hiding tags
        settings["row_security"] = "off"
    return _function(names, name, body, settings)


def columns_function(names: Names, name: str, layout: Layout, body: str) -> str:
    """Return the statement that creates a function of `columns`; `body` names its SQL."""
    key = (*layout.persistence_id, layout.sequence_nr or "")
    new = sql.SQL(", ").join(sql.SQL("NEW.") + sql.Identifier(column) for column in key)
    return _function(names, name, names.fill("trigger", body, key=new), {})


def _guard(names: Names) -> sql.Composable:
    schema = sql.Literal(names.table.schema)
    tables = sql.SQL(names.fill("record", "recorded_tables"))
    return sql.SQL(names.fill("trigger", "guard", schema_text=schema, recorded_tables=tables))


def _function(names: Names, name: str, body: str, settings: dict[str, str]) -> str:
    quote = "$bridge$"
    while quote in body:  # in a configured column name or tag
        quote = f"{quote[:-1]}_$"
    return compose(
        "trigger",
        "function",
        function=names.own(name),
        settings=sql.SQL("".join(f" SET {key} = '{value}'" for key, value in settings.items())),
        body=sql.SQL(f"{quote}\n{body}\n{quote}"),
    )
