"""Sequence numbers for events that are read from a log without any.

They count the journal's events in commit order. A log position holds the last number, and so does
the end of each row's sort key. So the number is committed with the records, and an event that is
read again after a crash gets the same one (decision 119).
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from operator import add

from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    Position,
    SortKey,
    WalPosition,
)
from bridge.core.model.rows import JournalRow, Page, UnreadableRow, new_row

__all__ = ["counted", "last_number", "numbered_places", "with_numbers"]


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


def numbered_places(places: Iterable[SortKey], numbers: Iterable[int]) -> Iterator[SortKey]:
    """Append each event's number to its sort key."""
    return map(add, places, zip(numbers), strict=False)


def with_numbers(rows: Sequence[JournalRow], first: int) -> list[JournalRow]:
    """Return the events with consecutive numbers.

    Every event of a backlog passes here. So the rows are taken apart into columns and zipped again,
    which avoids a call of Python code for each row.
    """
    if not rows:
        return []
    ids, _, *others, places = zip(*rows, strict=True)
    numbers = list(range(first, first + len(rows)))
    columns = (ids, numbers, *others, numbered_places(places, numbers))
    found = list(map(new_row, zip(*columns, strict=True)))
    if UnreadableRow not in map(type, rows):
        return found
    # An unreadable row must keep its reason, so that it is parked under its new number.
    pairs = zip(rows, found, strict=True)
    return [old.with_values(new) if type(old) is UnreadableRow else new for old, new in pairs]
