"""An operator's changes to a projection's state. Each is safe beside running workers."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from typing import Literal, NamedTuple

from bridge.clock import wall_clock_ms
from bridge.core.projection.offsets import EntityKey
from bridge.errors import BridgeError, OperatorError, UnavailableError
from bridge.logs import get_logger
from bridge.projections.handlers.calling import RepeatBatchError
from bridge.projections.handlers.causes import cause_of
from bridge.projections.handlers.delivery import Deliverer, HandlerFailedError
from bridge.projections.handlers.dispatch import functions_of
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import (
    ClaimLostError,
    ConflictError,
    is_conflict,
    is_outage,
    is_transient,
    locks_of,
)
from bridge.projections.stores.control import (
    DeadLetter,
    PartitionFailure,
    PartitionStart,
    SkippedEvent,
    TagTopics,
)
from bridge.projections.stores.handler_code import HandlerCode
from bridge.projections.stores.reset_checks import Clearing
from bridge.projections.stores.sql_control import SqlControl
from bridge.projections.worker.ports import PartitionId

__all__ = ["Repairs", "Restart"]

_log = get_logger("bridge.projection")

_MAX_CONFLICTS = 50


class Restart(NamedTuple):
    """Where a projection starts again."""

    projection: ProjectionSpec
    topics: TagTopics
    starts: Mapping[PartitionId, PartitionStart]


class RetryResult(NamedTuple):
    """How many of an entity's dead letters were applied, and the one that failed, if any."""

    applied: int
    failed: tuple[DeadLetter, str] | None


