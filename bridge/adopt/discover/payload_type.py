"""Explain a payload column of a type that bridge cannot read."""

from bridge.admin.text import printable
from bridge.adopt.discover.guessing import unreadable_payload
from bridge.adopt.discover.tables import TableFacts, quoted_name
from bridge.errors import SetupError

__all__ = ["require_readable_payload"]


def require_readable_payload(table: TableFacts) -> None:
    """Raise `SetupError`, with the remedy, if the likeliest payload has such a type."""
    name = unreadable_payload(table)
    if name is None:
        return
    type_name = table.columns[name].type_name
    what = f"{table} cannot be read: its payload column {name} has type {type_name or '(none)'}"
    hint = "change the column to a text, JSON or binary type, or name another table with --table"
    if type_name == "oid":
        what += ", so the row holds only a reference to a large object"
        column = quoted_name(name)
        alter = f"ALTER TABLE {quoted_name(table.schema, table.name)} ALTER {column} TYPE"
        hint = (
            "stop the application, make it store the payload in the row (in JPA, remove @Lob), "
            f"and run `{alter} text USING convert_from(lo_get({column}), 'UTF8')` for a string, "
            f"or `{alter} bytea USING lo_get({column})` for bytes"
        )
    raise SetupError(printable(what), printable(hint), code="journal-unfit")
