"""The individual checks of an inspection; each queries one fact from the catalog."""

from collections.abc import Iterator, Sequence

from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import CatalogRelation, Connection, PostgresColumn, Trigger
from bridge.journals.postgres.db.id_holders import allocation
from bridge.journals.postgres.db.table import (
    FUNCTIONS,
    INSERT_TRIGGER,
    PURGED_TABLE,
    JournalTable,
    Relation,
)
from bridge.journals.postgres.setup.install_step import Names

__all__ = [
    "check_allocation",
    "check_column_sources",
    "check_copy",
    "check_foreign_triggers",
    "check_ids",
    "check_indexes",
    "check_our_triggers",
    "check_purge",
    "check_relation",
    "check_sequence",
]

_AGAIN = "run `bridge init` again"
_ENABLED = {"D": "disabled", "O": "bypassed by replica sessions", "R": "fired by replicas only"}


def check_relation(
    conn: Connection, display_name: str, found: CatalogRelation, wanted: Sequence[str]
) -> Iterator[Finding]:
    """Check the current role's privileges on a table, row level security, and logging."""
    lacking = catalog.missing_privileges(conn, found.oid, wanted)
    if lacking:
        yield error(
            f"role {conn.info.user} lacks {', '.join(lacking)} on {display_name}",
            "run `bridge init` with this role as the relay's role",
        )
    if found.rows_hidden:
        yield error(
            f"row level security on {display_name} filters what role {conn.info.user} sees",
            "give the role BYPASSRLS, or a relay role that owns the table",
        )
    if found.persistence != "p":
        yield error(f"{display_name} is not logged: a crash empties it", "ALTER TABLE … SET LOGGED")


def check_column_sources(
    table: JournalTable, columns: Sequence[PostgresColumn]
) -> Iterator[Finding]:
    """Check the defaults of the columns that carry the order."""
    if not table.is_changed:
        return
    for column in columns:
        if column.name not in {table.txid_column, table.ordering_column}:
            continue
        display_name = f"column {column.name} of {table.read_schema}.{table.read_table}"
        if column.generated or column.identity:
            yield error(
                f"{display_name} is a generated or identity column", f"drop it and {_AGAIN}"
            )
        elif table.layout.is_own:
            yield from _check_default(table, column, display_name)
    if table.layout.is_own:
        yield from _check_order_is_last(table, columns)


def _check_default(
    table: JournalTable, column: PostgresColumn, display_name: str
) -> Iterator[Finding]:
    source = "pg_current_xact_id()" if column.name == table.txid_column else table.sequence
    if source not in (column.default or ""):
        yield error(
            f"{display_name} has the default {column.default or 'NULL'}, expected {source}",
            "restore the default of the layout",
        )


def _check_order_is_last(
    table: JournalTable, columns: Sequence[PostgresColumn]
) -> Iterator[Finding]:
    with_default = [column.name for column in columns if column.default is not None]
    if with_default[-2:] != [table.txid_column, table.ordering_column]:
        yield error(
            f"defaults of {table.display_name} are evaluated in the order "
            f"{', '.join(with_default)}",
            "txid and ordering must be the last columns that have a default, in this order",
        )


def check_our_triggers(
    table: JournalTable, members: Sequence[Relation], triggers: Sequence[Trigger]
) -> Iterator[Finding]:
    """Check that bridge's triggers are on each partition, always fire, and are SECURITY DEFINER."""
    found = {(trigger.relation, trigger.name): trigger for trigger in triggers}
    for member in members:
        for name in FUNCTIONS[table.install]:
            trigger = found.get((member.oid, name))
            yield from _check_trigger(f"{member.schema}.{member.name}", name, trigger)


def _check_trigger(relation: str, name: str, trigger: Trigger | None) -> Iterator[Finding]:
    lost = "then `bridge cursors reanchor`, if the relay asks for it, publishes the missed rows"
    if trigger is None:
        yield error(f"trigger {name} is missing on {relation}", f"{_AGAIN}; {lost}")
    elif trigger.enabled != "A":
        state = _ENABLED.get(trigger.enabled, trigger.enabled)
        yield error(f"trigger {name} on {relation} is {state}", f"{_AGAIN}; {lost}")
    elif not trigger.security_definer:
        yield error(f"function of trigger {name} has lost SECURITY DEFINER", _AGAIN)


