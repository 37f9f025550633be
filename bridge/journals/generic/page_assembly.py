"""Pages of rows with ids in many ranges, on databases that take no list of ranges.

A statement holds a limited number of ids, so a page may take several, each with a snapshot of its
own. They begin with the highest ids. Whatever a row depends on has a lower id, and was
committed before it: so it is in the same snapshot, or in a later one. The rows are given in the
order of their ids, and none comes before what it depends on.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Final, Protocol

from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow

__all__ = ["IDS_AT_ONCE", "IdRow", "PageQueries", "page_by_id", "portions"]

IDS_AT_ONCE: Final = 500
"""Missing ids in one statement: Oracle takes 1,000."""


@dataclass(frozen=True)
class IdRow:
    """Rows in the order of their ids, and whether more follow."""

    rows: list[JournalRow]
    more: bool

    def behind(self, lower: "IdRow", limits: PageLimits) -> "IdRow":
        """These rows behind those with lower ids."""
        if lower.more:
            return lower
        rows = lower.rows + self.rows
        room = limits.max_bytes
        for count, row in enumerate(rows):
            room -= _size(row)
            if count and (room < 0 or count == limits.max_rows):
                return IdRow(rows[:count], more=True)
        return IdRow(rows, self.more)


def _size(row: JournalRow) -> int:
    texts = (row.persistence_id, row.event_type, row.content_type, *row.tags, *chain(*row.metadata))
    return len(row.payload or b"") + sum(len(text or "") for text in texts)


class PageQueries(Protocol):
    """What a database is asked for a page; each answer is a snapshot of its own."""

    def above(self, id_: int, limits: PageLimits) -> IdRow:
        """Rows with a greater id."""

    def among(self, ids: IdRanges, limits: PageLimits) -> IdRow:
        """Rows with one of these ids, which are a portion."""

    def there(self, ids: IdRanges, limit: int) -> list[int]:
        """The lowest of these ids, a portion, that have a row; in rising order."""


def page_by_id(
    statements: PageQueries,
    above: int,
    missing: IdRanges,
    limits: PageLimits,
    at_once: int = IDS_AT_ONCE,
) -> IdRow:
    """Rows with an id greater than `above` or in `missing`; `at_once` is for `portions`."""
    found = statements.above(above, limits)
    there: list[int] = []
    for ids in portions(missing, at_once):  # mostly none is there, and rows would cost more
        there = statements.there(ids, limits.max_rows + 1) + there
    for ids in portions(IdRanges.of(there[: limits.max_rows + 1]), at_once):
        found = found.behind(statements.among(ids, limits), limits)
    return found


def portions(ids: IdRanges, at_once: int = IDS_AT_ONCE) -> Iterator[IdRanges]:
    """Ids in portions, the highest first: `at_once` of them at most, or a single larger range."""
    taken: list[IdRange] = []
    room = at_once
    for one in reversed(ids.ranges):
        size = one[1] - one[0] + 1
        if taken and size > room:
            yield IdRanges(tuple(reversed(taken)))
            taken, room = [], at_once
        taken.append(one)
        room -= size
    if taken:
        yield IdRanges(tuple(reversed(taken)))
