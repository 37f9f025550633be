"""Find the rows that a poller treats in a way in which a relay cannot.

A relay publishes each row as it was inserted, as soon as it is committed. A poller may wait until a
row is due, give it up, or send what a later UPDATE has written.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from bridge.admin.text import listed
from bridge.adopt.discover.guessing import (
    bookkeeping_columns,
    mark_columns,
    names_partition,
    status_columns,
    time_ms,
)
from bridge.adopt.discover.tables import SampledRow, TableFacts, plain_name, value_at
from bridge.journals.ports.risks import Risk
from bridge.layouts import Layout, SentMark, reference
from bridge.layouts.marks import WHEN

__all__ = ["WAITING", "due_columns", "held_rows", "row_risks"]

WAITING: Final = "(?i)0|new|pending|created|ready|waiting|open|queued|init(ial)?|un.*|not.*"
"""The statuses of a row that a poller has yet to send."""

_UNDER_WAY: Final = (
    "scheduled?|(re)?try.*|(in.?)?(progress|flight)|(process|send|publish|dispatch)ing"
    "|claimed|locked|leased|enqueued|stored|saved|started|false"
)
_GIVEN_UP: Final = (
    "(is|has)?(errored|failed|dead(letter(ed)?)?|dlq|cancell?ed|discarded|abandoned|givenup|gaveup"
    f"|poison(ed)?|skipped|rejected|quarantined|parked|(on)?hold|held|paused|blocked){WHEN}*"
)
_ATTEMPTS: Final = (
    "(?!.*(max|limit|left|remain|delay|interval|next|last|after)).*(attempt|retry|tries).*(?<!at)"
)
_DUE: Final = (
    "(available|scheduled?|due|visible|eligible|ready|delay(ed)?|defer(red)?)"
    "(at|on|for|from|after|until|time|date|ms|seconds)*|notbefore|enqueuetime"
    "|(deliver|send|publish|process|dispatch|run|execute|fire)(at|after)(utc|ms)?"
)
_EXPIRY: Final = "expir|(?<!un)(?<!b)lock|(?<!re)lease|valid(?!from|after)|timeout|deadline|retain"
_PAST: Final = "creat|add|updat|modif"
_TIME_NAME: Final = ".*(at|on|for|from|after|until|time|date|stamp|ts|utc|ms|millis|epoch|eta)"
_CLOCK_SKEW_MS: Final = 60_000
_WRONG_CLOCK_MS: Final = 15 * 3_600_000  # an application may have stored its local time as UTC
_ZONES_APART_MS: Final = 26 * 3_600_000  # no two zones differ more


def row_risks(table: TableFacts, layout: Layout, now_ms: int) -> list[Risk]:
    """Return what the sampled rows show about the way in which an outbox table is used."""
    if layout.is_event_store:
        return []
    risks = []
    suspects = due_columns(table, layout, now_ms)
    if due := [name for name in suspects if _delays(table, layout, name, now_ms)]:
        what = f"{listed(due)} may say when a row is due, but bridge publishes each row at once"
        remedy = (
            "keep delayed events in another table, let a job move each to the outbox when it is "
            "due, and do the same with the rows that wait now"
        )
        risks.append(Risk("due-times", what, remedy))
    payload = reference(layout.payload).column
    if layout.id and table.rows and all(_holds_id(row, payload, layout.id) for row in table.rows):
        what = (
            f"{payload} holds the row's {layout.id}, so an UPDATE may fill it, but bridge "
            "publishes the payload of the INSERT"
        )
        remedy = (
            "let the application insert the complete payload. If it does, having taken the id from "
            "the sequence first, nothing is wrong"
        )
        risks.append(Risk("updated-payload", what, remedy))
    if placing := list(_new_placements(table, layout)):
        what = (
            f"only unsent rows have a value in {listed(placing)}, by which the poller may pick "
            "their partition, but bridge picks it by the key"
        )
        remedy = "let the poller send them, and run `bridge discover` again"
        risks.append(Risk("changed-records", what, remedy))
    return risks


def held_rows(table: TableFacts, mark: SentMark | None) -> Risk | None:
    """Return the risk of rows that a poller would not send, by a status, a flag or their attempts.

    Args:
        mark: None if the poller marks no row.
    """
    sent, unsent = list[SampledRow](), list[SampledRow]()
    for row in table.rows:
        (sent if mark and mark.matches(row.get(mark.column)) else unsent).append(row)
    statuses = {name: _held_statuses(table, unsent, name, mark) for name in status_columns(table)}
    columns = [
        *filter(statuses.get, statuses),
        *_holding_flags(table, unsent),
        *(name for name in _counters(table) if _has_run_out(name, sent, unsent)),
    ]
    if not columns:
        return None
    what = (
        f"by {listed(columns)}, some unsent rows are not simply waiting: the poller may have given "
        "them up, or they are cancelled or on hold, but bridge would publish them"
    )
    remedy = "delete those that must stay unsent" + (
        f", or mark them in {mark.column}" if mark else ""
    )
    if mark and mark.values and (held := statuses.get(mark.column)):
        setting = json.dumps({mark.column: [*mark.values, *held]}, ensure_ascii=False)
        remedy = f"name in `columns` the statuses that must stay unsent, as in `sent: {setting}`"
    return Risk("held-rows", what, f"{remedy}; and set the other rows back to waiting")


def due_columns(table: TableFacts, layout: Layout, now_ms: int) -> Iterator[str]:
    """Yield the columns whose names or values suggest that rows are due later."""
    marks, changing = mark_columns(table), bookkeeping_columns(table)
    for name, facts in table.columns.items():
        plain, values = plain_name(name), table.values(name)
        if name in status_columns(table):
            if any(re.match("(?i)delay|defer", value) for value in table.statuses(name)):
                yield name
        elif facts.kind in ("time", "integer") and re.fullmatch(_DUE, plain):
            yield name
        elif facts.kind == "time" or re.fullmatch(_TIME_NAME, plain):  # else it may be an id
            # A time that says when something happened is more likely in another zone.
            is_past = name in (layout.timestamp, *marks) or re.search(_PAST, plain)
            has_zone = facts.type_name == "timestamp with time zone"
            leeway_ms = _WRONG_CLOCK_MS if has_zone else _ZONES_APART_MS
            limit_ms = now_ms + (leeway_ms if is_past else _CLOCK_SKEW_MS)
            is_future = any((time_ms(value) or 0) > limit_ms for value in values)
            was_awaited = not (is_past or name in changing) and _was_awaited(table, layout, name)
            if (is_future or was_awaited) and not re.search(_EXPIRY, plain):
                yield name


def _delays(table: TableFacts, layout: Layout, name: str, now_ms: int) -> bool:
    """Return False if the rows show that a due column is unused, or only spaces a row's retries."""
    if name in status_columns(table):
        return True
    if (mark := layout.sent) and not re.fullmatch(_DUE, plain_name(name)):
        sent = (row for row in table.rows if mark.matches(row.get(mark.column)))
        if any((time_ms(row[name]) or 0) > now_ms + _CLOCK_SKEW_MS for row in sent):
            return False  # the poller has not waited for it
    if name == layout.timestamp:
        return True
    counters = _counters(table)
    untried = [row for row in table.rows if all(row[other] in (None, "0") for other in counters)]
    is_for_retries = name in bookkeeping_columns(table)
    if not untried or (is_for_retries and not counters):
        return not (counters or is_for_retries)
    set_rows = (row for row in untried if row[name] not in (None, "0"))
    # Without a time of its insert, nothing shows that a row was due at once.
    return any(
        _delay_ms(row, layout, name) not in range(-_ZONES_APART_MS, 1_000) for row in set_rows
    )


