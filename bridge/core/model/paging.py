"""Size limits for one read from a journal."""

from dataclasses import dataclass, field

from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow

__all__ = ["PageLimits", "cut_page"]


@dataclass(frozen=True, slots=True)
class PageLimits:
    """Upper bounds of one page; a single row may exceed `max_bytes`, up to the `event` limits."""

    max_rows: int
    max_bytes: int
    event: EventLimits = field(default_factory=EventLimits)


def cut_page(rows: list[JournalRow], limits: PageLimits) -> tuple[list[JournalRow], bool]:
    """Return the rows that fit into one page, and whether any are left over."""
    room = limits.max_bytes
    for count, row in enumerate(rows):
        room -= len(row.payload or b"")
        if count and (room < 0 or count == limits.max_rows):
            return rows[:count], True
    return rows, False
