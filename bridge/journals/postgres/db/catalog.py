"""Typed queries of PostgreSQL's system catalog."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import psycopg
from psycopg.rows import class_row, scalar_row

from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import COLUMNS_INDEX, JournalTable, Relation

__all__ = [
    "CatalogRelation",
    "Connection",
    "PostgresColumn",
    "Schema",
    "TableIndex",
    "Trigger",
    "columns",
    "has_indirect_writers",
    "has_parsers",
    "indexes",
    "may_create_schema",
    "may_read",
    "members",
    "missing_privileges",
    "objects",
    "query",
    "relation",
    "relation_oids",
    "schema",
    "sequence",
    "triggers",
]

Connection = psycopg.Connection[Any]


@dataclass(frozen=True)
class Schema:
    """A schema, and the current role's privileges in it."""

    oid: int
    may_create: bool
    may_use: bool


@dataclass(frozen=True)
class CatalogRelation:
    """A table or other relation.

    Attributes:
        kind: pg_class.relkind, "r" table, "p" partitioned table.
        persistence: pg_class.relpersistence, "p" if it survives a crash.
        owned: the current role is the owner or a member of it.
        rows_hidden: row level security filters the current role's queries.
    """

    oid: int
    kind: str
    persistence: str
    owner: str
    owned: bool
    rows_hidden: bool

    @property
    def is_table(self) -> bool:
        """Whether it is a plain or a partitioned table."""
        return self.kind in {"r", "p"}


@dataclass(frozen=True)
class PostgresColumn:
    """A column; `default` is its default or generation expression."""

    name: str
    type: str
    not_null: bool
    generated: bool
    identity: bool
    default: str | None


@dataclass(frozen=True)
class Trigger:
    """A trigger on one relation.

    Attributes:
        enabled: pg_trigger.tgenabled, "A" always, "O" not for replicas, "R" only for them, "D" no.
        before_insert_row: True for BEFORE INSERT … FOR EACH ROW.
        security_definer: its function runs with the privileges of the function's owner.
    """

    relation: int
    name: str
    enabled: str
    before_insert_row: bool
    function_schema: str
    security_definer: bool
    for_each_row: bool


@dataclass(frozen=True)
class TableIndex:
    """An index with its key columns in order (expressions left out)."""

    name: str
    valid: bool
    unique: bool
    partial: bool
    columns: list[str]


@dataclass(frozen=True)
class SequenceSettings:
    cache: int
    increment: int
    cycle: bool


def schema(conn: Connection, name: str) -> Schema | None:
    return _one(conn, Schema, "schema", schema=name)


def relation(conn: Connection, schema: str, table: str) -> CatalogRelation | None:
    """Return the table, view or other relation of that name, if it exists."""
    return _one(conn, CatalogRelation, "relation", schema=schema, table=table)


def has_parsers(conn: Connection, schema: str) -> bool:
    """Return whether a schema has bridge's functions for JSON paths and times in strings."""
    return conn.execute(load("catalog")["has_parsers"], {"schema": schema}).fetchone() == (True,)


def may_create_schema(conn: Connection) -> bool:
    return conn.execute(load("catalog")["may_create_schema"]).fetchone() == (True,)


def may_read(conn: Connection, schema: str, table: str) -> bool:
    """Return whether a table exists, and the current role can query it."""
    params = {"schema": schema, "table": table}
    return conn.execute(load("catalog")["may_read"], params).fetchone() == (True,)


def columns(conn: Connection, oid: int) -> list[PostgresColumn]:
    """Return a table's columns in their order."""
    return query(conn, PostgresColumn, "columns", oid=oid)


def objects(conn: Connection, table: JournalTable, *schemas: str, slot: str = "") -> list[str]:
    """Describe bridge's objects on a table, in its schema and in further schemas."""
    journal = relation(conn, table.schema, table.table)
    params = {"schemas": [table.schema, *schemas], "oid": journal and journal.oid, "slot": slot}
    return [name for (name,) in conn.execute(load("catalog")["objects"], params)]


def members(conn: Connection, oid: int) -> list[Relation]:
    """Return the table and its partitions on all levels, parents first."""
    return query(conn, Relation, "members", oid=oid, index=COLUMNS_INDEX)


def triggers(conn: Connection, oids: Sequence[int]) -> list[Trigger]:
    """Return the tables' triggers, including those that a partition inherits."""
    return query(conn, Trigger, "triggers", oids=list(oids))


def has_indirect_writers(conn: Connection, oid: int) -> bool:
    """Return whether a table can get rows through a parent or from a subscription."""
    return bool(conn.execute(load("catalog")["indirect_writers"], {"oid": oid}).fetchall())


def indexes(conn: Connection, oid: int) -> list[TableIndex]:
    return query(conn, TableIndex, "indexes", oid=oid)


def sequence(conn: Connection, table: JournalTable) -> SequenceSettings | None:
    """Return the settings of the ordering column's sequence, if it exists."""
    return _one(
        conn, SequenceSettings, "sequence", schema=table.sequence_schema, sequence=table.sequence
    )


def missing_privileges(conn: Connection, oid: int, wanted: Sequence[str]) -> list[str]:
    """Return the wanted table privileges that the current role lacks."""
    rows = conn.execute(load("catalog")["privileges"], {"oid": oid, "wanted": list(wanted)})
    return [str(name) for name, granted in rows.fetchall() if not granted]


def relation_oids(conn: Connection, schema: str, names: Sequence[str]) -> list[int]:
    """Return the oids of the relations that exist, and of their partitions."""
    with conn.cursor(row_factory=scalar_row) as cursor:
        cursor.execute(load("catalog")["relation_oids"], {"schema": schema, "names": list(names)})
        return cursor.fetchall()


def query[T](conn: Connection, kind: type[T], statement: str, **parameters: object) -> list[T]:
    """Return the rows of a statement of `catalog.sql` as instances of `kind`."""
    with conn.cursor(row_factory=class_row(kind)) as cursor:
        return cursor.execute(load("catalog")[statement], parameters).fetchall()


def _one[T](conn: Connection, kind: type[T], statement: str, **parameters: object) -> T | None:
    return next(iter(query(conn, kind, statement, **parameters)), None)
