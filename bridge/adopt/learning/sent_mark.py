"""Learn what a poller does with a row that it has sent."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from bridge.adopt.discover.guessing import Guess, bookkeeping_columns, mark_columns, status_columns
from bridge.adopt.discover.poller import named_marks, sent_rows
from bridge.adopt.discover.unfit_rows import WAITING
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.sources import MAJORITY, can_be_named, proved
from bridge.layouts import Layout

__all__ = ["needs_cut_over", "sent_mark"]

_CUT_OVER: Final = (
    "the poller leaves sent rows as they are, so it keeps a last id or time: stop it, and run "
    "`bridge cut-over` between `bridge init` and `bridge relay`"
)


class _Mark(NamedTuple):
    """A possible value of `columns.sent`, and the rows that have it.

    Attributes:
        is_named: its column's name or its value says that it means sent.
        sent: the rows with a record that have it.
        others: the rows without a record that have it.
        waiting: the rows without a record that lack it.
    """

    column: str
    value: Any
    is_named: bool
    sent: int
    others: int
    waiting: int


def sent_mark(evidence: Evidence, layout: Layout) -> Guess:
    """Return `columns.sent`."""
    paired = {pair.row_number for pair in evidence.pairs}
    marks = [mark for mark in _marks(evidence, layout) if mark.sent >= MAJORITY * len(paired)]
    # A column that has the same value in all rows shows nothing, unless its name does.
    marks = [mark for mark in marks if mark.is_named or mark.waiting]
    if marks:
        # If two columns disagree, repeating a row is better than losing it.
        best = min(marks, key=lambda mark: (not mark.is_named, mark.others))
        return _guess(best, evidence)
    if 2 * len(paired & set(evidence.deleted)) > len(paired):
        return Guess(False, "the poller deletes the rows that it has sent", proved=True)
    return Guess(False, _CUT_OVER)


def needs_cut_over(guess: Guess) -> bool:
    """Return whether only the topics show which rows were sent."""
    return guess.reason == _CUT_OVER


def _marks(evidence: Evidence, layout: Layout) -> Iterator[_Mark]:
    table, paired = evidence.table, {pair.row_number for pair in evidence.pairs}
    named = list(named_marks(table, layout))
    for column, value in (*named, *_unnamed_marks(evidence, layout)):
        has_mark = sent_rows(table, column, value)
        sent = sum(has_mark[number] for number in paired)
        others = sum(has_mark) - sent
        waiting = len(has_mark) - len(paired) - others
        yield _Mark(column, value, (column, value) in named, sent, others, waiting)


def _unnamed_marks(evidence: Evidence, layout: Layout) -> Iterator[tuple[str, Any]]:
    """Yield the usual status of the sent rows, and the flags and times that may be unset."""
    table = evidence.table
    coded = [name for name in mark_columns(table) if table.columns[name].kind != "time"]
    for column in (*status_columns(table), *coded):
        [(usual, _)] = Counter(pair.row[column] for pair in evidence.pairs).most_common(1)
        if isinstance(usual, str) and usual.isprintable() and not re.fullmatch(WAITING, usual):
            yield column, {column: [usual]}
    # A lock or the time of an attempt is also set in a row that has failed.
    unusable = {*layout.names, *bookkeeping_columns(table)}
    for column, facts in table.columns.items():
        is_flag = facts.kind == "boolean" or (facts.kind == "time" and facts.nullable)
        if is_flag and column not in unusable and can_be_named(column):
            yield column, column


def _guess(mark: _Mark, evidence: Evidence) -> Guess:
    caveats, published = [], []
    if not mark.is_named:
        caveats.append("rows with a record have it, but its name does not say that it means sent")
    if not mark.waiting:
        caveats.append("all rows have it, so no waiting row shows that it is the poller's mark")
    if isinstance(mark.value, dict):
        values = mark.value[mark.column]
        rest = [status for status in evidence.table.statuses(mark.column) if status not in values]
        if isinstance(values, list) and len(rest) > 1:  # one of them may mean given up
            caveats.append("rows with any other value are published")
            published = rest
    if caveats:
        return Guess(mark.value, "; ".join(caveats), unsure=True, seen=published)
    return proved(mark.value, mark.sent)
