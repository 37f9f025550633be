"""Read the rows of the selected entities, by a full scan or by lookups, whichever is cheaper."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import islice

from bridge.journals.ports.verify import SourceEvent, VerifySource
from bridge.ops.verify.selection import Selection
from bridge.ops.verify.spill import SeenEntities

__all__ = ["entity_batches", "selected_rows"]

_BLOCK = 1_000
"""Entities per query."""

_SCAN_BELOW = 10
"""With fewer buckets, a full scan is cheaper than lookups by entity."""

_KEYS_CACHED = 50_000


def selected_rows(source: VerifySource, selection: Selection) -> Iterator[SourceEvent]:
    """Yield every event of the selected entities."""
    if selection.everything:
        yield from source.rows()
        return
    holds = lru_cache(_KEYS_CACHED)(selection.holds)
    if 0 < selection.buckets < _SCAN_BELOW:
        yield from (row for row in source.rows() if holds(row.persistence_id))
        return
    known = source.entities() if selection.buckets else selection.named
    with SeenEntities() as seen:  # an entity that is read twice would have two rows for each key
        for block in entity_batches(seen.distinct(pid for pid in known if holds(pid))):
            yield from source.rows_of(block)


def entity_batches(entities: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Split the entities into batches of one query each."""
    rest = iter(entities)
    while block := list(islice(rest, _BLOCK)):
        yield block
