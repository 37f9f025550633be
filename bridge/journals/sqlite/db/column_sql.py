"""The columns of an application's table as SQL expressions, for the trigger and for reading."""

import json

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.column_sql import ColumnSql
from bridge.layouts import Layout

__all__ = ["expressions", "literal", "quoted"]


def quoted(name: str) -> str:
    """Return an identifier as SQL text."""
    return '"' + name.replace('"', '""') + '"'


def literal(value: str | bool | list[str]) -> str:
    """Return a value as SQL text; a list as JSON."""
    if isinstance(value, bool):
        return str(int(value))
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return "'" + text.replace("'", "''") + "'"


def expressions(layout: Layout, row: str) -> dict[str, str]:
    """Return those of `ColumnSql.columns` for the row named `row`, and two more.

    `persistence_id` and `sequence_nr` are NULL if they are unusable. `stand_in` is then the id of
    the row. `is_event` is false for a row that the layout skips.
    """

    def column(name: str) -> str:
        return _DIALECT.value(row, name)

    found = _DIALECT.columns(layout, row)
    if layout.timestamp and not layout.id:
        sort_time, time = f"sort_time_{layout.time_format}", found["time_as_utc"]
        found["moment"] = _fill(sort_time, column=column(layout.timestamp), time=time)
    names = (*layout.key, *filter(None, [layout.timestamp]))
    found["stand_in"] = _fill(
        "stand_in",
        prefix=literal(STAND_IN_PREFIX),
        values=" || '/' || ".join(f"hex({column(name)})" for name in names),
        payload=column(layout.payload),
    )
    return {**found, "is_event": _DIALECT.wanted(layout, row)}


def _fill(name: str, **values: str) -> str:
    return _DIALECT.fragments[name].format(**values)


def _fragments() -> dict[str, str]:
    """Return the fragments of `source.sql`, with those that are part of others filled in."""
    found = dict(named_statements("bridge.journals.sqlite", "source"))
    for outer, inner in (
        ("id", "uuid"),
        ("header", "uuid"),
        ("id_part", "id"),
        ("time_text", "time_time"),
    ):
        found[outer] = found[outer].replace(f"{{{inner}}}", found[inner])
    return found


_DIALECT = ColumnSql(_fragments(), quoted, literal)
