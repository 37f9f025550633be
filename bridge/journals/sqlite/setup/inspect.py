"""Check that a SQLite file is prepared for the relay."""

import json
import sqlite3
from collections.abc import Iterator

from bridge.errors import shortened
from bridge.journals.ports.findings import Finding, Inspection, error, no_unique_key, warning
from bridge.journals.shared.messages import SAMPLED_ENTITIES, compacted
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.required_columns import check_journal
from bridge.journals.sqlite.db.required_columns import (
    has_unique_key,
    is_autoincrement,
    numeric_columns,
    table_exists,
    without_rowid,
    wrong_columns,
    wrong_copies,
)
from bridge.journals.sqlite.db.table import PURGED_TABLE, STATE_TABLE, SqliteTable
from bridge.journals.sqlite.setup.trigger_check import check_trigger
from bridge.layouts import Layout

__all__ = ["inspect", "installed", "preconditions"]

_INIT = "run `bridge init`"


def inspect(conn: sqlite3.Connection, table: SqliteTable) -> Inspection:
    """Check everything that the relay depends on, without changing anything."""
    return Inspection(tuple(_findings(conn, table)))


def installed(conn: sqlite3.Connection) -> dict[str, dict[str, object]]:
    """Return the installations that `bridge_state` records, by journal table."""
    if not table_exists(conn, STATE_TABLE):
        return {}
    rows = conn.execute(named_statements("bridge.journals.sqlite", "state")["installs"])
    return {journal: json.loads(value) for journal, value in rows}


def preconditions(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    """Report what `init` cannot fix. `init` refuses the first error, and `check` lists all."""
    exists = table_exists(conn, table.table)
    wrong = wrong_columns(conn, table) if exists else None
    yield from check_journal(table.table, table.layout, wrong)
    name = table.read_table
    if exists and table_exists(conn, name) and not is_autoincrement(conn, name):
        yield _reuses_ids(conn, name)


def _reuses_ids(conn: sqlite3.Connection, name: str) -> Finding:
    found = "is WITHOUT ROWID" if without_rowid(conn, name) else "is not AUTOINCREMENT"
    return error(
        f"{name} {found}: SQLite would reuse the ids of deleted rows, and their "
        "events would never be seen",
        "copy the rows, in order, into a table with `ordering INTEGER PRIMARY KEY AUTOINCREMENT`, "
        "as `bridge init --dry-run` shows it",
    )


def _findings(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    if not table_exists(conn, STATE_TABLE):
        yield error(f"table {STATE_TABLE} does not exist", _INIT)
    problems = list(preconditions(conn, table))
    if not table_exists(conn, table.table):
        yield from problems or [error(f"table {table.table} does not exist", _INIT)]
        return
    yield from problems
    if table.install is not None:
        yield from _check_outbox(conn, table)
    elif not wrong_columns(conn, table):
        yield from _check_compaction(conn, table)
    yield from _check_merged_ids(conn, table)
    yield from _check_mode(conn)


def _check_compaction(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    row = conn.execute(table.sql("inspect", "cut_entity"), {"limit": SAMPLED_ENTITIES}).fetchone()
    if row is not None:
        yield compacted(table.table, f"entity {shortened(repr(row[0]))} starts with event {row[1]}")


def _check_merged_ids(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    name, ids = table.table, table.layout.persistence_id
    statement = named_statements("bridge.journals.sqlite", "inspect")["merging_collation"]
    row = conn.execute(statement, {"table": name, "ids": json.dumps(ids)}).fetchone()
    if row is not None:
        yield warning(
            f"{name}: collation {row[0]} treats different ids as equal: to the "
            "application they are one entity, to bridge they are two",
            "let the application use ids that differ otherwise",
        )


def _check_outbox(conn: sqlite3.Connection, table: SqliteTable) -> Iterator[Finding]:
    for name in (PURGED_TABLE, table.read_table):
        if not table_exists(conn, name):
            yield error(f"table {name} does not exist", _INIT)
    if not table_exists(conn, table.read_table):
        return
    for wrong in wrong_copies(conn, table.read_table):
        yield error(f"{table.read_table}: {wrong}", "`bridge uninstall`, then `bridge init`")
    yield from check_trigger(conn, table)
    if not has_unique_key(conn, table):
        yield no_unique_key(table.table, table.layout.key)
    yield from _check_columns(conn, table.table, table.layout)


def _check_columns(conn: sqlite3.Connection, name: str, layout: Layout) -> Iterator[Finding]:
    for column, declared in numeric_columns(conn, name).items():
        if column in (*layout.persistence_id, layout.payload):
            yield warning(
                f"{name}: column {column} is {declared}, in which SQLite stores a string such as "
                "'1.10' or '007' as a number, and loses digits",
                "declare it as TEXT or BLOB",
            )


def _check_mode(conn: sqlite3.Connection) -> Iterator[Finding]:
    mode = conn.execute("PRAGMA journal_mode").fetchone()[0]
    if mode != "wal":
        yield warning(
            f"journal_mode is {mode}: the relay and the writers wait for each other",
            "let the application set `PRAGMA journal_mode = WAL`",
        )
