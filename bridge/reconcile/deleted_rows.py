"""Explain the records that no row has taken: the application may have deleted their rows."""

from collections.abc import Iterable, Iterator
from itertools import islice

from bridge.journals.ports.verify import VerifySource
from bridge.reconcile.index import IN_TOPIC, EventInTopic, Index, RecordState

__all__ = ["entity_batches", "explain_by_deletions", "explain_by_rows", "unexplained_entities"]

_BLOCK = 1_000
"""Entities per query."""

_IS_FREE = f"{IN_TOPIC} AND state = {RecordState.FREE:d}"

_TAKEN = f"""
UPDATE records SET state = {RecordState.TAKEN:d}
WHERE topic = ? AND pid = ? AND sequence_nr = ? AND {_IS_FREE}
"""
_PURGED = f"""
UPDATE records SET state = {RecordState.PURGED:d}
WHERE pid = ? AND sequence_nr BETWEEN ? AND ? AND {_IS_FREE}
"""
_DELETED = f"""
UPDATE records SET state = {RecordState.DELETED:d} WHERE pid = ? AND sequence_nr < ? AND {_IS_FREE}
"""


def entity_batches(entities: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Split the entities into batches of one query each."""
    rest = iter(entities)
    while block := list(islice(rest, _BLOCK)):
        yield block


def unexplained_entities(index: Index) -> Iterator[list[bytes]]:
    """Yield the entities that have a free record, in batches."""
    # The plus keeps SQLite from walking an index, which would read the table in random order.
    found = index.select(f"SELECT pid FROM records WHERE {_IS_FREE} GROUP BY +pid")
    return entity_batches(pid for (pid,) in found)


def explain_by_rows(index: Index, events: Iterable[EventInTopic]) -> None:
    """Mark the free records of these events as `TAKEN`: they have rows that were not compared."""
    index.sort_by_number()
    index.execute_each(_TAKEN, events)


def explain_by_deletions(
    index: Index, source: VerifySource, entities: list[bytes], *, with_rows: bool = False
) -> None:
    """Mark the entities' free records as `PURGED` or `DELETED`, where the journal shows that.

    Args:
        with_rows: see `VerifySource.purged`.
    """
    index.sort("records", "pid, sequence_nr")
    index.execute_each(_PURGED, source.purged(entities, with_rows=with_rows))
    index.execute_each(_DELETED, source.kept_from(entities))
