"""Drop events that reach the outbox a second time, after their first copy was purged.

That happens when a journal row moves between partitions, or is deleted and inserted again. With
concurrent writers it can only be detected when the copy is read. One query for each event would
cost as much as reading it, so there is one for each entity: after an entity's first new event, any
sequence number higher than all seen so far is new as well.

An entity whose events were committed out of order can defeat this. The relay's dedupe window covers
that case for as long as it holds the entity.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import filterfalse
from operator import itemgetter
from typing import Protocol

from bridge.core.model.rows import JournalRow, Page, RowKey

__all__ = ["DuplicateFilter", "PurgedEvents"]

MAX_ENTITIES = 40_000
"""Limit for tracked entities; beyond it, all are forgotten and queried again."""


class PurgedEvents(Protocol):
    """Queries of `bridge_purged`."""

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        """Return the highest purged sequence number of each entity that has one."""

    def among(self, events: Collection[RowKey]) -> Collection[RowKey]:
        """Return the events that were purged."""


class DuplicateFilter:
    """Filters the rows of one reader, from its `attach` on."""

    def __init__(self, purged: PurgedEvents) -> None:
        self._purged = purged
        self._heads: dict[str, int] = {}

    def filtered(self, page: Page) -> Page:
        """Return the page with the rows that `without` leaves, and the keys of the others.

        The earlier payload is gone, so a repeated row cannot be told from a reused key.
        """
        rows = self.without(page.rows)
        if rows is page.rows:
            return page
        kept = {row[:2] for row in rows}
        repeated = [RowKey(*row[:2]) for row in page.rows if row[:2] not in kept]
        return replace(page, rows=rows, repeated=repeated)

    def without(self, rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Return the rows whose events were not purged before; `rows` itself if none was."""
        heads = self._heads
        if len(heads) > MAX_ENTITIES:
            heads.clear()
        unknown = set(filterfalse(heads.__contains__, map(itemgetter(0), rows)))
        purged = self._purged.up_to(unknown) if unknown else {}
        candidates = []
        for row in rows:
            pid, number = row[0], row[1]
            if number > (heads[pid] if pid in heads else purged.get(pid, -1)):
                heads[pid] = number
            else:
                candidates.append(RowKey(pid, number))
        if not candidates or not (repeated := set(self._purged.among(candidates))):
            return rows
        return [row for row in rows if row[:2] not in repeated]
