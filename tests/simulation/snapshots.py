"""An application that deletes events after snapshots, and the oracle for what that loses."""

from collections import Counter
from itertools import count, takewhile
from random import Random

from tests.doubles.journals.store import MemoryDeletions
from tests.simulation.cluster import SimDatabase
from tests.simulation.oracle import POISONED, Oracle, topic_of

__all__ = ["Snapshots"]

_SNAPSHOT_SHARE = 0.3
"""Of the transactions, those that a snapshot follows."""


class Snapshots:
    """Deletes the first events of entities."""

    def __init__(
        self, database: SimDatabase, oracle: Oracle, rng: Random, counts: Counter[str]
    ) -> None:
        self._database = database
        self._deletions = MemoryDeletions(database)
        self._oracle = oracle
        self._rng = rng
        self._counts = counts

    def before_init(self, entities: int, time_ms: int) -> None:
        """Write some histories, delete a part of them, and run `bridge init`."""
        for entity in (f"e-{number}" for number in range(entities)):
            writing, last = self._database.begin(), self._rng.randint(0, 4)
            for number in range(1, last + 1):
                row = self._oracle.write((entity, number), ("a",), ())
                payload = str(row.number).encode()
                writing.append(entity, number, payload=payload, tags=("a",), timestamp_ms=time_ms)
            writing.commit()
            if deleted_to := self._rng.randint(0, last):
                self._deletions.delete(entity, deleted_to)
                self._oracle.delete_before_init(entity, deleted_to)
                self._counts["deleted_before_init"] += deleted_to
        self._deletions.note_at_init()

    def after_write(self, entity: str) -> None:
        """Perhaps take a snapshot of the entity, and delete all or most of the events before it."""
        if self._rng.random() >= _SNAPSHOT_SHARE or self._has_poison(entity):
            return
        stored = {row.row.sequence_nr for row in self._database.rows() if row.row[0] == entity}
        complete = sum(1 for _ in takewhile(stored.__contains__, count(1)))
        up_to = complete - self._rng.choice((0, 0, 1))
        if up_to > self._deletions.all().get(entity, 0):
            self._deletions.delete(entity, up_to)
            self._oracle.delete(entity, up_to)
            self._counts["snapshots"] += 1

    def _has_poison(self, entity: str) -> bool:
        """A parked event is released from the journal, so only an operator could discard it."""
        waiting = (self._oracle.rows[number] for number in self._oracle.pending)
        return entity in self._oracle.parked.entities or any(
            row.key[0] == entity and topic_of(POISONED) in row.topics for row in waiting
        )
