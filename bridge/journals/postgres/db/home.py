"""Find the schema that holds bridge's objects for a journal table."""

import hashlib
import re
from dataclasses import replace

from psycopg import sql

from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import MAX_NAME_BYTES, STATE_TABLE, JournalTable

__all__ = ["located", "own_schema_name"]

_DIGEST_CHARS = 8


def own_schema_name(table: JournalTable) -> str:
    """Return the name of bridge's schema for a table. It is a stored format, and needs no quotes.

    A digest keeps names apart that are cut, simplified or ambiguous (`a_b.c` and `a.b_c`).
    """
    name = f"bridge_{table.schema}_{table.table}"
    simple = re.sub("[^a-z0-9_]", "_", name.lower())
    if simple == name and "_" not in table.schema and len(name) <= MAX_NAME_BYTES:
        return name
    digest = hashlib.sha256(f"{table.schema}\0{table.table}".encode()).hexdigest()
    return f"{simple[: MAX_NAME_BYTES - _DIGEST_CHARS - 1]}_{digest[:_DIGEST_CHARS]}"


def located(conn: Connection, table: JournalTable) -> JournalTable:
    """Return the table with the schema of its installation; without one, with its own schema."""
    name = own_schema_name(table)
    is_own = catalog.relation(conn, name, STATE_TABLE) and not _is_beside(conn, table)
    return replace(table, own_schema=name if is_own else None)


def _is_beside(conn: Connection, table: JournalTable) -> bool:
    """Return whether the table's schema records an installation that the role can read."""
    state = catalog.relation(conn, table.schema, STATE_TABLE)
    schema = catalog.schema(conn, table.schema)
    if not (state and schema and schema.may_use):
        return False
    if catalog.missing_privileges(conn, state.oid, ["SELECT"]):
        return False
    key = (
        (*table.reader, "slot")
        if table.untouched and table.reader
        else ("", table.table, "install")
    )
    statement = compose(
        "state",
        "has_key",
        state=sql.Identifier(table.schema, STATE_TABLE),
        key=sql.SQL(", ").join(map(sql.Literal, key)),
    )
    return conn.execute(statement.encode()).fetchone() == (True,)
