"""Generate the triggers for a journal's configuration and column types."""

import hashlib
from collections.abc import Mapping
from typing import NamedTuple

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.mysql.db.catalog import MysqlColumn
from bridge.journals.mysql.db.column_sql import RowExpressions, fragment, literal, tagged_event
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import INSERT_TRIGGER, TAG_TRIGGER, MysqlTable, quoted
from bridge.journals.mysql.db.variants import variant, variant_key
from bridge.journals.shared.rows.mapper import PROBLEM_PREFIX
from bridge.layouts import Layout

__all__ = [
    "LABEL_PREFIX",
    "REPEATED",
    "UNCOPIED",
    "compares_payloads_only",
    "definitions",
    "has_current_format",
]

LABEL_PREFIX = "bridge2_"
"""Starts a trigger's body. A digest of the parts that depend on the journal follows."""

_OUTER_HANDLER = "DECLARE EXIT HANDLER FOR 1146"

REPEATED = f"{STAND_IN_PREFIX}repeated"
"""`persistence_id` of the outbox rows that stand for rows with the identity of an earlier event."""

_REPEAT_REASON = f"{PROBLEM_PREFIX}a row has the event id, key and payload of an earlier event"

UNCOPIED = f"{STAND_IN_PREFIX}uncopied"
"""`persistence_id` of the outbox rows that stand for rows which a trigger could not read."""

_ERRORS = "1048, 1054, 1210, 1267, 1270, 1271, 1690, 3143, 4078, 4079"
"""NULL, unknown column, and arguments of the wrong type, collation or range. Errors of locks and of
the server are the application's to handle."""

_COLUMNS = "persistence_id, sequence_nr, `timestamp`, payload, tags, event_type, metadata"


class Definition(NamedTuple):
    """A trigger: the label that starts its body, and the statement that creates it."""

    label: str
    statement: str


def definitions(
    table: MysqlTable, columns: Mapping[str, MysqlColumn], collation: str
) -> dict[str, Definition]:
    """Return the triggers by name, in the order in which they are created."""
    layout, tags = table.layout, table.layout.tag_table
    if table.install is None:
        return {}
    bodies = {INSERT_TRIGGER: _insert_body(layout, columns, collation, notes_repeats=True)}
    if tags is not None:
        tag = fragment("text", column=f"NEW.{quoted(tags.column)}")
        event = tagged_event("NEW", tags.keys)
        bodies[TAG_TRIGGER] = _body(_sql("copy_tag", tag=tag, event=event), event, tag)
    # Installed triggers have these labels, so the text that is hashed is a stored format.
    without_note = _insert_body(layout, columns, collation, notes_repeats=False)
    labelled = bodies | {INSERT_TRIGGER: without_note}
    found = {}
    for name, on_table in table.triggers.items():
        label = LABEL_PREFIX + hashlib.sha256(labelled[name].encode()).hexdigest()[:8]
        names = {"trigger": name, "table": quoted(on_table), "label": label}
        found[name] = Definition(label, _sql("create", body=bodies[name], **names))
    return found


def compares_payloads_only(body: str) -> bool:
    """Return whether an installed trigger, of an earlier release, ignores topic and type."""
    lacks_variants = "bridge_keys" in body and "bridge_variant" not in body
    return lacks_variants or "AND payload <=> " in body


def has_current_format(table: MysqlTable, name: str, body: str) -> bool:
    """Return whether an installed trigger has the parts that its label's digest leaves out."""
    notes_repeats = table.has_keys and name == INSERT_TRIGGER
    return _OUTER_HANDLER in body and (REPEATED in body or not notes_repeats)


def _insert_body(
    layout: Layout, columns: Mapping[str, MysqlColumn], collation: str, *, notes_repeats: bool
) -> str:
    plain = RowExpressions(layout, columns, "NEW")
    variables = {path: f"bridge_path_{n}" for n, path in enumerate(layout.paths)}
    row = RowExpressions(layout, columns, "NEW", known=variables)
    copy = _copy(layout, row, collation, _note_repeat(row) if notes_repeats else "BEGIN END")
    if not variables:
        return _body(copy, row.id_text, row.payload)
    assignments = (f"SET {name} = {plain.column(path)}" for path, name in variables.items())
    copy = _sql("follow_paths", assignments=";\n    ".join(assignments), copy=copy)
    body = _body(copy, row.id_text, row.payload)
    return _sql("with_variables", variables=", ".join(variables.values()), body=body)


def _copy(layout: Layout, row: RowExpressions, collation: str, on_repeat: str) -> str:
    # A tag table has no rows of the event yet: by this key they are found when the copy is read.
    tags = tagged_event("NEW", layout.tag_table.keys.values()) if layout.tag_table else row.tags
    kind = "numbered" if layout.sequence_nr else "identified" if layout.identity else "unnumbered"
    return _sql(
        f"copy_{kind}",
        collation=collation,
        columns=_COLUMNS,
        content=", ".join([row.payload, tags, row.text(layout.event_type), row.metadata]),
        content_id=row.content_id,
        event_key=row.event_key,
        has_usable_key=row.has_usable_key,
        id_text=row.id_text,
        is_event=row.is_new_event,
        keep_both=_keep(row.id_text, row.payload),
        number=row.number,
        on_repeat=on_repeat,
        is_equal=_is_equal(layout, row),
        variant=variant(layout, row),
        variant_key=variant_key("bridge_key", "bridge_variant"),
        payload=row.payload,
        persistence_id=row.persistence_id,
        stand_in_id=row.stand_in_id,
        time=row.event_time,
    )


def _is_equal(layout: Layout, row: RowExpressions) -> str:
    """Return the condition that a copy is one of the new row."""
    values = {"payload": row.payload, "event_type": row.text(layout.event_type)}
    values |= {"metadata": row.metadata}
    values |= {"tags": row.tags} if layout.tag_column else {}
    values |= {"`timestamp`": row.event_time} if layout.timestamp else {}
    return " AND ".join(_sql("is_equal", column=name, value=sql) for name, sql in values.items())


def _note_repeat(row: RowExpressions) -> str:
    return _sql(
        "note_repeat",
        keep_both=_keep(row.id_text, row.payload),
        persistence_id=row.persistence_id,
        reason=literal(_REPEAT_REASON),
        repeat_key=_sql("repeat_key", key="bridge_repeated"),
        repeated=literal(REPEATED),
    )


def _body(copy: str, id_text: str, payload: str) -> str:
    return _sql(
        "body",
        copy=copy,
        errors=_ERRORS,
        keep_both=_keep(id_text, payload),
        keep_payload=_keep("NULL", payload),
        keep_nothing=_keep("NULL", "NULL"),
    )


def _keep(id_text: str, payload: str) -> str:
    return _sql("keep", uncopied=literal(UNCOPIED), id=id_text, payload=payload)


def _sql(name: str, **values: str) -> str:
    return load("trigger", name).format(**values)
