"""Prove from the catalog that the triggers can run. A trial insert would disturb writers."""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import FUNCTIONS, INSERT_TRIGGER, JournalTable

__all__ = ["check_trigger_runs"]

_FILE = "trigger_proof"


def check_trigger_runs(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report what would fail the insert trigger. Other checks report missing objects."""
    if table.install is None:
        return
    cannot = f"the trigger on {table.display_name} cannot run"
    needs = [(table.home, table.sequence, "USAGE")]
    if table.install == "outbox":
        needs += [(table.home, table.read_table, one) for one in ("SELECT", "INSERT")]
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


def _check_outbox(conn: Connection, name: str, oid: int, cannot: str) -> Iterator[Finding]:
    written = [column.strip(' \n"') for column in load("trigger")["copy_columns"].split(",")]
    for column in catalog.columns(conn, oid):
        needs_value = column.not_null and column.default is None and not column.identity
        if needs_value and column.name not in written:
            what = f"{cannot}: column {column.name} of {name} is NOT NULL and has no default"
            yield error(what, "drop that column")
    for (addition,) in conn.execute(load(_FILE)["additions"], {"oid": oid}):
        yield warning(
            f"{name} has {addition}, which can fail the application's INSERT or discard its event",
            "drop it: `bridge init` did not create it",
        )
