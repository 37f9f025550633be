"""Events that come into the outbox a second time, after their first copy was purged.

That happens when a row of the journal is moved between partitions, or deleted and inserted anew.
Where there are many writers at a time it can only be seen when the copy is read. To ask the
database about each event would cost as much as reading it, so it is asked about each entity once:
after its first new event, a higher number than any that came is a new event again.

An entity whose numbers were committed out of order can deceive this. It is remembered by the
inversion guard, as long as that remembers it.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from bridge.core.model.rows import JournalRow

__all__ = ["DuplicateFilter", "PurgedEvents"]

MAX_ENTITIES = 40_000
"""Entities that are known at a time; then everything is asked for anew."""

EventKey = tuple[str, int]
"""Persistence id and number."""


class PurgedEvents(Protocol):
    """What the database knows of purged events."""

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        """The highest purged number of entities that have any."""

    def among(self, events: Collection[EventKey]) -> Collection[EventKey]:
        """Those of the events that were purged."""


class DuplicateFilter:
    """Finds them among the rows that one reader gets from its attachment on."""

    def __init__(self, purged: PurgedEvents) -> None:
        self._purged = purged
        self._heads: dict[str, int] = {}

    def without(self, rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """The rows whose events had no copy before; `rows` itself when that is so of all."""
        heads = self._heads
        if len(heads) > MAX_ENTITIES:
            heads.clear()
        strange = {row[0] for row in rows if row[0] not in heads}
        purged = self._purged.up_to(strange) if strange else {}
        doubtful = []
        for row in rows:
            pid, number = row[:2]
            if number > heads.get(pid, purged.get(pid, -1)):
                heads[pid] = number
            else:
                doubtful.append((pid, number))
        if not doubtful or not (repeated := set(self._purged.among(doubtful))):
            return rows
        return [row for row in rows if row[:2] not in repeated]
