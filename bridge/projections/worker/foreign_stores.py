"""Notice that workers of one name use different databases, so that each has only its partitions.

A worker commits an offset to the group only after storing it. So if the group's offset of another
member's partition stays ahead of the stored one, that member stores it elsewhere. Unlike an id in
the database, this also tells a database from its copy.
"""

from collections.abc import Collection
from typing import Final, NamedTuple

from bridge.core.projection.offsets import StoredOffset
from bridge.errors import OperatorError
from bridge.logs import get_logger
from bridge.projections.rebuild_mark import events_left
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.failures import now_s
from bridge.projections.worker.ports import Consumer, PartitionId

__all__ = ["ForeignStoreWatch"]

_log = get_logger("bridge.projection")

PATIENCE_S = 20.0
"""After a reset or a restore the group is ahead, until the partition's owner has claimed it."""

_WARN_EVERY_S: Final = 60.0


class _Suspect(NamedTuple):
    partition: PartitionId
    stored: StoredOffset | None
    since_s: float


class ForeignStoreWatch:
    """Checks one partition of the other members at a time.

    Attributes:
        error: set while such a member is known.
    """

    def __init__(self, projection: ProjectionSpec, consumer: Consumer) -> None:
        self.error: OperatorError | None = None
        self._projection = projection
        self._consumer = consumer
        self._suspect: _Suspect | None = None
        self._checks = 0
        self._next_warning_s = 0.0

    async def check(self, others: Collection[PartitionId]) -> None:
        """Check one of the partitions that this worker is not assigned."""
        suspect, self._checks = self._suspect, self._checks + 1
        if suspect is None or suspect.partition not in others:
            self._suspect = self.error = suspect = None
        if not others:
            return
        tp = suspect.partition if suspect else sorted(others)[self._checks % len(others)]
        if (committed := await self._consumer.mirrored(tp)) is None:
            return
        offsets = await self._projection.store.stored(self._projection.name)  # after the group's
        stored = offsets.get(tp)
        if committed <= (stored.next_offset if stored else 0) or events_left(offsets) is not None:
            self._suspect = self.error = None
        elif suspect is None or suspect.stored != stored:
            self._suspect, self.error = _Suspect(tp, stored, now_s()), None
        elif now_s() >= suspect.since_s + PATIENCE_S:
            self._report(tp, committed, stored)

    def _report(self, tp: PartitionId, committed: int, stored: StoredOffset | None) -> None:
        name, own = self._projection.name, stored.next_offset if stored else 0
        self.error = error = OperatorError(
            f"projection {name}: another worker has applied partition {tp[1]} of topic {tp[0]} up "
            f"to offset {committed}, but this database is at {own}: they use different "
            "databases, and each read model lacks the other's partitions",
            "give all workers one database, or each database's projection its own name and then "
            "reset it",
            code="projection-stores",
        )
        if now_s() >= self._next_warning_s:
            self._next_warning_s = now_s() + _WARN_EVERY_S
            _log.error("stores_differ", projection=name, error=error.what, hint=error.hint)
