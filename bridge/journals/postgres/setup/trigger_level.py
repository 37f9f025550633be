"""Find the level of the installed outbox trigger, and check that a statement trigger is safe."""

from collections.abc import Iterator

from bridge.journals.ports.findings import Finding, error
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection, Trigger
from bridge.journals.postgres.db.table import INSERT_TRIGGER, JournalTable, TriggerLevel

__all__ = ["check_sees_all_rows", "check_sees_rows_first", "installed_level"]

_OURS = INSERT_TRIGGER["outbox"]
_USE_ROW = "set `trigger: row` and run `bridge init`"
_RECOVER = f"{_USE_ROW} before you undo that change, so that it looks for missed rows"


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
