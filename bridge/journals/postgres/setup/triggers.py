"""Build the trigger functions of `install: outbox` and `install: columns`."""

import hashlib
from dataclasses import dataclass
from enum import Enum, auto

from psycopg import sql

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX
from bridge.drivers.session_settings import TEXT_FORMS
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import COMMIT_TRIGGER
from bridge.journals.postgres.db.table_expressions import (
    event_columns,
    is_new_event,
    key_stem,
    stem_range,
    stored_bytes,
)
from bridge.journals.postgres.setup.install_step import Names
from bridge.layouts import Layout

__all__ = [
    "UNCOPIED",
    "TableTraits",
    "WaitingRows",
    "columns_function",
    "outbox_function",
]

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
    "copy_binary": "binary_payload",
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


def outbox_function(
    names: Names, name: str, layout: Layout, traits: TableTraits, *, sees_moves: bool = False
) -> str:
    """Return the statement that creates the function which copies new rows to the outbox.

    Args:
        sees_moves: the trigger also fires for deleted rows, to recognise a row that is moved.
    """
    settings = dict(TEXT_FORMS) if traits.formatted_headers else {}
    if layout.tag_table:
        # raise into the trigger's exception handler instead of hiding tags
        settings["row_security"] = "off"
    at_commit = ""
    if not layout.sequence_nr:
        parts = {"commit_trigger": sql.Literal(COMMIT_TRIGGER), "own_place": _own_place(names)}
        at_commit = f"\n  {_fill(names, 'at_commit', **parts)};"
        # A plan from when the copy table was empty would scan it for each copy, and under
        # SERIALIZABLE make writers conflict. The penalty on scans must not start the compiler.
        settings |= {"enable_seqscan": "off", "jit": "off"}
    old_stem = key_stem(event_columns(names.table, "OLD")["event_key"])
    on_delete = f"\n  {_fill(names, 'note_delete', old_stem=old_stem)};" if sees_moves else ""
    body = _fill(
        names,
        "outbox",
        payload_type="bytea" if layout.binary else "text",
        at_commit=at_commit,
        on_delete=on_delete,
        guard=_guard(names),
        copy=_copy_row(names, traits, sees_moves=sees_moves),
    )
    return _function(names, name, body, settings)


def columns_function(names: Names, name: str, layout: Layout, body: str) -> str:
    """Return the statement that creates a function of `columns`; `body` names its SQL."""
    key = (*layout.persistence_id, layout.sequence_nr or "")
    new = sql.SQL(", ").join(sql.SQL("NEW.") + sql.Identifier(column) for column in key)
    return _function(names, name, names.fill("trigger", body, key=new), {})


def _copy_row(names: Names, traits: TableTraits, *, sees_moves: bool) -> str:
    """Return the statements that copy the row `NEW`."""
    layout = names.table.layout
    columns = _columns(names, traits, "NEW")
    values = {variable: columns[column] for variable, column in _VARIABLES.items()}
    assignments = (f"{to} := {text};" for to, text in values.items() if not text.startswith("NULL"))
    compared = {"payload": "copy_payload", "event_type": "copy_type"}
    if not layout.metadata:  # a copy by an earlier trigger may have that column in another form
        compared["metadata"] = "copy_metadata"
    if layout.tag_column:
        compared["tags"] = "copy_tags"
    if layout.timestamp:
        compared['"timestamp"'] = "copy_time"
    number = "copy_nr" if layout.sequence_nr else "copy_place"
    insert = _fill(
        names,
        "insert",
        number=number,
        on_repeat=_fill(names, "note_repeat") if layout.identity else "RETURN NULL",
        compared=", ".join(compared),
        compared_with=", ".join(compared.values()),
    )
    moved = _fill(names, "skip_moved", stem=key_stem("copy_key"), stem_range=stem_range("copy_key"))
    note_place = _fill(names, "note_place", own_place=_own_place(names))
    return _fill(
        names,
        "copy_row",
        number=number,
        wanted=is_new_event(layout, "NEW"),
        assignments="\n    ".join(assignments),
        doubtful_key=_doubtful_key(names),
        usable_id=f"({columns['persistence_id']})",
        whole_row=stored_bytes("NEW::text") if layout.binary else "NEW::text",
        skip_moved=f"\n  {moved};" if sees_moves else "",
        note_place="" if layout.sequence_nr else f"\n  {note_place};",
        insert=_tolerating_conflicts(names, traits, insert),
        prefix=sql.Literal(STAND_IN_PREFIX),
        uncopied=sql.Literal(UNCOPIED),
        duplicate=sql.Literal(_DUPLICATE),
    )


def _own_place(names: Names) -> sql.Literal:
    """Return the name of a setting; one transaction may write to several journals."""
    return sql.Literal(f"bridge.place_{hashlib.sha256(names.table.home.encode()).hexdigest()[:16]}")


def _columns(names: Names, traits: TableTraits, raw: str) -> dict[str, str]:
    binary = names.table.layout.binary_payload if traits.binary_payload else None
    value = f"{raw}.{sql.Identifier(binary).as_string(None)}" if binary else "NULL"
    return event_columns(names.table, raw) | {"binary_payload": value}


def _doubtful_key(names: Names) -> str:
    """Return the condition that a key may need a stand-in."""
    key = ["copy_id", "copy_nr"] if names.table.layout.sequence_nr else ["copy_id"]
    missing = " OR ".join(f"{part} IS NULL" for part in key)
    limit = sql.Literal(MAX_ID_BYTES)
    return _fill(names, "doubtful_key", missing=missing, id="copy_id", max_bytes=limit)


def _tolerating_conflicts(names: Names, traits: TableTraits, insert: str) -> str:
    return insert if traits.unique_key else _fill(names, "insert_without_unique_key", insert=insert)


def _fill(names: Names, statement: str, /, **parts: str | sql.Composable) -> str:
    """Fill in a statement of `trigger.sql`; a part of type `str` is SQL."""
    parts["copy_columns"] = load("trigger")["copy_columns"]
    parts["take_place"] = sql.SQL(names.fill("trigger", "take_place"))
    values = {key: sql.SQL(part) if isinstance(part, str) else part for key, part in parts.items()}
    return names.fill("trigger", statement, **values)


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
