"""Prove from the catalog that the triggers can run, and that a statement trigger is safe.

A trial insert would disturb writers.
"""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection, Trigger
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import FUNCTIONS, INSERT_TRIGGER, JournalTable, TriggerLevel

__all__ = ["check_sees_all_rows", "check_sees_rows_first", "check_trigger_runs", "installed_level"]

_FILE = "trigger_proof"
_OURS = INSERT_TRIGGER["outbox"]
_USE_ROW = "set `trigger: row` and run `bridge init`"
_RECOVER = f"{_USE_ROW} before you undo that change, so that it looks for missed rows"


def check_trigger_runs(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report what would fail the insert trigger. Other checks report missing objects."""
    if table.install is None:
        return
    cannot = f"the trigger on {table.display_name} cannot run"
    needs = [(table.home, table.sequence, "USAGE")]
    if table.install == "outbox":
        needs += [(table.home, table.read_table, privilege) for privilege in ("SELECT", "INSERT")]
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


def installed_level(conn: Connection, table: JournalTable) -> TriggerLevel | None:
    """Return the level of the journal's outbox trigger; None if it has none."""
    for trigger in _triggers(conn, table):
        if trigger.name == _OURS:
            return "row" if trigger.for_each_row else "statement"
    return None


def check_sees_all_rows(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report the ways in which rows can reach the journal without firing a statement trigger."""
    journal = catalog.relation(conn, table.schema, table.table)
    for route in catalog.row_routes(conn, journal.oid) if journal else ():
        yield error(
            f"{table.display_name} {route}, so a statement trigger can miss its rows",
            _RECOVER if installed_level(conn, table) == "statement" else _USE_ROW,
            code="install-conflict",
        )


def check_sees_rows_first(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Report the application's AFTER INSERT triggers that fire before a statement trigger."""
    for trigger in _triggers(conn, table):
        is_earlier = trigger.for_each_row or trigger.name.encode() < _OURS.encode()
        is_harmless = trigger.name == _OURS or trigger.function_schema == "repack"  # pg_repack's
        if trigger.after_insert and is_earlier and trigger.enabled != "D" and not is_harmless:
            yield error(
                f"trigger {trigger.name} on {table.display_name} fires before bridge's statement "
                "trigger, so an event that it inserts would overtake the event that caused it",
                f"{_USE_ROW}; or make it a statement trigger whose name sorts after {_OURS}",
                code="install-conflict",
            )


def _triggers(conn: Connection, table: JournalTable) -> list[Trigger]:
    journal = catalog.relation(conn, table.schema, table.table)
    return catalog.triggers(conn, [journal.oid]) if journal else []
