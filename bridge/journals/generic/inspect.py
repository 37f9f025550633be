"""Is a database prepared for the relay? Only what SQLAlchemy can tell of any of them."""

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
from bridge.journals.shared.deletion_warnings import LOOKED_AT, compacted

__all__ = ["inspect_journal"]


def inspect_journal(session: GenericSession, tables: BridgeTables) -> Inspection:
    """Look at everything that the relay depends on, as far as it can be seen; changes nothing."""
    with session.transaction() as connection:
        inspector: Inspector = sqlalchemy.inspect(connection)
        found = [*_check_server(session, connection), *_check_tables(inspector, tables)]
        if not any(finding.severity == "error" for finding in found):
            found += _check_owner(connection, tables)
    if tables.counter is None:
        found.append(_no_fence(session.dialect))
    return Inspection(tuple(found))


def _check_server(session: GenericSession, connection: Connection) -> Iterator[Finding]:
    question = session.server.flushes
    if question is not None and not connection.execute(text(question)).scalar():
        yield error(
            "the server does not flush each commit to the disk: a crash takes back what was "
            f"published ({question.removeprefix('SELECT ')} is not so)",
            "let it flush each commit",
        )


def _check_tables(inspector: Inspector, tables: BridgeTables) -> Iterator[Finding]:
    for table in tables.metadata.sorted_tables:
        if not inspector.has_table(table.name, schema=table.schema):
            yield error(f"table {table.fullname} does not exist", "run `bridge init`")
            continue
        there: dict[str, Any] = {
            column["name"]: column for column in inspector.get_columns(table.name, table.schema)
        }
        for column in table.columns:
            if column.name not in there:
                yield error(f"{table.fullname}: column {column.name}: no such column", "add it")
        if table is tables.events and (id_ := there.get("ordering")):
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
            "make one: of two rows with one id the second could be passed over",
        )
    by_itself = found.get("default") or found.get("identity") or found.get("autoincrement") is True
    if counted and by_itself:
        yield error(
            f"{events.fullname}: the database hands out ids, so whoever does not take them from "
            "bridge_counter gets one out of order",
            "the table was made for another ordering: name that, or take the default away",
        )


def _no_fence(dialect: str) -> Finding:
    return warning(
        f"{dialect}: bridge does not know who may hold a missing id here: ids of events that were "
        "rolled back are looked for again and again, until there are too many of them",
        "keep rollbacks few; `bridge status` shows how many ids are missing",
    )


def _check_owner(connection: Connection, tables: BridgeTables) -> Iterator[Finding]:
    """What the application does with its entities."""
    events, state = tables.events.c, tables.state.c
    first = func.min(events.sequence_nr).label("first_nr")
    heads = select(events.persistence_id, first).group_by(events.persistence_id)
    some = heads.order_by(events.persistence_id).limit(LOOKED_AT).subquery().c
    pid = unparsed(some.persistence_id, connection.dialect.name)
    cut = select(pid, some.first_nr).where(some.first_nr > 1).limit(1)
    if row := connection.execute(cut).first():
        entity, number = shortened(repr(as_text(row[0]))), shortened(str(row[1]))
        yield compacted(tables.events.fullname, f"entity {entity} begins with event {number}")
    if connection.execute(select(state.key).where(state.key == "SYSTEM")).first():
        yield warning(
            "the database takes texts for equal that differ in case only: to the application such "
            "ids are one entity, to bridge they are two",
            "let the application use ids that differ otherwise",
        )
