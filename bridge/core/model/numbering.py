"""Sequence numbers for events that are read from a log without any.

They count the journal's events in commit order. A log position holds the last number, and so does
the end of each row's sort key. So the number is committed with the records, and an event that is
read again after a crash gets the same one.
"""

from dataclasses import replace

from bridge.core.model.positions import BackfillPosition, BinlogPosition, Position, WalPosition
from bridge.core.model.rows import JournalRow, Page, UnreadableRow, new_row

__all__ = ["last_number", "numbered"]


def numbered(page: Page) -> Page:
    """Return a page of the log with its events numbered, counting on from its window."""
    if not isinstance(page.end, WalPosition | BinlogPosition):
        raise TypeError(f"{page.end} is no position in a log")
    last = last_number(page.window)
    rows = [_with_number(row, number) for number, row in enumerate(page.rows, start=last + 1)]
    return replace(page, rows=rows, end=replace(page.end, last_number=last + len(rows)))


def last_number(position: Position | None) -> int:
    """Return the number of the last event before a position; 0 if there is none."""
    match position:
        case WalPosition() | BinlogPosition():
            return position.last_number
        case BackfillPosition(after=(*_, int(number))):
            return number
    return 0


def _with_number(row: JournalRow, number: int) -> JournalRow:
    pid, _, payload, tags, time, kind, media, metadata, place = row
    found = new_row((pid, number, payload, tags, time, kind, media, metadata, (*place, number)))
    return row.with_values(found) if type(row) is UnreadableRow else found
