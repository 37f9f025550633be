"""Find the copies that have the sequence number of an event whose first copy was purged.

That happens when a journal row moves between partitions, or is deleted and inserted again. With
concurrent writers it can only be detected when the copy is read. One query for each event would
cost as much as reading it, so there is one for each entity: after an entity's first new event, any
sequence number higher than all seen so far is new as well.

An entity whose events were committed out of order can defeat this. The relay's dedupe window covers
that case for as long as it holds the entity.

Such a copy is dropped if it equals the first. Otherwise it is parked: the application may have
deleted a stream and begun it again.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import filterfalse
from statistics import median
from typing import Protocol

from bridge.core.model.columns import Rows
from bridge.core.model.rows import JournalRow, Page, RowKey, UnreadableRow
from bridge.core.relay.dedupe import REUSED_NUMBER
from bridge.journals.trigger.purged_keys import CopyDigest

__all__ = ["DuplicateFilter", "PurgedEvents"]

MAX_ENTITIES = 40_000
"""Limit for tracked entities; beyond it, all are forgotten and queried again."""


class PurgedEvents(Protocol):
    """Queries of `bridge_purged`."""

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        """Return the highest purged sequence number of each entity that has one."""

    def among(self, events: Collection[RowKey]) -> Collection[RowKey]:
        """Return the events that were purged."""

    def digests(self, events: Collection[RowKey]) -> Sequence[CopyDigest]:
        """Return the digests of the copies that these events have now."""

    def last_purged(self) -> Sequence[CopyDigest]:
        """Return the digests of the copies that were purged last."""

    def moves_rows(self) -> bool:
        """Return whether the trigger also copies rows that move between partitions."""


class DuplicateFilter:
    """Filters the rows of one reader, from its `attach` on."""

    def __init__(self, purged: PurgedEvents) -> None:
        self._purged = purged
        self._heads: dict[str, int] = {}

    def filtered(self, page: Page) -> Page:
        """Return the page without its repeated rows, whose keys it lists instead."""
        new = self.without(page.rows)
        if new is page.rows:
            return page
        reused = {RowKey(*row[:2]) for row in page.rows}.difference(row[:2] for row in new)
        equal = self._equal_to_purged(reused)
        rows = [
            UnreadableRow.of(row, REUSED_NUMBER)
            if row[:2] in reused and not isinstance(row, UnreadableRow)
            else row
            for row in page.rows
            if row[:2] not in equal
        ]
        repeated = [RowKey(*row[:2]) for row in page.rows if row[:2] in equal]
        return replace(page, rows=rows, repeated=repeated)

    def _equal_to_purged(self, events: Collection[RowKey]) -> set[RowKey]:
        """Return the events whose copies repeat the purged ones.

        Only the last purged events have digests. A partitioned table moves older rows as a matter
        of routine, as when a stream is archived. Those keep their time, unlike new events.
        """
        purged, copies = self._purged.last_purged(), self._purged.digests(events)
        contents = {event[:3] for event in purged}
        equal = {RowKey(*copy[:2]) for copy in copies if copy[:3] in contents}
        if len(equal) < len(events) and self._purged.moves_rows():
            known = {event[:2] for event in purged}
            times = [event.timestamp_ms or 0 for event in purged]
            usual_ms = median(times) if times else float("inf")
            equal.update(
                RowKey(*copy[:2])
                for copy in copies
                if copy[:2] not in known and (copy.timestamp_ms or 0) <= usual_ms
            )
        return equal

    def without(self, rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Return the rows whose events were not purged before; `rows` itself if none was."""
        heads, columns = self._heads, Rows.of(rows)
        if len(heads) > MAX_ENTITIES:
            heads.clear()
        unknown = set(filterfalse(heads.__contains__, columns.persistence_ids))
        purged = self._purged.up_to(unknown) if unknown else {}
        candidates = []
        for pid, number in zip(columns.persistence_ids, columns.sequence_nrs, strict=True):
            if number > (heads[pid] if pid in heads else purged.get(pid, -1)):
                heads[pid] = number
            else:
                candidates.append(RowKey(pid, number))
        if not candidates or not (repeated := set(self._purged.among(candidates))):
            return rows
        return [row for row in rows if row[:2] not in repeated]
