"""Check that a store without an order has every entity up to its published head."""

from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.model.rows import persistence_id_bytes
from bridge.core.plurals import count_of
from bridge.errors import OperatorError, shortened
from bridge.journals.ports.heads import ListsEntities
from bridge.kafka.factory import published_heads
from bridge.reconcile.index import Index

__all__ = ["START_OVER", "require_no_entity_behind"]

START_OVER = (
    "if the store was loaded only in part, load the rest and run this again. Otherwise delete the "
    "journal's topics, including the internal ones, and start a relay. It publishes the store "
    "again, without the events that the application has deleted"
)
"""The hint for a store that does not continue its topics: its events cannot be compared."""


def require_no_entity_behind(context: JournalContext) -> None:
    """Raise `OperatorError` if the store lacks the last published event of an entity.

    The application would use that sequence number again, and the relay would drop the new event as
    a duplicate. An event that is recorded as deleted counts as present.
    """
    heads = published_heads(context.config, context.name, context.topics)
    with closing(context.open_health()) as health, closing(heads):
        if not isinstance(health, ListsEntities):
            raise TypeError(f"journal {context.name} has no published heads")
        heads.recall()
        with Index() as index:
            numbers = ((persistence_id_bytes(pid), last) for pid, last in health.last_numbers())
            index.add("rows", "pid, sequence_nr", numbers)
            index.sort("rows", "pid, sequence_nr")
            behind = ((pid, h.last) for pid, h in heads.all() if _last_number(index, pid) < h.last)
            if (first := next(behind, None)) is None:
                return
            count, (pid, published) = 1 + sum(1 for _ in behind), first
            entities = count_of(
                count,
                "entity is behind its published head",
                "entities are behind their published heads",
            )
            raise OperatorError(
                f"journal {context.name}: {entities}, such as {shortened(repr(pid))}, which ends "
                f"at {_last_number(index, pid)} and is published up to {published}: it is not the "
                "same history",
                "if they were erased on purpose, record their events as deleted (see 'Erased "
                f"entities' in the manual); {START_OVER}",
                code="reanchor-refused",
            )


def _last_number(index: Index, persistence_id: str) -> int:
    """Return an entity's highest number; 0 if the store does not have the entity."""
    query = "SELECT coalesce(max(sequence_nr), 0) FROM rows WHERE pid = ?"
    [(last,)] = index.select(query, persistence_id_bytes(persistence_id))
    return int(last)
