"""Compare a table's columns with those that its layout requires."""

import json
import re
import sqlite3
from collections.abc import Iterable
from typing import NamedTuple

from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.required_columns import differences
from bridge.journals.sqlite.db.table import SqliteTable, quoted
from bridge.layouts import BRIDGE_COLUMNS

__all__ = [
    "has_text_ids",
    "has_unique_key",
    "is_autoincrement",
    "numeric_columns",
    "table_exists",
    "without_rowid",
    "wrong_columns",
    "wrong_copies",
]


_COPIES = (
    "persistence_id",
    "sequence_nr",
    "payload",
    "tags",
    "timestamp",
    "event_type",
    "metadata",
)
_OTHER_AFFINITY = re.compile("INT|CHAR|CLOB|TEXT|BLOB|^ANY$", re.IGNORECASE)
_NOT_A_KEYWORD = re.compile(
    r"""--[^\n]* | /\*.*?(?:\*/|\Z) | '(?:[^']|'')*' | "(?:[^"]|"")*" | `[^`]*` | \[[^\]]*\]""",
    re.VERBOSE | re.DOTALL,
)


class _Column(NamedTuple):
    """A column's declared type, and its position in the primary key or 0."""

    declared: str
    key_position: int


def table_exists(conn: sqlite3.Connection, name: str) -> bool:
    """Return whether there is a table (not a view) of this name."""
    return _sql_of(conn, name) is not None


def _columns(conn: sqlite3.Connection, table: str) -> dict[str, _Column]:
    found = conn.execute(f"PRAGMA table_xinfo({quoted(table)})")
    return {name: _Column(declared, key) for _, name, declared, _, _, key, *_ in found}


def has_unique_key(conn: sqlite3.Connection, table: SqliteTable) -> bool:
    """Return whether an index keeps two rows from having one id and sequence number."""
    if table.layout.is_own:
        return True
    statement = named_statements("bridge.journals.sqlite", "inspect")["unique_keys"]
    found = conn.execute(statement, {"table": table.table}).fetchall()
    return any(set(json.loads(names)) <= set(table.layout.key) for (names,) in found)


def numeric_columns(conn: sqlite3.Connection, name: str) -> dict[str, str]:
    """Return the declared types of the columns with NUMERIC or REAL affinity, such as JSON."""
    types = {column: found.declared for column, found in _columns(conn, name).items()}
    return {
        column: kind for column, kind in types.items() if kind and not _OTHER_AFFINITY.search(kind)
    }


def has_text_ids(conn: sqlite3.Connection, table: SqliteTable) -> bool:
    """Return whether ids are one TEXT column that compares exactly, and numbers an INTEGER one."""
    layout = table.layout
    if len(layout.persistence_id) > 1:
        return False
    declared = {
        name: column.declared.upper() for name, column in _columns(conn, table.table).items()
    }
    text = _NOT_A_KEYWORD.sub(" ", _sql_of(conn, table.table) or "")
    return (
        re.search("CHAR|CLOB|TEXT", declared.get(layout.persistence_id[0], "")) is not None
        and "INT" in declared.get(layout.sequence_nr or "", "")
        and re.search(r"\bCOLLATE\b", text, re.IGNORECASE) is None
    )


def wrong_columns(conn: sqlite3.Connection, table: SqliteTable) -> list[str]:
    """Describe the columns that a journal lacks."""
    layout = table.layout
    if layout.id and not layout.is_own and without_rowid(conn, table.table):
        return ["it is WITHOUT ROWID, so there is no rising id"]
    return _missing(conn, table.table, BRIDGE_COLUMNS if layout.is_own else layout.names)


def wrong_copies(conn: sqlite3.Connection, name: str) -> list[str]:
    """Describe the columns that the outbox lacks."""
    return _missing(conn, name, _COPIES)


def _missing(conn: sqlite3.Connection, name: str, wanted: Iterable[str]) -> list[str]:
    found = (*_columns(conn, name), "rowid")
    return differences(dict.fromkeys(wanted, ()), dict.fromkeys(found, ()))


def is_autoincrement(conn: sqlite3.Connection, name: str) -> bool:
    """Return whether `ordering` is the table's AUTOINCREMENT key.

    SQLite allows that word on an INTEGER PRIMARY KEY only, and never WITHOUT ROWID.
    """
    text = _NOT_A_KEYWORD.sub(" ", _sql_of(conn, name) or "")
    keyword = re.search(r"\bAUTOINCREMENT\b", text, re.IGNORECASE)
    ordering = _columns(conn, name).get("ordering")
    return keyword is not None and ordering is not None and ordering.key_position == 1


def without_rowid(conn: sqlite3.Connection, name: str) -> bool:
    text = _NOT_A_KEYWORD.sub(" ", _sql_of(conn, name) or "")
    return re.search(r"\bWITHOUT\s+ROWID\b", text, re.IGNORECASE) is not None


def _sql_of(conn: sqlite3.Connection, name: str) -> str | None:
    query = "SELECT sql FROM sqlite_master WHERE type = 'table' AND name = ? COLLATE NOCASE"
    row = conn.execute(query, (name,)).fetchone()
    return None if row is None else str(row[0])
