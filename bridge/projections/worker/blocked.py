"""Tell those who wait for a projection that an event keeps failing, in whichever worker."""

from collections.abc import Mapping
from typing import Final

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError, shortened
from bridge.projections.hints import command
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.control import PartitionFailure
from bridge.projections.worker.ports import PartitionId

__all__ = ["KEEPS_FAILING", "BlockWatch", "BlockedError", "blocked_error"]

KEEPS_FAILING: Final = "; it keeps failing"
"""Ends the stored error of an event that has used up its attempts, and is still being tried."""


class BlockedError(OperatorError):
    """An event has used up its attempts, and blocks its partition."""


def blocked_error(key: PartitionKey, offset: int, name: str, cause: str) -> BlockedError:
    """Describe the record at `offset`, which a running worker goes on trying."""
    return BlockedError(
        f"projection {key.projection}: {name} (topic {key.topic}, partition {key.partition}, "
        f"offset {offset}) could not be applied: {cause}",
        f"the projection resumes at {name}, and a running worker keeps trying it: remove the "
        f"cause, or leave the event out for good with {command('skip', key.projection)}",
        code="projection-handler",
    )


class BlockWatch:
    """Follows the stored failures during one wait.

    Args:
        ends: the offsets that are waited for.
    """

    def __init__(self, projection: ProjectionSpec, ends: Mapping[PartitionId, int]) -> None:
        self._name = projection.name
        self._store = projection.store
        self._ends = ends
        self._earlier: list[PartitionFailure] | None = None

    async def new_block(self) -> PartitionFailure | None:
        """Return the failure of an awaited event that is out of attempts, and has failed again.

        A failure from before the first call does not count, because its cause may have gone.
        """
        failures = await self._store.control.failures(self._name)
        if self._earlier is None:
            self._earlier = list(failures)
        for failure in failures:
            tp = (failure.key.topic, failure.key.partition)
            is_awaited = failure.offset < self._ends.get(tp, 0)
            if (
                is_awaited
                and failure.error.endswith(KEEPS_FAILING)
                and failure not in self._earlier
            ):
                stored = (await self._store.stored(self._name)).get(tp)
                if stored and failure.blocks(stored.next_offset):
                    return failure
        return None

    @staticmethod
    def error_of(failure: PartitionFailure) -> BlockedError:
        """Describe a failure that another worker has stored."""
        name = "a record"
        if event := failure.event:
            name = f"event {shortened(event.key.entity.decode())!r}/{event.sequence_nr}"
        cause = failure.error.removesuffix(KEEPS_FAILING)
        return blocked_error(failure.key, failure.offset, name, cause)
