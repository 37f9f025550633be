"""Assemble a page from several statements, for databases that cannot take a list of id ranges.

A statement holds a limited number of ids, so a page may need several, each with its own snapshot.
They start with the highest ids. Any row that a row depends on has a lower id and was committed
earlier, so the same snapshot or a later one sees it. Rows are returned in id order, and none comes
before a row that it depends on.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final, Protocol

from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow

__all__ = ["IDS_AT_ONCE", "IdPage", "page_by_id", "portions"]

IDS_AT_ONCE: Final = 500
"""Missing ids in one statement; Oracle allows 1,000."""


@dataclass(frozen=True)
class IdPage:
    """Rows in the order of their ids, and whether more follow."""

    rows: Sequence[JournalRow]
    more: bool

    def after(self, lower: IdPage, limits: PageLimits) -> IdPage:
        """Append these rows to a page with lower ids, within the limits."""
        if lower.more:
            return lower
        rows = [*lower.rows, *self.rows]
        room = limits.max_bytes
        for count, row in enumerate(rows):
            room -= _size(row)
            if count and (room < 0 or count == limits.max_rows):
                return IdPage(rows[:count], more=True)
        return IdPage(rows, self.more)


def _size(row: JournalRow) -> int:
    texts = (row.persistence_id, row.event_type, row.content_type, *row.tags, *chain(*row.metadata))
    return len(row.payload or b"") + sum(len(text or "") for text in texts)


class PageQueries(Protocol):
    """The queries for a page; each runs in its own snapshot."""

    def above(self, id_: int, limits: PageLimits) -> IdPage:
        """Select the rows with a greater id."""

    def among(self, ids: IdRanges, limits: PageLimits) -> IdPage:
        """Select the rows with one of these ids, which are one of `portions`."""

    def existing_ids(self, ids: IdRanges, limit: int) -> list[int]:
        """Select the lowest of these ids that have a row, in ascending order."""


def page_by_id(
    statements: PageQueries,
    above: int,
    missing: IdRanges,
    limits: PageLimits,
    at_once: int = IDS_AT_ONCE,
) -> IdPage:
    """Return a page of the rows with an id greater than `above` or in `missing`."""
    found = statements.above(above, limits)
    existing_ids: list[int] = []
    for ids in portions(missing, at_once):  # usually none exists, and ids are cheaper than rows
        existing_ids = statements.existing_ids(ids, limits.max_rows + 1) + existing_ids
    for ids in portions(IdRanges.of(existing_ids[: limits.max_rows + 1]), at_once):
        found = found.after(statements.among(ids, limits), limits)
    return found


def portions(ids: IdRanges, at_once: int = IDS_AT_ONCE) -> Iterator[IdRanges]:
    """Split ids into groups of at most `at_once` or a single larger range, the highest first."""
    taken: list[IdRange] = []
    room = at_once
    for id_range in reversed(ids.ranges):
        size = id_range[1] - id_range[0] + 1
        if taken and size > room:
            yield IdRanges(tuple(reversed(taken)))
            taken, room = [], at_once
        taken.append(id_range)
        room -= size
    if taken:
        yield IdRanges(tuple(reversed(taken)))
