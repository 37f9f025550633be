"""Choose the schema for an installation, and keep installations from replacing each other."""

import json
from dataclasses import replace

from psycopg import sql

from bridge.errors import SetupError
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.home import is_recorded_beside, located
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import FUNCTIONS, STATE_TABLE, JournalTable
from bridge.journals.postgres.setup.install_step import Names

__all__ = ["installed", "placed", "require_alone", "require_same_name"]

_TRIGGERS = frozenset(name for triggers in FUNCTIONS.values() for name in triggers)


def installed(conn: Connection, table: JournalTable) -> dict[str, dict[str, object]]:
    """Return the installations that `bridge_state` in `table.home` records, by journal table."""
    if catalog.relation(conn, table.home, STATE_TABLE) is None:
        return {}
    rows = Names(table).query(conn, "installs")
    return {str(journal): json.loads(value) for journal, value in rows}


def placed(conn: Connection, table: JournalTable) -> JournalTable:
    """Return the table with the schema to install in: its present one, or if possible its own."""
    table = located(conn, table)
    if table.own_schema or is_recorded_beside(conn, table) or _has_lost_its_record(conn, table):
        return table
    name = table.own_schema_name
    schema = catalog.schema(conn, name)
    usable = schema.may_create and schema.may_use if schema else catalog.may_create_schema(conn)
    return replace(table, own_schema=name) if usable else table


def require_alone(conn: Connection, table: JournalTable) -> None:
    """Allow one set of triggers for each `table.home`, because bridge's object names are fixed."""
    if conflict := _conflict(conn, table):
        journal, install = conflict
        hint = "uninstall that first"
        if journal != table.table:
            hint += f", or create schema {table.own_schema_name} for this role and run init again"
        raise SetupError(
            f"schema {table.home} has install {install} for table {journal}",
            hint,
            code="install-conflict",
        )


def require_same_name(conn: Connection, table: JournalTable) -> None:
    """Refuse a table that was renamed: a new installation would strand its waiting events.

    A trigger that was only copied from another table can be replaced.
    """
    journal = catalog.relation(conn, table.schema, table.table)
    if journal is None or table.install is None:
        return
    for schema in _function_schemas(conn, table) - {table.home}:
        if not catalog.may_read(conn, schema, STATE_TABLE):
            continue
        state = sql.Identifier(schema, STATE_TABLE)
        names = {"state": state, "state_name": sql.Literal(state.as_string(None))}
        tables = sql.SQL(compose("record", "recorded_tables", **names))
        query = compose("record", "recorded_as", tables=tables, oid=sql.Literal(journal.oid))
        if found := conn.execute(query.encode()).fetchone():
            raise SetupError(
                f"{table.display_name} was renamed or moved after it was installed as table "
                f"{found[0]}, and schema {schema} still collects its events",
                "give it its old name and schema, run `bridge relay --until-caught-up` and `bridge "
                "uninstall`, and then rename it",
                code="install-conflict",
            )


def _conflict(conn: Connection, table: JournalTable) -> tuple[str, object] | None:
    for journal, record in installed(conn, table).items() if table.install else ():
        if record["install"] and (journal, record["install"]) != (table.table, table.install):
            return journal, record["install"]
    return None


def _has_lost_its_record(conn: Connection, table: JournalTable) -> bool:
    """Return whether the trigger fills an outbox beside the table, whose `bridge_state` is gone."""
    if table.install is None or table.schema not in _function_schemas(conn, table):
        return False
    return _conflict(conn, table) is None


def _function_schemas(conn: Connection, table: JournalTable) -> set[str]:
    journal = catalog.relation(conn, table.schema, table.table)
    triggers = catalog.triggers(conn, [journal.oid]) if journal else []
    return {trigger.function_schema for trigger in triggers if trigger.name in _TRIGGERS}
