"""Read the rows of the selected entities, by a full scan or by lookups, whichever is cheaper."""

from collections.abc import Iterator
from functools import lru_cache

from bridge.journals.ports.verify import SourceEvent, VerifySource
from bridge.reconcile.deleted_rows import entity_batches
from bridge.reconcile.index import Index
from bridge.reconcile.verification.selection import Selection

__all__ = ["selected_rows"]

_SCAN_BELOW = 10
"""With fewer buckets, a full scan is cheaper than lookups by entity."""

_KEYS_CACHED = 50_000


def selected_rows(
    source: VerifySource, selection: Selection, *, can_look_up: bool
) -> Iterator[SourceEvent]:
    """Yield every event of the selected entities."""
    if selection.everything:
        yield from source.rows()
        return
    holds = lru_cache(_KEYS_CACHED)(selection.holds)
    if 0 < selection.buckets < _SCAN_BELOW or not can_look_up:
        yield from (row for row in source.rows() if holds(row.persistence_id))
        return
    known = source.entities() if selection.buckets else selection.named
    with Index() as seen:  # an entity that is read twice would have two rows for each key
        seen.add("rows", "pid", ((pid,) for pid in known if holds(pid)))
        for block in entity_batches(pid for (pid,) in seen.select("SELECT DISTINCT pid FROM rows")):
            yield from source.rows_of(block)
