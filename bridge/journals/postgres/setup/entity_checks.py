"""Checks of the application's keys, column types and deletions."""

from collections.abc import Iterator

from psycopg import sql

from bridge.errors import shortened
from bridge.journals.ports.findings import Finding, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import CatalogRelation, Connection
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_expressions import usable_id
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.required_columns import wrong_columns
from bridge.journals.shared.messages import SAMPLED_ENTITIES, compacted
from bridge.layouts import Layout

__all__ = [
    "KEY_HINT",
    "check_compaction",
    "check_key",
    "check_lossy_columns",
    "check_merged_ids",
    "has_unique_key",
    "is_unique_per_tenant",
]

KEY_HINT = (
    "name all columns that make up the id under `columns.persistence_id` (such as the tenant's), "
    "or let the application add a unique index"
)


def check_merged_ids(
    conn: Connection, table: JournalTable, journal: CatalogRelation
) -> Iterator[Finding]:
    """Warn of a collation under which ids that differ only in case or accents are equal."""
    ids = table.layout.persistence_id
    params = {"oid": journal.oid, "ids": list(ids)}
    row = conn.execute(load("catalog")["merging_collation"], params).fetchone()
    columns = catalog.columns(conn, journal.oid)
    citext = any(column.name in ids and column.type == "citext" for column in columns)
    if row is not None or citext:
        yield warning(
            f"{table.display_name}: {f'collation {row[0]}' if row else 'type citext'} treats ids "
            "as equal that differ in case or accents only: to the application they are one entity, "
            "to bridge they are two",
            "let the application use ids that differ otherwise",
        )


def check_lossy_columns(
    conn: Connection, table: JournalTable, journal: CatalogRelation
) -> Iterator[Finding]:
    """Warn of columns that change a value, or hide a row, before bridge can read it."""
    layout = table.layout
    if layout.is_own:
        return
    columns = catalog.columns(conn, journal.oid)
    types = {column.name: column.type for column in columns}
    losses = [
        (layout.payload, "character", "trailing spaces are lost", "text"),
        (layout.timestamp, "real", "times are rounded by up to a minute", "timestamptz"),
    ]
    if table.by_id and not all(c.not_null for c in columns if c.name == layout.id):
        yield warning(
            f"column {layout.id} of {table.display_name} may be NULL: such a row would never be "
            "read",
            "ALTER TABLE … SET NOT NULL, or use install outbox",
        )
    for column, kind, loss, better in losses:
        if column is not None and types.get(column) == kind:
            yield warning(
                f"column {column} of {table.display_name} has type {kind}: {loss}",
                f"use {better} if consumers depend on that",
            )


def has_unique_key(conn: Connection, layout: Layout, journal: CatalogRelation) -> bool:
    """Return whether a unique index prevents two rows for one event, or no key is defined."""
    number = layout.sequence_nr or layout.identity
    return number is None or any(
        index.unique
        and index.columns
        and not index.partial
        and set(index.columns) <= {*layout.persistence_id, number}
        for index in catalog.indexes(conn, journal.oid)
    )


def check_key(conn: Connection, table: JournalTable, journal: CatalogRelation) -> Iterator[Finding]:
    """Warn if two events can have the same id and sequence number.

    The unique keys of a partitioned table include the partition key, so only a tenant counts there.
    """
    layout = table.layout
    if layout.is_own or layout.sequence_nr is None:
        return
    if journal.kind != "r" and not is_unique_per_tenant(conn, layout, journal):
        return
    if not has_unique_key(conn, layout, journal):
        key = ", ".join(layout.key)
        yield warning(
            f"{table.display_name} has no unique index on ({key}): of two events with one such key "
            "the second would be parked, or taken for a repeat",
            KEY_HINT,
        )


def is_unique_per_tenant(conn: Connection, layout: Layout, journal: CatalogRelation) -> bool:
    """Return whether the id and the sequence number are unique only together with a tenant."""
    indexes = catalog.indexes(conn, journal.oid)
    keys = [set(index.columns) for index in indexes if index.unique]
    further = [key - set(layout.key) for key in keys if key >= set(layout.key)]
    return bool(further) and all("tenant" in " ".join(names).lower() for names in further)


def check_compaction(
    conn: Connection, table: JournalTable, journal: CatalogRelation
) -> Iterator[Finding]:
    """Warn of a journal that deletes old events, and so may delete an unpublished one."""
    unreadable = catalog.missing_privileges(conn, journal.oid, ["SELECT"])
    if table.install == "outbox" or unreadable:
        return
    if wrong_columns(table, catalog.columns(conn, journal.oid)):
        return
    evidence = _meta_rows(conn, table) if table.install == "columns" else None
    if evidence is None:
        evidence = _truncated_entity(conn, table)
    if evidence is not None:
        if table.install == "columns":
            copy = "use install outbox, which keeps a copy until it is published"
            yield compacted(table.display_name, evidence, copy)
        else:
            yield compacted(table.display_name, evidence)


def _truncated_entity(conn: Connection, table: JournalTable) -> str | None:
    """Find an entity whose first event is gone, by the key's index; skip composite ids."""
    layout = table.layout
    pid, *more = layout.persistence_id
    number = layout.sequence_nr
    if more or number is None:
        return None
    statement = compose(
        "state",
        "cut_entity",
        journal=sql.Identifier(table.schema, table.table),
        pid=sql.Identifier(pid),
        number=sql.Identifier(number),
        limit=sql.Literal(SAMPLED_ENTITIES),
        usable_id=sql.SQL(usable_id("id::text")),
    )
    row = conn.execute(statement.encode()).fetchone()
    return None if row is None else f"entity {shortened(repr(row[0]))} starts with event {row[1]}"


def _meta_rows(conn: Connection, table: JournalTable) -> str | None:
    name = f"{table.table}_meta"
    meta = catalog.relation(conn, table.schema, name)
    if meta is None or catalog.missing_privileges(conn, meta.oid, ["SELECT"]):
        return None
    found = Names(table).query(conn, "has_rows", relation=sql.Identifier(table.schema, name))
    return f"{name} has rows" if found.fetchone() == (True,) else None
