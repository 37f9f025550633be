"""Find the tables that a statement writes to, and count their rows.

A table's name has no quotes here. It starts with `schema.` if the statement's does.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Any, Final

from django.db import DatabaseError
from django.db.transaction import atomic

__all__ = [
    "FROM_START",
    "count_rows",
    "is_own",
    "quoted",
    "savepoint",
    "table_of",
    "written_tables",
]

FROM_START: Final = ""
"""Stands in place of a table: the projection's tables have been recorded since its first event."""

_PART: Final = r"""(?:"[^"`.\0]{1,100}"|`[^"`.\0]{1,100}`|[^\W\d][\w$]{0,99})"""
_WRITE: Final = re.compile(
    rf"""(?:^|[;()]|\*/)\s*  # so neither FOR UPDATE nor DO UPDATE matches
    (?:(?:INSERT|REPLACE|MERGE)(?:\s+\w+){{0,2}}?\s+INTO
      |UPDATE(?:\s+(?:ONLY|IGNORE|OR\s+\w+))?
      |DELETE(?:\s+{_PART})??\s+FROM(?:\s+ONLY)?)
    \s+(?!SET\b)({_PART}(?:\.{_PART})?)""",
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)


def written_tables(sql: object, vendor: str) -> Iterator[str]:
    """Yield the targets of INSERT, UPDATE, DELETE and MERGE. Some names may not be tables."""
    for name in _WRITE.findall(sql) if isinstance(sql, str) else ():
        yield ".".join(
            part.strip('"`') if part[0] in '"`' or vendor == "mysql" else part.lower()
            for part in name.split(".")
        )


def table_of(model: Any) -> str:
    """Return a model's table, as `written_tables` names it."""
    return re.sub('["`]', "", model._meta.db_table)


def is_own(table: str) -> bool:
    """Return whether it is one of the tables that bridge's migrations create."""
    name = table.rpartition(".")[2]
    return name in ("bridge_events", "bridge_state") or name.startswith("bridge_projection_")


def quoted(table: str, quote: Callable[[str], str]) -> str:
    """Return the name for a statement. It may come from a dump, so it keeps no quote of its own."""
    return ".".join(map(quote, re.sub('["`]', "", table).split(".")))


def count_rows(connection: Any, table: str) -> int | None:
    """Return None if the table is missing or unreadable."""
    with suppress(DatabaseError), savepoint(connection), connection.cursor() as cursor:
        cursor.execute(f"SELECT COUNT(*) FROM {quoted(table, connection.ops.quote_name)}")
        return int(cursor.fetchone()[0])
    return None


def savepoint(connection: Any) -> AbstractContextManager[object]:
    """Keep an open transaction usable if a statement of the block fails."""
    return nullcontext() if connection.get_autocommit() else atomic(connection.alias)