class Repairs:
    """Resets a projection, skips an event, and retries or discards dead letters.

    The store must be open. Every method may be repeated after an `UnavailableError`.

    Args:
        by: the operator, for audit records.
    """

    def __init__(self, projection: ProjectionSpec, by: str) -> None:
        self._projection = projection
        self._name = projection.name
        self._store = projection.store
        self._by = by
        self._deliverer = Deliverer(projection)
        self.control = projection.store.control

    async def reset(
        self,
        topics: TagTopics,
        starts: Mapping[PartitionId, PartitionStart],
        others: Sequence[Restart] = (),
        *,
        keep_rows: bool = False,
    ) -> None:
        """Make the projection start again, and call `on_reset` in the same transaction.

        Args:
            others: projections in the same `SqlStore` tables, which are reset in that transaction.
            keep_rows: events may be applied again to the rows that remain.

        Raises:
            OperatorError: `on_reset` failed, or the reset would leave a wrong read model.
        """
        restarts = [Restart(self._projection, topics, starts), *others]
        restarts.sort(key=lambda restart: restart.projection.name)  # the order of their locks
        projections = [restart.projection for restart in restarts]
        resetters = [Deliverer(spec, spec.on_reset) for spec in projections if spec.on_reset]
        for _ in range(_MAX_CONFLICTS):
            try:
                async with AsyncExitStack() as stack:
                    for spec in projections:
                        if spec.delivery == "at_least_once":
                            await stack.enter_async_context(
                                locks_of(self._store).no_delivery(spec.name)
                            )
                    tx = await stack.enter_async_context(
                        self._resetting(restarts, keep_rows=keep_rows)
                    )
                    for resetter in resetters:
                        await resetter.call_with_transaction(tx)
            except RepeatBatchError, ConflictError:
                continue
            except BridgeError:
                raise
            except Exception as e:  # noqa: BLE001 - the user's, or a constraint at the commit
                error = self._users_error(e)
                raise OperatorError(
                    f"projection {self._name}: on_reset failed: {cause_of(error)}",
                    "correct it, and run this again; nothing was changed, unless it has committed",
                    code="projection-handler",
                ) from error
            return
        raise self._busy()

    async def blocking_failures(self) -> list[PartitionFailure]:
        """Return the failures whose records are the next of their partitions."""
        stored = await self._store.stored(self._name)
        return [
            failure
            for failure in await self.control.failures(self._name)
            if (found := stored.get(failure.key[1:])) and failure.blocks(found.next_offset)
        ]

    async def skip(self, failure: PartitionFailure, note: str) -> bool:
        """Move the offset past a failed record. Return False if it is no longer the next one."""
        for _ in range(_MAX_CONFLICTS):
            with suppress(ClaimLostError, ConflictError):  # a worker has taken the partition back
                return await self._skip(failure, note)
        raise self._busy()

    async def _skip(self, failure: PartitionFailure, note: str) -> bool:
        stored = (await self._store.stored(self._name)).get(failure.key[1:])
        if stored is None:
            return False
        claim = await self._store.claim(failure.key, stored.topic_id, stored.next_offset)
        if not failure.blocks(claim.next_offset):
            return False
        event, (_, topic, partition) = failure.event, failure.key
        name = (event.key.entity.decode(), event.sequence_nr) if event else (None, None)
        audit = self._audit("skip", (topic, partition, failure.offset), name, note)
        async with self._store.advance(claim, failure.offset + 1, [event] if event else []) as tx:
            await self.control.add_skipped(tx, self._name, audit)
        return True

    async def retry(self, entity: EntityKey) -> RetryResult:
        """Apply an entity's dead letters in order, each in the transaction that deletes it."""
        applied, tries = 0, Counter[int]()
        while (letter := await self.control.first_dead_letter(self._name, entity)) is not None:
            tries[letter.event.sequence_nr] += 1
            if tries[letter.event.sequence_nr] > _MAX_CONFLICTS:
                raise self._busy()
            try:
                async with self.control.take(self._name, letter) as tx:
                    await self._deliverer.deliver([letter.event], tx)
            except ClaimLostError, ConflictError, RepeatBatchError:
                continue
            except BridgeError:
                raise
            except Exception as e:  # noqa: BLE001 - the handler's, or a constraint at the commit
                if isinstance(e, HandlerFailedError) and is_conflict(self._store, e.error):
                    continue
                cause = cause_of(self._users_error(e))
                with suppress(UnavailableError):
                    await self.control.set_error(self._name, letter, cause)
                return RetryResult(applied, (letter, cause))
            applied += 1
        return RetryResult(applied, None)

    async def discard(self, letter: DeadLetter, note: str) -> bool:
        """Delete an entity's first dead letter. Return False if it is gone already."""
        event = letter.event
        location = (event.topic, event.partition, event.offset)
        audit = self._audit("discard", location, (event.persistence_id, event.sequence_nr), note)
        try:
            async with self.control.take(self._name, letter) as tx:
                await self.control.add_skipped(tx, self._name, audit)
        except ClaimLostError:
            return False
        return True

    def _resetting(
        self, restarts: Sequence[Restart], *, keep_rows: bool
    ) -> AbstractAsyncContextManager[object]:
        if not isinstance(self.control, SqlControl):
            [(_, topics, starts)] = restarts
            return self.control.reset(self._name, topics, starts)
        # Any other handler has to bear repetitions anyway, or gets no event again.
        must_clear = {
            spec.name: Clearing(
                spec.on_reset is None, HandlerCode.of(functions_of(spec.function)).tables
            )
            for spec, _, _ in restarts
            if spec.delivery == "exactly_once" and spec.start != "now" and not keep_rows
        }
        plans = {spec.name: (topics, starts) for spec, topics, starts in restarts}
        return self.control.reset_together(plans, must_clear)

    def _users_error(self, error: Exception) -> BaseException:
        """Return the error of the user's function; raise `UnavailableError` if it is transient."""
        cause = error.error if isinstance(error, HandlerFailedError) else error
        _log.debug("failure_details", projection=self._name, exc_info=cause)
        if is_transient(self._store, cause):
            what = f"projection {self._name}: {cause_of(cause)}"
            raise UnavailableError(
                what,
                "run this again",
                code="handler-unavailable" if is_outage(cause) else "database-unavailable",
            ) from cause
        return cause

    def _busy(self) -> UnavailableError:
        what = f"projection {self._name}: {_MAX_CONFLICTS} tries conflicted with other transactions"
        return UnavailableError(what, "run this again", code="database-unavailable")

    def _audit(
        self,
        action: Literal["skip", "discard"],
        location: tuple[str, int, int],
        event: tuple[str | None, int | None],
        note: str,
    ) -> SkippedEvent:
        return SkippedEvent(action, *location, *event, self._by, note, wall_clock_ms())