def check_foreign_triggers(table: JournalTable, triggers: Sequence[Trigger]) -> Iterator[Finding]:
    """Report the application's BEFORE triggers that run after the order was assigned."""
    ours = b"" if table.layout.is_own else INSERT_TRIGGER["columns"].encode()
    for trigger in triggers:
        if not trigger.before_insert_row or trigger.name.encode() <= ours:
            continue
        if table.layout.is_own:
            yield error(
                f"BEFORE trigger {trigger.name} on {table.display_name} runs after the defaults",
                "drop it: a row that it depends on could get a smaller ordering",
            )
        else:
            yield error(
                f"BEFORE trigger {trigger.name} on {table.display_name} would fire after ours",
                "rename it so that it sorts before, or use install outbox",
                code="install-conflict",
            )


def check_sequence(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check that the sequence rises with each insert, in any session."""
    display_name = f"sequence {table.sequence_schema}.{table.sequence}"
    found = catalog.sequence(conn, table)
    if found is None:
        named = "the id's own sequence has to have this name"
        yield error(f"{display_name} is missing", _AGAIN if table.is_changed else named)
        return
    if found.cache != 1:
        yield error(
            f"{display_name} has CACHE {found.cache}: sessions reserve values in advance",
            "ALTER SEQUENCE … CACHE 1 and let the writers reconnect",
        )
    if found.increment < 1 or found.cycle:
        yield error(f"{display_name} does not only rise", "ALTER SEQUENCE … INCREMENT 1 NO CYCLE")


def check_allocation(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report ids that the inserting transaction did not allocate, in a journal read by id."""
    sequence = catalog.relation(conn, table.sequence_schema, table.sequence)
    if not table.by_id or sequence is None:
        return
    found = allocation(conn, table, sequence.oid)
    if found.below_one:
        yield error(
            f"{table.display_name} has ids below 1 or NULL, which ordering gaps does not read",
            "use ordering snapshot, or give these rows other ids",
        )
    if found.elsewhere:
        yield warning(
            f"the newest rows of {table.display_name} have ids that are not the next ones of its "
            "sequence",
            "applications reserve them in advance (hi/lo allocation), so a gap never "
            "expires; leave the ids to the database, or use ordering snapshot",
        )


def check_indexes(conn: Connection, table: JournalTable, oid: int) -> Iterator[Finding]:
    """Check the index that finds new rows, and the one that keeps duplicates out of the outbox."""
    order = [table.id_column]
    wanted = [(order, True) if table.by_id else ([table.txid_column, *order], False)]
    if table.install == "outbox":
        wanted.append((["persistence_id", "sequence_nr"], True))
    found = catalog.indexes(conn, oid)
    for columns, unique in wanted:
        fitting = [
            index
            for index in found
            if index.columns[: len(columns)] == columns
            and not index.partial
            and (not unique or (index.unique and len(index.columns) == len(columns)))
        ]
        if any(index.valid for index in fitting):
            continue
        state = f"INVALID ({fitting[0].name})" if fitting else "missing"
        display_name = f"{table.read_schema}.{table.read_table} ({', '.join(columns)})"
        yield error(f"{'unique ' if unique else ''}index on {display_name} is {state}", _AGAIN)


def check_purge(
    conn: Connection, table: JournalTable, outbox: CatalogRelation
) -> Iterator[Finding]:
    """Check the privileges for purging the outbox; the relay also works without them."""
    display_name = f"{table.home}.{PURGED_TABLE}"
    purged = catalog.relation(conn, table.home, PURGED_TABLE)
    if purged is None:
        yield error(f"table {display_name} does not exist", _AGAIN)
        return
    yield from check_relation(conn, display_name, purged, ["SELECT"])
    on_purged = ["INSERT", "UPDATE", *([] if table.layout.sequence_nr else ["DELETE"])]
    lacking = {
        f"{table.read_schema}.{table.read_table}": catalog.missing_privileges(
            conn, outbox.oid, ["DELETE"]
        ),
        display_name: catalog.missing_privileges(conn, purged.oid, on_purged),
    }
    for name, privileges in lacking.items():
        if privileges:
            yield warning(
                f"role {conn.info.user} lacks {', '.join(privileges)} on {name}: published rows "
                "stay in the copy table, which grows",
                "run `bridge init` with this role as the relay's role",
            )


def check_ids(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check that this server assigned all rows' transaction ids, which is false after a dump."""
    if Names(table).query(conn, "has_foreign_ids").fetchone() == (True,):
        yield error(
            f"{table.read_schema}.{table.read_table} holds rows with transaction ids of another "
            "server: it was restored from a dump",
            "run `bridge init` again, then `bridge cursors reanchor`",
        )


def check_copy(table: JournalTable) -> Iterator[Finding]:
    """Warn of the statements that the added columns break."""
    if table.install == "columns":
        yield warning(
            f"COPY {table.display_name} FROM without a column list fails, and so does a prepared "
            "statement with SELECT * from before `bridge init`: the table has two more columns",
            "name the columns, and let the application reconnect; or use install outbox",
        )
