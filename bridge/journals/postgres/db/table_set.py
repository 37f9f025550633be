"""The tables of a journal whose `schema` or `table` is a pattern."""

import re
from typing import NamedTuple

from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import JournalTable

__all__ = ["Member", "is_member_name", "members_of", "tables_like"]

_OWN = re.compile(rb"bridge_|pg_|information_schema$")
"""Names that no ``*`` matches."""


class Member(NamedTuple):
    """A table that has at least one of the layout's columns.

    Attributes:
        is_complete: it has all of them, and none is generated.
        is_readable: the current role can select all its rows.
    """

    oid: int
    schema: str
    name: str
    is_complete: bool
    is_logged: bool
    is_readable: bool

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}"

    def matches(self, table: JournalTable) -> bool:
        """Return whether its name matches the journal's patterns."""
        return is_member_name(table, self.schema.encode(), self.name.encode())


def members_of(conn: Connection, table: JournalTable) -> list[Member]:
    """Return the journal's present tables, by name."""
    return [
        one for one in tables_like(conn, table, table.schema, table.table) if one.matches(table)
    ]


def tables_like(conn: Connection, table: JournalTable, schema: str, name: str) -> list[Member]:
    """Return the tables under any two patterns."""
    params = {"schema": _like(schema), "table": _like(name), "columns": list(table.layout.names)}
    return list(map(Member._make, conn.execute(load("catalog")["matching_tables"], params)))


def is_member_name(table: JournalTable, schema: bytes, name: bytes) -> bool:
    """Return whether a table's name matches the journal's patterns."""
    return _matches(table.schema, schema) and _matches(table.table, name)


def _matches(pattern: str, name: bytes) -> bool:
    if "*" in pattern and _OWN.match(name):
        return False
    return bool(re.fullmatch(b".*".join(map(re.escape, pattern.encode().split(b"*"))), name, re.S))


def _like(pattern: str) -> str:
    return re.sub(r"[\\%_]", r"\\\g<0>", pattern).replace("*", "%")
