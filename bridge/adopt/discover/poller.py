"""Guess what the table's poller does: its topics, and how it marks a row as sent."""

import re
from collections.abc import Iterator
from typing import Any, Final

from bridge.adopt.discover.guessing import Guess, mark_columns, names_topic, status_columns
from bridge.adopt.discover.tables import TableFacts, plain_name
from bridge.config.columns import Columns, layout_of
from bridge.core.plurals import count_of
from bridge.layouts import Layout, SentMark
from bridge.records.topic_names import escape_tag

__all__ = [
    "named_marks",
    "sent_guess",
    "sent_rows",
    "start_guess",
    "topic_name",
]

_SENT_VALUE: Final = (
    "sent|published|processed|dispatched|delivered|relayed|produced|completed?|done|finished"
    "|success(ful)?|succeeded|ok|acked|acknowledged|(send|publish)(success|completed?)"
)
_UNSENT_FLAG: Final = "(is)?(pending|un(sent|published|processed))"
_LISTED: Final = 8


def topic_name(table: TableFacts, name: str, layout: Layout) -> Guess:
    """Return `topics.name` for an outbox table that is read with the layout of this name."""
    column = layout.tag_column or ""
    if name == "eventuate-tram":
        reason = "new topics, because Tram's consumers expect an envelope that bridge does not send"
        return Guess("{app}.{tag}", reason, True)
    if not (names_topic(column) or name == "cap"):
        reason = (
            "new topics, because no column names one; for existing topics set `sent`, and "
            '"{tag}" or topics.map'
        )
        if layout.event_type and layout.event_type != column:
            reason += (
                f"; if the event type picks the topic, also set `tags_column: {layout.event_type}` "
                "in columns, without `tags`"
            )
        return Guess("{app}.{tag}", reason, True)
    reason = (
        f"column {column} names topics that exist, so stop their producer first; "
        '"{app}.{tag}" for a trial. `bridge check --connect` says if they need topics.partitioner'
    )
    odd = [tag for tag in map(str, table.values(column)) if escape_tag(tag) != tag]
    if odd:
        reason += "; a value that is no valid topic name is escaped, unless topics.map names it"
    examples = [f"{tag} becomes {escape_tag(tag)}" for tag in odd[:1]]
    return Guess("{tag}", reason, True, seen=examples)


def sent_guess(table: TableFacts, layout: Layout, *, keeps_topics: bool) -> Guess | None:
    """Return `columns.sent`; None if nothing hints at a poller, or its mark is unknown."""
    # If two columns disagree, repeating a row is better than losing it.
    marks = sorted(named_marks(table, layout), key=lambda mark: sum(sent_rows(table, *mark)))
    if not marks:
        if not keeps_topics or _unknown_marks(table):
            return None
        reason = "no column marks sent rows, so all present rows are published; or `start: now`"
        return Guess(False, reason, True)
    (column, value), *others = marks
    sent = sent_rows(table, column, value)
    sampled = count_of(len(sent), "sampled row")
    seen = f"{sum(sent)} of the {sampled}" if any(sent) else "no sampled row"
    reason = f"rows that have this mark at `bridge init` are not published (found in {seen})"
    rest: list[str] = []
    if column in status_columns(table):
        rest = [status for status in table.statuses(column) if status not in value[column]]
        reason += "; rows with any other value are published"
    for other, its_value in others:
        differs = sent_rows(table, other, its_value) != sent
        reason += f"; or {other}" + (", which marks other rows" if differs else "")
    return Guess(value, reason, True, seen=rest[:_LISTED])


def start_guess(table: TableFacts, layout: Layout) -> Guess | None:
    """Return `start` with a warning, for a table with a mark that `columns.sent` does not name."""
    columns = [*(name for name, _ in named_marks(table, layout)), *_unknown_marks(table)]
    if not columns:
        return None
    column = columns[0]
    reason = f"publishes again the rows that {column} marks as published by another relay; "
    if not layout.is_event_store:
        reason += f"to skip them, add `sent: {{{column}: [VALUE]}}` to columns; "
    reason += "`start: now` skips all present rows, so let that relay finish them first"
    return Guess("beginning", reason, True, seen=table.statuses(column)[:_LISTED])


def named_marks(table: TableFacts, layout: Layout) -> Iterator[tuple[str, Any]]:
    """Yield columns with their values of `sent`. A status is best: failures may get a time too."""
    for name in status_columns(table):
        if sent := [v for v in table.statuses(name) if re.fullmatch(_SENT_VALUE, _word(v))]:
            yield name, {name: sent}
    for name, facts in table.columns.items():
        if facts.kind == "boolean" and re.fullmatch(_UNSENT_FLAG, plain_name(name)):
            yield name, {name: False}
    for name in sorted(mark_columns(table), key=lambda name: table.columns[name].kind == "time"):
        if name not in layout.names and _can_be_unset(table, name):
            yield name, name


def _unknown_marks(table: TableFacts) -> list[str]:
    """Return the columns that may mark sent rows by values whose meaning only the user knows."""
    codes = (name for name in mark_columns(table) if table.columns[name].kind != "time")
    return [*status_columns(table), *codes]


def _word(value: str) -> str:
    return re.sub("[^a-z]", "", value.lower())


def _can_be_unset(table: TableFacts, name: str) -> bool:
    """A time that every insert sets, such as `published_at DEFAULT now()`, marks nothing."""
    facts, sent = table.columns[name], sent_rows(table, name, name)
    values = set(map(str, table.values(name)))
    if facts.kind == "boolean" or (facts.kind == "integer" and values <= {"0", "1"}):
        return True
    if any(sent) and not all(sent):
        return True
    # Strings such as Y and N need their values listed.
    return facts.nullable and not facts.has_default and (facts.kind == "time" or any(sent))


def sent_rows(table: TableFacts, column: str, value: Any) -> list[bool]:
    """Return for each sampled row whether it has the mark, a value of `columns.sent`."""
    mark = layout_of("custom", Columns(sent=value)).sent or SentMark(column)
    return [mark.matches(row.get(column)) for row in table.rows]
