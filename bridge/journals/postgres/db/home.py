"""Find the schema that holds bridge's objects for a journal table."""

from dataclasses import replace

from psycopg import sql

from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import STATE_TABLE, JournalTable
from bridge.journals.postgres.db.table_set import member_groups

__all__ = ["is_recorded_beside", "located"]


def located(conn: Connection, table: JournalTable) -> JournalTable:
    """Return the table with the schema of its installation; without one, `home` is its schema."""
    name = table.own_schema_name
    is_own = catalog.relation(conn, name, STATE_TABLE) and not is_recorded_beside(conn, table)
    groups = member_groups(conn, table) if table.is_pattern else ()
    return replace(table, own_schema=name if is_own else None, groups=groups)


def is_recorded_beside(conn: Connection, table: JournalTable) -> bool:
    """Return whether the table's schema records an installation that the role can read."""
    if not catalog.may_read(conn, table.schema, STATE_TABLE):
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
