"""Statements with which `bridge init` accounts for rows that the trigger did not copy."""

from dataclasses import replace

from psycopg import sql

from bridge.journals.log.numbering import digested_columns
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.setup.bypassed_rows import (
    KEYED_SNAPSHOT,
    aged_rows,
    bypassed_query,
    has_no_number,
    is_after_start,
    missing_condition,
)
from bridge.journals.postgres.setup.install_record import Damage
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.triggers import UNCOPIED, TableTraits, WaitingRows
from bridge.journals.trigger.repeated_rows import UNCHECKED_KEY
from bridge.layouts import Layout

__all__ = [
    "begin_repair",
    "copy_waiting",
    "finish_waiting",
    "note_unchecked",
    "repairs",
    "unknown_age_query",
]

_FILE = "repair"
_RESERVED = sql.Literal(10**10)
"""Sequence numbers for rows that are copied late: more than any table has."""


def copy_waiting(names: Names, waiting: WaitingRows) -> list[str]:
    """Return the statements for the rows present at the first installation, under its lock."""
    if waiting is WaitingRows.COPY:
        source = stored_source(names.table, "xmin", "cmin")
        copy = _copy_in_order(names, source, names.fill(_FILE, "not_installed"))
        return [copy, names.install("record_copied")]
    statements = [names.install("record_copied")]
    if waiting is WaitingRows.COPY_LATER:
        reserve = ("reserve_numbers", "record_reserved")
        statements += [names.fill(_FILE, name, reserved=_RESERVED) for name in reserve]
    return [*statements, names.fill(_FILE, "begin_waiting", task=sql.Literal(waiting.name))]


def finish_waiting(names: Names, waiting: WaitingRows) -> list[str]:
    """Return the statements that scan those rows after the lock, while writers write."""
    if waiting is WaitingRows.COPY:
        return []
    source = aged_rows(names.table)
    if waiting is WaitingRows.SKIP:
        statement = names.fill(_FILE, "record_floor", source=source)
    else:
        wanted = sql.SQL(has_no_number(names))
        statement = _copy(
            names, _part(names, "in_reserved_order", source=source, has_no_number=wanted)
        )
    return [statement, names.fill(_FILE, "end_waiting")]


def begin_repair(names: Names, damage: Damage) -> list[str]:
    """Return statements that keep relays from reading until `repairs` have run."""
    return [names.fill(_FILE, "begin_repair", damage=sql.Literal(damage.name))] if damage else []


def repairs(names: Names, traits: TableTraits, damage: Damage, *, partitioned: bool) -> list[str]:
    """Return the statements to run once the trigger is correct. They block no writer."""
    table, layout = names.table, names.table.layout
    has_outbox = table.install == "outbox"
    uncopied = _part(names, "has_uncopied", uncopied=sql.Literal(UNCOPIED))
    cause = sql.SQL("true") if damage >= Damage.MISSED else uncopied
    statements = note_unchecked(names, cause) if has_outbox and damage else []
    statements += _complete_copies(names, layout, traits) if has_outbox else []
    if damage >= Damage.MISSED:
        statements += _recover(names, damage)
    if has_outbox and layout.sequence_nr and (partitioned or layout.updates_rows):
        rows = _part(
            names, "backfill_rows", aged=aged_rows(table), missing=missing_condition(table)
        )
        runs = sql.SQL(compose("outbox", "runs", events=rows))
        statements.append(names.fill(_FILE, "note_backfill", runs=runs))
    if has_outbox and layout.identity:
        keyed = {"columns": digested_columns(layout), "snapshot": KEYED_SNAPSHOT}
        values = {name: sql.Literal(value) for name, value in keyed.items()}
        statements.append(names.fill(_FILE, "note_keyed", **values))
    return [*statements, *([names.fill(_FILE, "end_repair")] if damage else [])]


def unknown_age_query(names: Names, damage: Damage) -> str | None:
    """Return a query for the rows that `repairs` leave out as possibly older than ``start: now``.

    It selects their count, one of their keys, and their highest id or time.
    """
    if damage < Damage.MISSED or names.table.layout.sequence_nr:
        return None
    source, missed = _missed_rows(names, damage)
    parts = {"missed": sql.SQL(missed), "after_start": sql.SQL(is_after_start(names))}
    return names.fill(_FILE, "unknown_age", source=source, **parts)


def note_unchecked(names: Names, cause: sql.Composable) -> list[str]:
    """Return statements that record, if `cause` holds, that repeats so far have left no trace."""
    if names.table.layout.identity is None:
        return []
    return [names.fill(_FILE, "note_unchecked", key=sql.Literal(UNCHECKED_KEY), cause=cause)]


def _complete_copies(names: Names, layout: Layout, traits: TableTraits) -> list[str]:
    # The trigger saves a row whether it is marked or not.
    source = stored_source(replace(names.table, columns=replace(layout, sent=None)), "tableoid")
    number = sql.SQL("sequence_nr" if layout.sequence_nr else "place")
    copy = sql.SQL(_copy(names, _part(names, "located_rows", source=source, number=number)))
    statements = [names.fill(_FILE, "copy_again", copy=copy, uncopied=sql.Literal(UNCOPIED))]
    if traits.binary_payload:
        statements.append(names.fill(_FILE, "add_binary_payloads", source=source))
    return statements


def _recover(names: Names, damage: Damage) -> list[str]:
    table = names.table
    if table.layout.sequence_nr is None:
        source, wanted = _missed_rows(names, damage)
        return [_copy_in_order(names, source, f"{wanted} AND {is_after_start(names)}")]
    missed = "true" if damage is Damage.SWAPPED else f"({bypassed_query(table, 1)}) > 0"
    return [names.fill(_FILE, "require_reanchor", missed=sql.SQL(missed))]


def _missed_rows(names: Names, damage: Damage) -> tuple[sql.Composable, str]:
    """Return a source, and the condition for its rows that the trigger may have missed."""
    unknown = has_no_number(names)
    if damage is Damage.SWAPPED:
        return stored_source(names.table, "xmin", "cmin"), unknown
    return aged_rows(names.table), f"after_install AND {unknown}"


def _copy_in_order(names: Names, source: sql.Composable, wanted: str) -> str:
    return _copy(names, _part(names, "in_written_order", source=source, wanted=sql.SQL(wanted)))


def _copy(names: Names, rows: sql.Composable) -> str:
    columns = sql.SQL(load("trigger")["copy_columns"])
    return names.fill(_FILE, "copy_rows", rows=rows, copy_columns=columns)


def _part(names: Names, name: str, **values: sql.Composable) -> sql.Composable:
    return sql.SQL(names.fill(_FILE, name, **values))
