"""Name the tables of a read model, and count their rows.

A table's name has no quotes here. It starts with `schema.` if the statement's does.
"""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Any, Final

from django.db import DatabaseError
from django.db.transaction import atomic

__all__ = ["FROM_START", "count_rows", "quoted", "savepoint", "table_of"]

FROM_START: Final = ""
"""Stands in place of a table, in a dump's list of contents and in the records of format 6."""


def table_of(model: Any) -> str:
    """Return a model's table, as `written_tables` names it."""
    return re.sub('["`]', "", model._meta.db_table)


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
