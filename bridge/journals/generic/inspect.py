"""Check that a database is prepared for the relay, as far as SQLAlchemy's reflection shows."""

from collections.abc import Iterator
from typing import Any

import sqlalchemy
from sqlalchemy import Connection, Table, func, select, text
from sqlalchemy.engine import Inspector

from bridge.errors import shortened
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import as_text, unparsed
from bridge.journals.ports.findings import Finding, Inspection, error, warning
from bridge.journals.shared.messages import SAMPLED_ENTITIES, compacted

__all__ = ["inspect_journal"]


def inspect_journal(session: GenericSession, tables: BridgeTables) -> Inspection:
    """Check what can be checked portably, without changing anything."""
    with session.transaction() as connection:
        inspector: Inspector = sqlalchemy.inspect(connection)
        found = [*_check_server(session, connection), *_check_tables(inspector, tables)]
        if not any(finding.severity == "error" for finding in found):
            found += _check_entities(connection, tables)
    if tables.counter is None:
        found.append(_gaps_never_expire(session.dialect))
    return Inspection(tuple(found))


def _check_server(session: GenericSession, connection: Connection) -> Iterator[Finding]:
    query = session.server.flushes
    if query is not None and not connection.execute(text(query)).scalar():
        yield error(
            "the server does not flush each commit to disk: a crash can roll back published "
            f"events ({query.removeprefix('SELECT ')} is false)",
            "let it flush each commit",
        )


def _check_tables(inspector: Inspector, tables: BridgeTables) -> Iterator[Finding]:
    for table in tables.metadata.sorted_tables:
        if not inspector.has_table(table.name, schema=table.schema):
            yield error(f"table {table.fullname} does not exist", "run `bridge init`")
            continue
        columns: dict[str, Any] = {
            column["name"]: column for column in inspector.get_columns(table.name, table.schema)
        }
        for column in table.columns:
            if column.name not in columns:
                yield error(f"{table.fullname}: column {column.name}: no such column", "add it")
        if table is tables.events and (id_ := columns.get("ordering")):
            yield from _check_id(inspector, table, id_, counted=tables.counter is not None)


def _check_id(
    inspector: Inspector, events: Table, found: Any, *, counted: bool
) -> Iterator[Finding]:
    key = inspector.get_pk_constraint(events.name, events.schema)["constrained_columns"]
    indexes = inspector.get_indexes(events.name, events.schema)
    unique = [index["column_names"] for index in indexes if index["unique"]]
    if key != ["ordering"] and ["ordering"] not in unique:
        yield error(
            f"{events.fullname}: column ordering has no unique index of its own",
            "create one: the second of two rows with one id could be skipped",
        )
    by_itself = found.get("default") or found.get("identity") or found.get("autoincrement") is True
    if counted and by_itself:
        yield error(
            f"{events.fullname}: the database generates ids, so a writer that does not use "
            "bridge_counter gets one out of order",
            "the table was created for another ordering: configure that, or drop the default",
        )


def _gaps_never_expire(dialect: str) -> Finding:
    return warning(
        f"{dialect}: bridge cannot see open transactions here: ids of events that were "
        "rolled back are polled for indefinitely, until there are too many of them",
        "keep rollbacks few; `bridge status` shows how many ids are missing",
    )


def _check_entities(connection: Connection, tables: BridgeTables) -> Iterator[Finding]:
    """Warn of deleted events, and of ids that compare case-insensitively."""
    events, state = tables.events.c, tables.state.c
    first = func.min(events.sequence_nr).label("first_nr")
    heads = select(events.persistence_id, first).group_by(events.persistence_id)
    some = heads.order_by(events.persistence_id).limit(SAMPLED_ENTITIES).subquery().c
    pid = unparsed(some.persistence_id, connection.dialect.name)
    cut = select(pid, some.first_nr).where(some.first_nr > 1).limit(1)
    if row := connection.execute(cut).first():
        entity, number = shortened(repr(as_text(row[0]))), shortened(str(row[1]))
        yield compacted(tables.events.fullname, f"entity {entity} starts with event {number}")
    if connection.execute(select(state.key).where(state.key == "SYSTEM")).first():
        yield warning(
            "the database treats strings that differ only in case as equal: to the application "
            "such ids are one entity, to bridge they are two",
            "let the application use ids that differ otherwise",
        )