def _was_awaited(table: TableFacts, layout: Layout, name: str) -> bool:
    """Return whether rows were due well after their insert, and each was sent only then."""
    marks = [mark for mark in mark_columns(table) if table.columns[mark].kind == "time"]
    delayed = [row for row in table.rows if (_delay_ms(row, layout, name) or 0) > _CLOCK_SKEW_MS]
    times = [(time_ms(row[mark]), time_ms(row[name]) or 0) for row in delayed for mark in marks[:1]]
    sent = [(sent_ms, due_ms) for sent_ms, due_ms in times if sent_ms is not None]
    return bool(sent) and all(sent_ms >= due_ms for sent_ms, due_ms in sent)


def _delay_ms(row: SampledRow, layout: Layout, name: str) -> int | None:
    due_ms, written_ms = time_ms(row[name]), time_ms(value_at(row, layout.timestamp))
    return None if due_ms is None or written_ms is None else due_ms - written_ms


def _new_placements(table: TableFacts, layout: Layout) -> Iterator[str]:
    """Yield the unread columns that seem to pick a partition, and that no record can show."""
    if (mark := layout.sent) is None:
        return
    sent = [row for row in table.rows if mark.matches(row.get(mark.column))]
    for name in filter(names_partition, table.columns):
        is_new = table.values(name) and sent and not any(row[name] for row in sent)
        if is_new and name not in layout.names:
            yield name


def _held_statuses(
    table: TableFacts, unsent: list[SampledRow], name: str, mark: SentMark | None
) -> list[str]:
    statuses = {str(row[name]) for row in unsent if row[name]}
    if mark and name == mark.column:  # `distinct` covers more rows
        statuses |= {status for status in table.statuses(name) if not mark.matches(status)}
    # The meaning of a code is unknown, but only one can be that of a new row; likely the lowest.
    codes = sorted(status for status in statuses if status.isdecimal() or len(status) == 1)
    words = sorted(statuses.difference(codes))
    is_waiting = re.compile(f"{WAITING}|{_UNDER_WAY}").fullmatch
    return [*codes[1:], *(word for word in words if not is_waiting(word.strip()))]


def _holding_flags(table: TableFacts, unsent: list[SampledRow]) -> Iterator[str]:
    for name, facts in table.columns.items():
        is_flag = facts.kind in ("boolean", "integer", "time") and re.fullmatch(
            _GIVEN_UP, plain_name(name)
        )
        if is_flag and any(SentMark(name).matches(row[name]) for row in unsent):
            yield name


def _counters(table: TableFacts) -> list[str]:
    """Return the columns that count a row's attempts, and not their limit."""
    names = (name for name, facts in table.columns.items() if facts.kind == "integer")
    return [name for name in names if re.fullmatch(_ATTEMPTS, plain_name(name))]


def _has_run_out(counter: str, sent: list[SampledRow], unsent: list[SampledRow]) -> bool:
    """Return whether an unsent row has had several attempts, and more than any sent one."""
    most = max((int(row[counter] or 0) for row in sent), default=0)
    return any(int(row[counter] or 0) > max(1, most) for row in unsent)


def _holds_id(row: SampledRow, payload: str, id_column: str) -> bool:
    with suppress(ValueError, AttributeError):
        members = json.loads(row[payload] or "").items()
        return any(name.lower().endswith("id") and str(v) == row[id_column] for name, v in members)
    return False
