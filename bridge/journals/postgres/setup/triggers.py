"""Build the trigger functions of `install: outbox` and `install: columns`."""

from dataclasses import dataclass
from enum import Enum, auto

from psycopg import sql

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX
from bridge.drivers.session_settings import TEXT_FORMS
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table_expressions import event_columns, is_event, stored_bytes
from bridge.journals.postgres.setup.install_step import Names
from bridge.layouts import Layout

__all__ = [
    "NO_CTID",
    "TRANSITION_TABLE",
    "UNCOPIED",
    "TableTraits",
    "WaitingRows",
    "columns_function",
    "outbox_function",
]

TRANSITION_TABLE = "bridge_inserted"
"""The name under which a statement trigger sees the new rows."""
NO_CTID = "(0,0)"
"""Stands for the location in the id of a row that a statement trigger could not read."""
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
    next_place = _fill(names, "next_place")
    if names.table.trigger == "row":
        location = "NEW.ctid, NEW.xmin"
        copy = _copy_row(names, traits, "RETURN NULL", next_place, location, sees_moves=sees_moves)
    else:
        next_place = f"coalesce(copy_places[copy_index], {next_place})"
        copy_row = _copy_row(names, traits, "CONTINUE", next_place, f"'{NO_CTID}', 0, place")
        copy = _copy_statement(names, traits, copy_row)
        # `bridge init` finds a saved row by its text. A plan that was cached for a large statement
        # would be compiled again for each small one.
        settings |= {**TEXT_FORMS, "jit": "off"}
    payload_type = "bytea" if layout.binary else "text"
    old_key = event_columns(names.table, "OLD")["event_key"]
    on_delete = f"\n  {_fill(names, 'note_delete', old_key=old_key)};" if sees_moves else ""
    parts = {"payload_type": payload_type, "on_delete": on_delete, "copy": copy}
    body = _fill(names, "outbox", **parts, guard=_guard(names))
    return _function(names, name, body, settings)


def columns_function(names: Names, name: str, layout: Layout, body: str) -> str:
    """Return the statement that creates a function of `columns`; `body` names its SQL."""
    key = (*layout.persistence_id, layout.sequence_nr or "")
    new = sql.SQL(", ").join(sql.SQL("NEW.") + sql.Identifier(column) for column in key)
    return _function(names, name, names.fill("trigger", body, key=new), {})


def _copy_row(
    names: Names,
    traits: TableTraits,
    done: str,
    next_place: str,
    location: str,
    *,
    sees_moves: bool = False,
) -> str:
    """Return the statements that copy the row `NEW`.

    Args:
        done: the statement that ends the work on this row.
        next_place: the expression for the copy's `ordering`.
        location: the expressions that end the id of a row that cannot be read.
    """
    layout = names.table.layout
    columns = _columns(names, traits, "NEW")
    values = {variable: columns[column] for variable, column in _VARIABLES.items()}
    assignments = (f"{to} := {text};" for to, text in values.items() if not text.startswith("NULL"))
    # A copy by an earlier trigger may have the same metadata column in another form.
    compared = ["payload", "event_type", *([] if layout.metadata else ["metadata"])]
    parts = {"number": "copy_nr" if layout.sequence_nr else "copy_place", "done": done}
    insert = _fill(
        names,
        "insert",
        **parts,
        on_repeat=_fill(names, "note_repeat", done=done) if layout.identity else done,
        compared=", ".join(compared),
        compared_with=", ".join(f"copy_{name.removeprefix('event_')}" for name in compared),
    )
    return _fill(
        names,
        "copy_row",
        **parts,
        wanted=is_event(layout, "NEW"),
        assignments="\n    ".join(assignments),
        doubtful_key=_doubtful_key(names, "copy_id", "copy_nr"),
        usable_id=f"({columns['persistence_id']})",
        whole_row=stored_bytes("NEW::text") if layout.binary else "NEW::text",
        location=location,
        skip_moved=f"\n  {_fill(names, 'skip_moved', done=done)};" if sees_moves else "",
        next_place=next_place,
        insert=_tolerating_conflicts(names, traits, insert),
        prefix=sql.Literal(STAND_IN_PREFIX),
        uncopied=sql.Literal(UNCOPIED),
        duplicate=sql.Literal(_DUPLICATE),
    )


def _copy_statement(names: Names, traits: TableTraits, copy_row: str) -> str:
    """Return the block that copies the transition table, and falls back on `copy_row`."""
    layout = names.table.layout
    columns = _columns(names, traits, "raw")
    # An assignment converts a column that was retyped; an INSERT would fail.
    columns["binary_payload"] += "::bytea"
    values = {f'"{name}"': columns[name] for name in _VARIABLES.values()}
    selected = values | {"wanted": is_event(layout, "raw")}
    parts = {
        "values": ", ".join(f"{text} AS {name}" for name, text in selected.items()),
        "inserted": TRANSITION_TABLE,
    }
    number = "stored_nr" if layout.sequence_nr else "place"
    insert = _fill(names, "insert_all", **parts, number=number)
    return _fill(
        names,
        "copy_statement",
        **parts,
        value_names=", ".join(values),
        doubtful_key=_doubtful_key(names, "stored_id", "stored_nr"),
        insert=_tolerating_conflicts(names, traits, insert),
        copy_row=copy_row,
    )


def _columns(names: Names, traits: TableTraits, raw: str) -> dict[str, str]:
    binary = names.table.layout.binary_payload if traits.binary_payload else None
    value = f"{raw}.{sql.Identifier(binary).as_string(None)}" if binary else "NULL"
    return event_columns(names.table, raw) | {"binary_payload": value}


def _doubtful_key(names: Names, stored_id: str, stored_nr: str) -> str:
    """Return the condition that a key may need a stand-in."""
    key = [stored_id, stored_nr] if names.table.layout.sequence_nr else [stored_id]
    missing = " OR ".join(f"{part} IS NULL" for part in key)
    limit = sql.Literal(MAX_ID_BYTES)
    return _fill(names, "doubtful_key", missing=missing, id=stored_id, max_bytes=limit)


def _tolerating_conflicts(names: Names, traits: TableTraits, insert: str) -> str:
    return insert if traits.unique_key else _fill(names, "insert_without_unique_key", insert=insert)


def _fill(names: Names, statement: str, /, **parts: str | sql.Composable) -> str:
    """Fill in a statement of `trigger.sql`; a part of type `str` is SQL."""
    parts["copy_columns"] = load("trigger")["copy_columns"]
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
