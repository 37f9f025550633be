"""Sequence numbers for events that are read from a log without any.

They count the journal's events in commit order. A log position holds the last number, and so does
the end of each row's sort key. So the number is committed with the records, and an event that is
read again after a crash gets the same one (decision 119).
"""

from collections.abc import Sequence
from dataclasses import replace

from bridge.core.model.columns import Rows, SortKeys
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    Position,
    WalPosition,
)
from bridge.core.model.rows import JournalRow, Page, UnreadableRow

__all__ = ["counted", "counts_events", "last_number", "with_numbers"]


def counted[P: Page](page: P) -> P:
    """Return a page of numbered events with the last number in its end."""
    if not isinstance(page.end, WalPosition | BinlogPosition):
        raise TypeError(f"{page.end} is no position in a log")
    last = last_number(page.window) + len(page.rows)
    return replace(page, end=replace(page.end, last_number=last))


def last_number(position: Position | None) -> int:
    """Return the number of the last event before a position; 0 if there is none."""
    match position:
        case WalPosition() | BinlogPosition():
            return position.last_number
        case BackfillPosition(after=(*_, int(number))):
            return number
    return 0


def counts_events(position: Position) -> bool:
    """Return whether a position is in a log whose events the relay numbers."""
    return isinstance(position, WalPosition | BinlogPosition) and position.last_number > 0


def with_numbers(rows: Sequence[JournalRow], first: int) -> Rows:
    """Return the events with consecutive numbers, which also end their sort keys."""
    old = Rows.of(rows)
    if not old:
        return old
    numbers = list(range(first, first + len(old)))
    places = SortKeys.of(old.places).with_field(numbers)
    new = replace(old, sequence_nrs=numbers, places=places, built=None)
    if not old.unreadable():
        return new
    # An unreadable row must keep its reason, so that it is parked under its new number.
    pairs = zip(old, new, strict=True)
    return Rows.of(
        was.with_values(row) if type(was) is UnreadableRow else row for was, row in pairs
    )
