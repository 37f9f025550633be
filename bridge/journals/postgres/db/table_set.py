"""The tables of a journal whose `schema` or `table` is a pattern."""

import re
from collections import defaultdict
from collections.abc import Mapping
from typing import NamedTuple

from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import JournalTable, MemberGroup
from bridge.journals.shared.named_sql import like_pattern
from bridge.layouts import Layout, reference

__all__ = [
    "Member",
    "is_member_name",
    "is_table_name",
    "member_groups",
    "members_of",
    "tables_like",
]

_OWN = re.compile(rb"bridge_|pg_|information_schema$")
"""Names that no ``*`` matches."""

_INTEGERS = ("bigint", "integer", "smallint")
_TIMES = {
    "ms": _INTEGERS,
    "s": (*_INTEGERS, "numeric", "double precision", "real"),
    "time": ("timestamp with time zone", "timestamp without time zone", "date"),
}
"""The types that each time format converts without an error. Format ``text`` takes any."""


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
        candidate
        for candidate in tables_like(conn, table, table.schema, table.table)
        if candidate.matches(table)
    ]


def member_groups(conn: Connection, table: JournalTable) -> tuple[MemberGroup, ...]:
    """Group the tables by their columns' types, without those that would fail the others' query."""
    layout = table.layout
    members = [member for member in members_of(conn, table) if member.is_complete]
    read = [*layout.stored_names, *filter(None, [layout.binary_payload])]
    params = {"oids": [member.oid for member in members], "columns": read}
    types = defaultdict[int, list[tuple[str, str]]](list)
    for oid, column, type_name in conn.execute(load("catalog")["base_types"], params):
        types[oid].append((column, type_name))
    alike = defaultdict[tuple[tuple[str, str], ...], list[tuple[str, str]]](list)
    for member in members:
        alike[tuple(types[member.oid])].append((member.schema, member.name))
    groups = [MemberGroup(key, tuple(tables)) for key, tables in alike.items()]
    # If no table is as expected, none needs protection, and the server may still convert them.
    groups = [group for group in groups if _is_convertible(layout, dict(group.types))] or groups
    if layout.id is None or len(groups) == 1:
        return tuple(groups)
    return tuple(
        group._replace(ignores_id=dict(group.types)[layout.id] not in _INTEGERS) for group in groups
    )


def _is_convertible(layout: Layout, types: Mapping[str, str]) -> bool:
    """Check the columns that are not simply cast to a string, which any type allows."""
    if not types.keys() >= set(layout.stored_names):
        return False
    accepted: dict[str | None, tuple[str, ...]] = {layout.binary_payload: ("bytea",)}
    if layout.time_format in _TIMES:
        accepted[layout.timestamp] = _TIMES[layout.time_format]
    if layout.binary_key:
        accepted[layout.persistence_id[-1]] = ("bytea",)
    if layout.skip:
        column, value = layout.skip
        accepted[column] = ("boolean",) if isinstance(value, bool) else ("text", "character")
    has_bytes = types.get(reference(layout.payload).column) == "bytea"
    return has_bytes == layout.binary and all(
        found in accepted[name] for name, found in types.items() if name in accepted
    )


def tables_like(conn: Connection, table: JournalTable, schema: str, name: str) -> list[Member]:
    """Return the tables under any two patterns."""
    patterns = {"schema": like_pattern(schema), "table": like_pattern(name)}
    params = {**patterns, "columns": list(table.layout.names)}
    return list(map(Member._make, conn.execute(load("catalog")["matching_tables"], params)))


def is_member_name(table: JournalTable, schema: bytes, name: bytes) -> bool:
    """Return whether a table's name matches the journal's patterns."""
    return _matches(table.schema, schema) and is_table_name(table, name)


def is_table_name(table: JournalTable, name: bytes) -> bool:
    """Return whether a table's name matches, in whichever schema."""
    return _matches(table.table, name)


def _matches(pattern: str, name: bytes) -> bool:
    if "*" in pattern and _OWN.match(name):
        return False
    return bool(re.fullmatch(b".*".join(map(re.escape, pattern.encode().split(b"*"))), name, re.S))
