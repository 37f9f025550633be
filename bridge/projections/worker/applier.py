"""Apply a partition's records to the read model: in order, in batches, and with retries."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace

from bridge.clock import wall_clock_ms
from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import IncomingEvent, PartitionKey, PartitionOwnership
from bridge.core.projection.pacing import BatchSizer
from bridge.errors import BridgeError, UnavailableError, shortened
from bridge.logs import get_logger
from bridge.projections.handlers.delivery import (
    BatchInterruptedError,
    Deliverer,
    HandlerFailedError,
)
from bridge.projections.handlers.time_limit import slow_s
from bridge.projections.row_ids import earlier_mark, row_entries
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import (
    ClaimLostError,
    CommitFailedError,
    ConflictError,
    FormerOwnerError,
    locks_of,
)
from bridge.projections.stores.control import DeadLetter
from bridge.projections.stores.repeats import GiveWayError, RepeatBatchError, SmallerBatchesError
from bridge.projections.worker.batches import (
    BatchBuilder,
    BatchItem,
    EventBatch,
    index_of,
    log_fields,
)
from bridge.projections.worker.failures import Failure, FailurePolicy, Retries, now_s
from bridge.projections.worker.ports import PartitionId, WorkerObserver
from bridge.projections.worker.turn_waits import TurnWaiter
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.inbound import Event, InboundRecord
from bridge.records.subscription import Subscription

__all__ = ["Applier"]

_log = get_logger("bridge.projection")

RETRY_PAUSE = Backoff(first_ms=100, max_ms=5_000)

SLICE_S = 1.0
"""After this time a partition gives way to the others, and a stop no longer waits for a batch."""

_BATCHES_PER_FETCH = 4
_LARGE_BATCH = 100
"""While batches are this large and fast, several share a fetch and its requests to brokers."""


def _never() -> bool:
    return False


@dataclass(frozen=True, slots=True)
class _Progress:
    """The result of a batch, of which the first `applied` records were applied."""

    claim: PartitionOwnership
    applied: int = 0
    failure: Failure | None = None


class Applier:
    """Applies the records of claimed partitions.

    Args:
        pause: waits for the given milliseconds, and returns True if partitions are being revoked.
        is_releasing: whether partitions are being revoked.
        is_relayed: see `BatchBuilder`.
        has_peers: whether other workers own partitions.
        may_block: see `FailurePolicy`.

    Attributes:
        fetch_records: how many records to fetch next.
        stop_waiting: see `TurnWaiter`.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        pause: Callable[[float], Awaitable[bool]],
        observer: WorkerObserver | None = None,
        decoder: PayloadDecoder | None = None,
        is_releasing: Callable[[], bool] = _never,
        is_relayed: Callable[[str], bool] = lambda _: False,
        has_peers: Callable[[], bool] = _never,
        *,
        may_block: bool = False,
    ) -> None:
        self._slow_s = slow_s(projection.timeout_s)
        self._slow: BridgeError | None = None
        self._observer = observer or WorkerObserver()
        self.fetch_records = projection.batch_max_records
        self._projection = projection
        self._store = projection.store
        self._subscription = subscription
        self._batches = BatchBuilder(
            projection,
            subscription,
            self._observer,
            decoder or PayloadDecoder(),
            is_relayed,
        )
        self._deliverer = Deliverer(projection, on_slow=self._note_slow)
        self._pause = pause
        self._is_releasing = is_releasing
        self._has_peers = has_peers
        self._turns = TurnWaiter(projection, is_releasing)
        self.stop_waiting = self._turns.stop_waiting
        self._started_s = 0.0
        self._clock: Callable[[], float] = now_s
        self._have_partitions_moved = False
        self._failures = FailurePolicy(projection, RETRY_PAUSE, may_block=may_block)
        self._sizer = BatchSizer(projection.batch_max_records, projection.concurrency)

    @property
    def error(self) -> BridgeError | None:
        """What a partition waits for: a server, a handler that is slow, or a failing event."""
        errors = (retries.error for retries in self._failures.retries.values())
        return self._slow or next(filter(None, errors), None)

    @property
    def pausing(self) -> set[PartitionId]:
        """The partitions that wait for their next try."""
        retries, now = self._failures.retries.items(), now_s()
        return {(key.topic, key.partition) for key, retry in retries if retry.resume_s > now}

    def blocking_call(self, blocked_s: float) -> BridgeError | None:
        """Blame a call of the handler if the event loop is blocked too long; for any thread."""
        event = self._deliverer.current
        return self._too_slow(event) if event and blocked_s > self._slow_s else None

    def partitions_moved(self) -> None:
        """Call this when partitions may have gone to other workers; `apply` then ends."""
        self._have_partitions_moved = True
        for retries in self._failures.retries.values():
            retries.error = retries.blocked = None

    def claimed(self, claim: PartitionOwnership) -> None:
        """Call this with each new claim: the event that blocked its partition may be passed."""
        retries = self._failures.retries[claim.key]
        retries.found_at(claim.next_offset)
        if retries.overtime and not retries.error:  # after a rebalance; find out at once
            retries.resume_s = 0.0

    async def mark_outbox(self, claim: PartitionOwnership) -> None:
        """Keep `wait_for` from taking a row's id for a number, even before the first batch."""
        mark = earlier_mark(claim, self._subscription.traits_of(claim.key.topic))
        if mark is not None:
            with suppress(ClaimLostError):  # the new owner does it
                async with self._store.advance(claim, claim.next_offset, [mark]):
                    pass

    def block_in(self, key: PartitionKey) -> BridgeError | None:
        """Return the error of an event that has used up its attempts, with its exception."""
        return self._failures.retries[key].blocked

    async def apply(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> PartitionOwnership | None:
        """Apply records in order, until the partition's time is up or it has to pause.

        Returns:
            The advanced claim; None if it was lost or revoked.

        Raises:
            OperatorError: an event has used up its attempts, and may not block. All earlier events
                are applied.
            BridgeError: the read model or the schema registry has failed.
        """
        self._have_partitions_moved = False
        await self._batches.load_schemas(records)
        retries, slice_ends_s = self._failures.retries[claim.key], now_s() + SLICE_S
        rest = list(records)
        # One look-up serves all batches, as long as each commits whole.
        ahead: EventBatch | None = await self._build(claim, rest)
        while rest:
            is_revoked = await self._pause((retries.resume_s - now_s()) * 1000)
            if is_revoked or self._have_partitions_moved:
                return None
            if self._pause_for_former_owner(claim):
                break
            chunk = rest[: self._batch_size(retries, rest)]
            retries.next_size = 0
            events = ahead or await self._build(claim, chunk)
            batch = events.between(chunk[0].offset, chunk[-1].offset + 1)
            try:
                progress = await self._apply_batch(claim, chunk, batch)
            except ClaimLostError:
                _log.warning("claim_lost", **log_fields(claim.key, chunk[0]))
                return None
            claim, rest, failure = progress.claim, rest[progress.applied :], progress.failure
            if progress.applied < len(chunk):
                ahead = None
            if failure is not None:
                await self._failures.recover(claim, chunk, progress.applied, failure)
                if failure.gone and (failure.index or 0) <= progress.applied:
                    return None
            must_pause = retries.resume_s > now_s()
            is_time_up = now_s() > slice_ends_s and not retries.next_size  # a failed batch goes on
            if must_pause or is_time_up:
                break
        return claim

    async def skip(self, claim: PartitionOwnership, to: int) -> PartitionOwnership | None:
        """Advance the offset without applying events. Return None if the claim was lost."""
        try:
            async with self._turns.advance(claim, to, ()):
                pass
        except ClaimLostError, BatchInterruptedError:
            return None
        self._observer.committed((), 0.0)
        retries = self._failures.retries[claim.key]
        if not (retries.failed and retries.failed.blocks(to)):  # else only markers before it
            retries.passed(to)
        return replace(claim, next_offset=to)

    def _pause_for_former_owner(self, claim: PartitionOwnership) -> bool:
        """Pause the partition while a former owner may start calls, and return whether it does."""
        if self._projection.delivery == "exactly_once":
            return False
        if wait_s := locks_of(self._store).note_claim(claim):
            self._failures.retries[claim.key].resume_s = now_s() + wait_s
        return wait_s > 0

    def _batch_size(self, retries: Retries, rest: Sequence[InboundRecord]) -> int:
        """Return the next batch size, bisecting a failed batch to find the event at fault."""
        if retries.next_size:
            return retries.next_size
        if rest[0].offset not in retries.suspects:
            return max(1, self._sizer.events >> retries.busy)  # fewer locks, fewer deadlocks
        half = sum(record.offset in retries.suspects for record in rest) // 2
        return max(1, min(half, self._sizer.events))

    def _too_slow(self, event: Event) -> UnavailableError:
        return UnavailableError(
            f"handler: applying event {shortened(event.persistence_id)!r}/{event.sequence_nr} "
            f"takes longer than {self._slow_s:g} s (topic {event.topic}, partition "
            f"{event.partition}, offset {event.offset})",
            "give its calls time-outs; if this is expected, set timeout_s to ten times as long",
            code="handler-unavailable",
        )

    def _note_slow(self, event: Event) -> None:
        self._slow = error = self._too_slow(event)
        where = {"topic": event.topic, "partition": event.partition, "offset": event.offset}
        _log.warning("handler_slow", projection=self._projection.name, error=error.what, **where)

    # --- one batch ---------------------------------------------------------------------------

    async def _build(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> EventBatch:
        given_up = self._failures.retries[claim.key].given_up
        failed_offset = given_up[0] if given_up else None
        return await self._batches.build(claim, records, failed_offset)

    async def _apply_batch(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], batch: EventBatch
    ) -> _Progress:
        """Apply a batch, or the part of it before the first failure."""
        if batch.refused is not None:
            self._observer.failed()
            offset, error, refused = batch.refused
            return _Progress(claim, 0, Failure(index_of(chunk, offset), error, item=refused))

        is_exact = self._projection.delivery == "exactly_once"
        deliver = self._exactly_once if is_exact else self._at_least_once
        self._started_s, self._clock = now_s(), asyncio.get_running_loop().time
        try:
            progress = await deliver(claim, chunk, batch)
        finally:
            self._slow = None
        took_s = now_s() - self._started_s
        self._sizer.took(len(chunk), took_s)
        if len(chunk) >= _LARGE_BATCH:
            size = self._projection.batch_max_records
            fit_in_slice = took_s * size * _BATCHES_PER_FETCH < SLICE_S * len(chunk)
            self.fetch_records = size * (_BATCHES_PER_FETCH if fit_in_slice else 1)
        if progress.applied:
            self._committed(
                progress.claim, batch.between(chunk[0].offset, progress.claim.next_offset), took_s
            )
        if (failure := progress.failure) is None:
            return progress
        self._observer.failed()
        index = 0 if len(chunk) == 1 else failure.index
        failed = None if index is None else chunk[index].offset
        item = next((item for item in batch.due if item.seen.offset == failed), None)
        return replace(progress, failure=replace(failure, index=index, item=item))

    def _must_stop(self) -> bool:
        """Return whether a batch must end before its next event; for any thread."""
        is_late = self._is_releasing() and self._clock() > self._started_s + SLICE_S
        return is_late or self._have_partitions_moved

    async def _exactly_once(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], batch: EventBatch
    ) -> _Progress:
        """Commit the handler's changes, the dead letters and the offset in one transaction."""
        to = chunk[-1].offset + 1
        conflicts = self._failures.retries[claim.key].conflicts
        shared = replace(claim, has_peers=self._has_peers(), after_conflict=conflicts > 0)
        try:
            async with self._turns.advance(shared, to, self._seen(claim.key, batch)) as tx:
                self._started_s = now_s()  # the wait for the turn must not shrink the batches
                events = [item.event for item in batch.due]
                await self._deliverer.deliver(events, tx, self._must_stop)
                await self._add_dead_letters(tx, claim.key, batch.waiting)
        except HandlerFailedError as e:
            index = None if e.index is None else _record_index(chunk, batch, e.index)
            return _Progress(claim, 0, Failure(index, e.error, self._store.is_gone(e.error)))
        except GiveWayError as e:
            # The records before that call go first, so that it begins a batch and may wait.
            is_known = 0 < e.calls < len(batch.due)
            size = _record_index(chunk, batch, e.calls) if is_known else max(1, len(chunk) // 2)
            self._failures.retries[claim.key].next_size = self._sizer.events = size
            if isinstance(e, SmallerBatchesError):
                self._sizer.hold()
            return _Progress(claim)
        except RepeatBatchError, BatchInterruptedError:
            return _Progress(claim)
        except ConflictError as e:
            return _Progress(claim, 0, Failure(None, e))
        except CommitFailedError as e:
            _log.warning("unavailable", projection=self._projection.name, code=e.code, error=e.what)
            return _Progress(claim, 0, Failure(None, e.__cause__ or e, gone=True))
        except BridgeError, ClaimLostError:
            raise
        except Exception as e:  # noqa: BLE001 - the database's own: a constraint checked at the end
            return _Progress(claim, 0, Failure(None, e))
        return _Progress(replace(claim, next_offset=to), len(chunk))

    async def _at_least_once(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], batch: EventBatch
    ) -> _Progress:
        """Call the handler, then store the offset after the last success."""
        applied, failure = len(chunk), None
        lock = locks_of(self._store).delivery(claim) if batch.due else nullcontext(_never)
        try:
            async with lock as is_lost:
                if is_lost() or self._have_partitions_moved:
                    return _Progress(claim)
                events = [item.event for item in batch.due]
                await self._deliverer.deliver(events, None, lambda: is_lost() or self._must_stop())
        except FormerOwnerError as e:
            return _Progress(claim, 0, Failure(None, e))
        except BatchInterruptedError as e:
            applied = _record_index(chunk, batch, e.index)
        except HandlerFailedError as e:
            applied = 0 if e.index is None else _record_index(chunk, batch, e.index)
            failure = Failure(None if e.index is None else applied, e.error)
        if applied == 0:
            return _Progress(claim, 0, failure)
        to = chunk[applied - 1].offset + 1
        done = batch.between(chunk[0].offset, to)
        try:
            async with self._store.advance(claim, to, self._seen(claim.key, done)) as tx:
                await self._add_dead_letters(tx, claim.key, done.waiting)
        except RepeatBatchError, ConflictError:
            return _Progress(claim)
        return _Progress(replace(claim, next_offset=to), applied, failure)

    def _seen(self, key: PartitionKey, batch: EventBatch) -> list[IncomingEvent]:
        """Return what the store is to remember of a batch."""
        events = [item.event for item in (*batch.due, *batch.waiting)]
        return batch.seen + row_entries(events, self._subscription.traits_of(key.topic))

    async def _add_dead_letters(
        self, tx: object, key: PartitionKey, items: Sequence[BatchItem]
    ) -> None:
        """Raise RepeatBatchError if an entity no longer waits, so that its events are due."""
        if not items:
            return
        # Only the event that has failed gets an error. The others wait behind their entity's first.
        failed_offset, error = self._failures.retries[key].given_up or (None, None)
        letters = [
            DeadLetter(
                item.event, error if item.seen.offset == failed_offset else None, wall_clock_ms()
            )
            for item in items
        ]
        if not await self._store.control.add_dead_letters(tx, key.projection, letters):
            raise RepeatBatchError

    def _committed(self, claim: PartitionOwnership, done: EventBatch, took_s: float) -> None:
        self._failures.retries[claim.key].passed(claim.next_offset)
        self._observer.committed([item.event for item in done.due], took_s)
        if done.waiting:
            first = claim.key._asdict() | {"offset": done.waiting[0].seen.offset}
            _log.warning("dead_lettered", number=len(done.waiting), **first)


def _record_index(chunk: Sequence[InboundRecord], batch: EventBatch, due: int) -> int:
    """Return the index of the record of the batch's `due`th event."""
    return index_of(chunk, batch.due[due].seen.offset)
