"""Count the rows that were inserted into the journal without firing the trigger."""

from psycopg import sql

from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_expressions import (
    journal_source,
    key_stem,
    known_keys,
    stem_range,
    stored_source,
)
from bridge.journals.postgres.setup.install_step import Names

__all__ = [
    "KEYED_SNAPSHOT",
    "aged_rows",
    "bypassed_query",
    "bypassed_rows",
    "has_no_number",
    "missing_condition",
    "rows_without_number",
]

KEYED_SNAPSHOT = "keyed_snapshot"
"""Key in `bridge_state`: since when the trigger lists events by the present columns."""


def bypassed_rows(conn: Connection, table: JournalTable, limit: int) -> int:
    """Count the rows that were written after the installation, and will not be relayed.

    A disabled trigger, a partition that was attached with rows, or a superuser can cause them. The
    query scans the whole journal, so run it rarely. An older row that was updated after the
    installation counts too: journals are append-only. One from before a rewrite does not.

    Returns:
        0 to `limit`; 0 if there is no trigger, or if events have neither sequence numbers nor ids.
    """
    if table.install is None or not (table.layout.sequence_nr or table.layout.identity):
        return 0
    query = bypassed_query(located(conn, table), limit, Names(table).fill("repair", "is_rewritten"))
    [(count,)] = conn.execute(query.encode()).fetchall()
    return int(count)


def rows_without_number(conn: Connection, table: JournalTable) -> int:
    """Count the rows that a new reader of a journal without sequence numbers cannot publish.

    Their copies were purged, and `bridge_purged` lacks their keys: the layout has none, their
    trigger kept none, or the row has changed since.
    """
    parts = {"stored": stored_source(table), "keys": known_keys(table)}
    parts["same_stem"] = sql.SQL(f"{key_stem('known.event_key')} = {key_stem('j.event_key')}")
    [(count,)] = Names(table).query(conn, "rows_without_number", **parts)
    return int(count)


def bypassed_query(table: JournalTable, limit: int, exempt: str = "false") -> str:
    """Return the query of `bypassed_rows`, without the rows that meet the condition `exempt`."""
    if table.layout.sequence_nr:
        parts = {"aged": aged_rows(table), "missing": missing_condition(table)}
    else:
        names = Names(table)
        missing = f"{has_no_number(names)} AND {is_after_start(names)}"
        parts = {"aged": aged_rows(table, KEYED_SNAPSHOT), "missing": sql.SQL(missing)}
    return compose("state", "bypassed", **parts, exempt=sql.SQL(exempt), limit=sql.Literal(limit))


def has_no_number(names: Names) -> str:
    """Return the condition that the trigger has no key of the row named `j`."""
    return names.fill("repair", "has_no_number", stem_range=sql.SQL(stem_range("j.event_key")))


def is_after_start(names: Names) -> str:
    """Return the condition that a row is known to be from after ``start: now``."""
    layout, above_floor = names.table.layout, names.fill("repair", "above_floor")
    if layout.id or layout.timestamp:
        return above_floor
    return f"({above_floor} OR NOT {names.fill('repair', 'is_rewritten')})"


def aged_rows(table: JournalTable, snapshot: str = "installed_snapshot") -> sql.Composable:
    """Return the journal with the column `after_install`; needs an alias.

    Args:
        snapshot: the key in `bridge_state` of the moment that counts as the installation.
    """
    source = stored_source if table.install == "outbox" else journal_source
    parts = {"journal": source(table, "xmin", "cmin"), "snapshot": sql.Literal(snapshot)}
    return sql.SQL(Names(table).fill("state", "aged_rows", **parts))


def missing_condition(table: JournalTable) -> sql.Composable:
    """Return the condition that the trigger has not seen the row named `j`."""
    return sql.SQL(Names(table).fill("state", f"missing_in_{table.install}"))
