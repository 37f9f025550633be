"""Check that the trigger matches the configuration, and has copied every row."""

import re
import sqlite3
from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error, outdated
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.sqlite.db.required_columns import table_exists, without_rowid
from bridge.journals.sqlite.db.state import read_state, write_state
from bridge.journals.sqlite.db.table import INSERT_TRIGGER, OUTBOX, SqliteTable
from bridge.journals.trigger.interruptions import RESTORE_TRIGGER, interrupted_state

__all__ = [
    "audit",
    "check_trigger",
    "is_audited",
    "is_current",
    "lost_objects",
    "record_interruption",
    "schema_version",
]

_FORMAT = "BEGIN /* format 4 */"
_APPLICATIONS_OWN = re.compile("(no such|unknown) (function|collation|module|tokenizer)")
"""Errors about extensions that the application loads into its own connections."""
_AUDITED = "audited"
"""Key in `bridge_state` of the last audit's schema version and highest rowid."""


def schema_version(conn: sqlite3.Connection) -> int:
    """Return the number that every change of the file's schema raises."""
    return int(conn.execute("PRAGMA schema_version").fetchone()[0])


def check_trigger(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    """Report a trigger that is missing, outdated or created for other columns."""
    if problem := _misplaced(conn, table):
        yield error(f"{problem}: new events are not seen", RESTORE_TRIGGER)
    elif _FORMAT not in _installed(conn)[1]:
        yield outdated(table.table)
    elif not is_current(conn, table):
        yield error(
            f"trigger {INSERT_TRIGGER} does not match the configuration of {table.table}",
            "run `bridge init`, which replaces it",
        )
    elif failure := _failure(conn, table):
        yield error(
            f"trigger {INSERT_TRIGGER} cannot run, so inserts into {table.table} fail: {failure}",
            "undo that change, or drop the table that it names and run `bridge init`",
        )


def is_current(conn: sqlite3.Connection, table: SqliteTable) -> bool:
    """Return whether `init` would create the same trigger."""
    return _installed(conn)[1] == table.trigger


def lost_objects(conn: sqlite3.Connection, table: SqliteTable) -> str | None:
    """Name the missing part of an installation, without which events were not kept."""
    missing = None if table_exists(conn, OUTBOX) else f"table {OUTBOX} does not exist"
    return _misplaced(conn, table) or missing


def record_interruption(conn: sqlite3.Connection, table: SqliteTable, cause: str) -> None:
    """Make all cursors invalid; needs the write lock."""
    if system := read_state(conn, "", table.table).get("system"):
        values = interrupted_state(system, cause, new_token())
        write_state(conn, ("", table.table), values, once=False)


def is_audited(conn: sqlite3.Connection, table: SqliteTable) -> bool:
    """Return whether the schema is unchanged since the last `audit`."""
    return _last_audit(conn, table)[0] == schema_version(conn)


def audit(conn: sqlite3.Connection, table: SqliteTable) -> None:
    """After a schema change, record an interruption if a row since the last audit has no copy.

    This finds a trigger that was dropped and recreated by hand. It needs the write lock.
    """
    version, last = _last_audit(conn, table)
    now, has_rowid = schema_version(conn), not without_rowid(conn, table.table)
    if has_rowid and last is not None and version != now:
        params = {"installed": last, "limit": 1}
        if conn.execute(table.sql("install", "bypassed"), params).fetchone()[0]:
            record_interruption(conn, table, "the schema was changed, and a new row has no copy")
    highest = conn.execute(table.sql("install", "last_rowid")).fetchone()[0] if has_rowid else ""
    write_state(conn, ("", table.table), {_AUDITED: f"{now} {highest}"}, once=False)


def _failure(conn: sqlite3.Connection, table: SqliteTable) -> str | None:
    """Compile an insert with its triggers, without running it; return why it would fail."""
    try:
        conn.execute(table.sql("inspect", "compile_insert")).close()
    except sqlite3.OperationalError as e:
        if e.sqlite_errorcode != sqlite3.SQLITE_ERROR:
            raise
        if not _APPLICATIONS_OWN.match(str(e)):
            return str(e)
    found = conn.execute(table.sql("inspect", "unfilled_column")).fetchone()
    return found and f"column {found[0]} of {OUTBOX} is NOT NULL and has no default"


def _last_audit(conn: sqlite3.Connection, table: SqliteTable) -> tuple[int | None, int | None]:
    version, _, last = read_state(conn, "", table.table).get(_AUDITED, "").partition(" ")
    return int(version) if version else None, int(last) if last else None


def _misplaced(conn: sqlite3.Connection, table: SqliteTable) -> str | None:
    on_table, _ = _installed(conn)
    if on_table is None:
        return f"trigger {INSERT_TRIGGER} does not exist"
    if on_table.lower() != table.table.lower():
        return f"trigger {INSERT_TRIGGER} is on table {on_table}, not on {table.table}"
    return None


def _installed(conn: sqlite3.Connection) -> tuple[str | None, str]:
    """Return the trigger's table and definition."""
    query = "SELECT tbl_name, sql FROM sqlite_master WHERE type = 'trigger' AND name = ?"
    on_table, definition = conn.execute(query, (INSERT_TRIGGER,)).fetchone() or (None, "")
    return on_table, definition
