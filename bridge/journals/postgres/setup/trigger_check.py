"""Prove from the catalog that the triggers can run.

A trial insert would disturb writers.
"""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error, outdated, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import (
    COMMIT_TRIGGER,
    FUNCTIONS,
    INSERT_TRIGGER,
    JournalTable,
)

__all__ = ["check_trigger_runs", "has_statement_trigger", "may_miss_rows"]

_FILE = "trigger_proof"


def check_trigger_runs(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report what would fail the insert trigger. Other checks report missing objects."""
    if table.install is None:
        return
    cannot = f"the trigger on {table.display_name} cannot run"
    needs = [(table.home, table.sequence, "USAGE")]
    if table.install == "outbox":
        needs += [(table.home, table.read_table, privilege) for privilege in ("SELECT", "INSERT")]
        if not table.layout.sequence_nr:
            needs.append((table.home, table.read_table, "UPDATE"))
        if tags := table.layout.tag_table:
            needs.append((table.schema, tags.table, "SELECT"))
    function = FUNCTIONS[table.install][INSERT_TRIGGER[table.install]]
    schemas, names, privileges = map(list, zip(*needs, strict=True))
    params = {"schemas": schemas, "names": names, "privileges": privileges}
    lacking = conn.execute(
        load(_FILE)["lacking"], {"home": table.home, "function": function, **params}
    )
    for owner, privilege, remedy in lacking:
        yield error(f"{cannot}: role {owner}, which owns its function, lacks {privilege}", remedy)
    outbox = catalog.relation(conn, table.home, table.read_table)
    if table.install == "outbox" and outbox is not None:
        yield from _check_outbox(conn, f"{table.home}.{table.read_table}", outbox.oid, cannot)
        if not table.layout.sequence_nr:
            yield from _check_commit_trigger(conn, table, outbox.oid)


def _check_commit_trigger(conn: Connection, table: JournalTable, oid: int) -> Iterator[Finding]:
    enabled = {trigger.name: trigger.enabled for trigger in catalog.triggers(conn, [oid])}
    if COMMIT_TRIGGER not in enabled:
        yield outdated(table.display_name)
    elif enabled[COMMIT_TRIGGER] != "A":
        what = (
            f"trigger {COMMIT_TRIGGER}, which orders events by their commits, does not always fire"
        )
        yield error(what, "run `bridge init`")


def _check_outbox(conn: Connection, name: str, oid: int, cannot: str) -> Iterator[Finding]:
    written = [column.strip(' \n"') for column in load("trigger")["copy_columns"].split(",")]
    for column in catalog.columns(conn, oid):
        needs_value = column.not_null and column.default is None and not column.identity
        if needs_value and column.name not in written:
            what = f"{cannot}: column {column.name} of {name} is NOT NULL and has no default"
            yield error(what, "drop that column")
    for (addition,) in conn.execute(load(_FILE)["additions"], {"oid": oid, "ours": COMMIT_TRIGGER}):
        yield warning(
            f"{name} has {addition}, which can fail the application's INSERT or discard its event",
            "drop it: `bridge init` did not create it",
        )


def has_statement_trigger(conn: Connection, table: JournalTable) -> bool:
    """Return whether the trigger runs once for each statement, as an earlier release's could."""
    journal = catalog.relation(conn, table.schema, table.table)
    triggers = catalog.triggers(conn, [journal.oid]) if journal else []
    return any(one.name == INSERT_TRIGGER["outbox"] and not one.for_each_row for one in triggers)


def may_miss_rows(conn: Connection, table: JournalTable) -> bool:
    """Return whether rows can reach the journal without firing a statement trigger."""
    journal = catalog.relation(conn, table.schema, table.table)
    return journal is not None and catalog.has_indirect_writers(conn, journal.oid)
