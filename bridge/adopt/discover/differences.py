"""Warn where bridge would publish a table's rows differently than its poller may."""

import math
import re
from collections.abc import Iterator
from typing import Final

from bridge.admin.check_result import CheckResult, Level
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.guessing import (
    bookkeeping_columns,
    names_partition,
    time_ms,
)
from bridge.adopt.discover.tables import ColumnFacts, SampledRow, TableFacts, plain_name, value_at
from bridge.adopt.discover.unfit_rows import due_columns
from bridge.config.journal import Journal
from bridge.layouts import Layout, reference
from bridge.layouts.zones import offset_ms, time_zone

__all__ = ["differences", "zone_problems"]

_PLACEHOLDERS: Final = (None, "", "{}", "null", b"", b"{}")
_RECENT_MS: Final = 600_000  # less than any two zones differ
_ZONES_APART_MS: Final = 26 * 3_600_000  # no two zones differ more
_ZONE_HINT: Final = (
    "set `columns.timezone` to the application's zone{}. Run `bridge init`, and restart the relays"
)


def differences(
    table: TableFacts, layout: Layout, now_ms: int, *, knows_records: bool = False
) -> list[str]:
    """Return a sentence for each difference; none for an event store.

    Args:
        knows_records: the relay's records were compared, so guesses about them are left out.
    """
    if layout.is_event_store:
        return []
    due = list(due_columns(table, layout, now_ms))
    found = [
        f"Rows are published at once, also if {name} says that they are due later." for name in due
    ]
    if sign := _sign_of_update(table, layout):
        found.append(
            f"{sign}. If the application sets it by a later UPDATE, that is not published: "
            "bridge sends the value of the INSERT."
        )
    if not (layout.id or layout.timestamp):
        found.append(
            "No id or time orders the present rows, so those of one key could be out of order, and "
            "the relay refuses them. Set `columns.id` or `timestamp`, or let the poller "
            "finish them first."
        )
    elif not layout.id:
        found.append(
            f"Only {layout.timestamp} orders the present rows, so those with equal times may be "
            "published out of order; on MySQL the relay refuses them. Set `columns.id`, or let the "
            "poller finish them first."
        )
    if knows_records:
        return found
    if outside := _outside_payload(table, layout):
        found.append(
            f"The value is {layout.payload} alone, without {' and '.join(outside)}. Consumers that "
            "expect an envelope around it, or the type in another header than ce_type, must change."
        )
    return [*found, *_unread_columns(table, layout, due)]


def zone_problems(journal: Journal, about: str, now_ms: int) -> Iterator[tuple[CheckResult, str]]:
    """Yield a sign that times are read in the wrong zone, with the zone that fits best."""
    layout, table = journal.effective_layout, journal.table
    if (path := layout.timestamp) is None or layout.time_format in ("ms", "s"):
        return
    survey, name = DatabaseSurvey(journal.connection_url), reference(path).column
    schema = journal.schema_name or ("public" if survey.dialect == "postgresql" else "")
    for named, offset, is_default in survey.local_clock(schema, table, name):
        server = named if "/" in named and time_zone(named) else offset
        facts = TableFacts(schema, table, {name: ColumnFacts("text")})
        values = survey.sampled(facts, layout.id or name).values(path)
        times = (
            time_ms(value) or 0
            for value in values
            if re.fullmatch(r"\d{4}-.{6}[\d:.]+", str(value))
        )
        lead_ms = max(times, default=0) - now_ms
        ahead_ms = lead_ms - offset_ms(layout.timezone, now_ms)
        server_ahead_ms = lead_ms - offset_ms(time_zone(server), now_ms)
        zone = server if ahead_ms != server_ahead_ms < _RECENT_MS else ""
        is_declared = journal.columns and journal.columns.timezone
        if _RECENT_MS < ahead_ms < _ZONES_APART_MS:
            level: Level = "error" if zone and is_default else "warning"
            what = f"its newest value is {ahead_ms // 60_000} minutes ahead of the clock"
        elif zone and is_default and not is_declared and abs(ahead_ms) > _RECENT_MS:
            level = "warning" if server_ahead_ms > -_RECENT_MS else "note"  # may be in UTC
            what = "is read as UTC, but its default is the server's local time"
        else:
            return
        hint = _ZONE_HINT.format(zone and f' (the server has "{zone}")')
        hours, half = divmod(min(math.ceil((lead_ms - _RECENT_MS) / 1_800_000), 28), 2)
        likely = zone or f"{hours:+03}:{30 * half:02}"
        yield CheckResult(level, about, f"{path} has no time zone, and {what}", hint), likely


def _sign_of_update(table: TableFacts, layout: Layout) -> str | None:
    name = reference(layout.payload).column
    facts = table.columns[name]
    if any(row[name] in _PLACEHOLDERS for row in table.rows):
        return f"{name} is empty in some sampled rows, or only {{}}"
    return f"An INSERT may leave out {name}" if facts.nullable or facts.has_default else None


def _outside_payload(table: TableFacts, layout: Layout) -> list[str]:
    """Return the type and the entity's id, unless consumers can have got them from the payload."""
    ids = [name for name in layout.persistence_id[-1:] if name != layout.identity]
    names = [layout.event_type, *(name for name in ids if not plain_name(name).endswith("key"))]

    def is_inside(name: str, row: SampledRow) -> bool:
        return str(value_at(row, name) or "") in str(value_at(row, layout.payload))

    return [
        name
        for name in filter(None, names)
        if not (table.rows and all(is_inside(name, row) for row in table.rows))
    ]


def _unread_columns(table: TableFacts, layout: Layout, due: list[str]) -> Iterator[str]:
    unread = [name for name in table.columns if name not in layout.names]
    placements = [name for name in unread if names_partition(name)]
    for name in placements:
        yield f"{name} is ignored: the hash of the key picks a record's partition."
    if headers := [name for name in unread if "header" in plain_name(name)]:
        yield f"No headers come from {', '.join(headers)}: `columns.metadata` needs a JSON object."
    explained = {*placements, *headers, *due, *bookkeeping_columns(table)}
    if left_out := [name for name in unread if name not in explained]:
        yield (
            f"No record carries {', '.join(left_out)}. To send a column as a header, add it to "
            "`columns.headers`."
        )
