"""Apply a partition's records to the read model: in order, in batches, and with retries."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import IncomingEvent, PartitionKey, PartitionOwnership
from bridge.core.projection.pacing import BatchSizer, RetryPolicy
from bridge.envelope.formats.decoder import PayloadDecoder
from bridge.envelope.inbound import InboundRecord, MalformedRecordError
from bridge.envelope.placed_headers import own_headers
from bridge.envelope.subscription import Subscription
from bridge.errors import BridgeError, OperatorError, UnavailableError, shortened
from bridge.logs import get_logger
from bridge.projections.handlers.calling import RepeatBatchError
from bridge.projections.handlers.causes import cause_of
from bridge.projections.handlers.delivery import (
    BatchInterruptedError,
    Deliverer,
    HandlerFailedError,
)
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import ClaimLostError, CommitFailedError, is_transient
from bridge.projections.stores.control import (
    DeadLetter,
    PartitionFailure,
    control_of,
    require_control,
)
from bridge.projections.worker.batches import (
    BatchBuilder,
    BatchItem,
    EventBatch,
    index_of,
    log_fields,
)
from bridge.projections.worker.ports import WorkerObserver

__all__ = ["Applier"]

_log = get_logger("bridge.projection")

RETRY_PAUSE = Backoff(first_ms=100, max_ms=5_000)

TURN_S = 1.0
"""After this time a partition gives way to the others, and a stop no longer waits for a batch."""

_BATCHES_PER_FETCH = 4
_LARGE_BATCH = 100
"""While batches are this large and fast, several share a fetch and its requests to brokers."""


@dataclass(frozen=True, slots=True)
class _Failure:
    """The error that stopped a batch.

    Attributes:
        index: the index of the failed record; None if it may be any of the batch.
        gone: the connection is broken, so the claim may be lost.
        event: the failed record's event, if it is known and has one.
    """

    index: int | None
    error: BaseException
    gone: bool = False
    event: IncomingEvent | None = None


@dataclass(frozen=True, slots=True)
class _Progress:
    """The result of a batch, of which the first `applied` records were applied."""

    claim: PartitionOwnership
    applied: int = 0
    failure: _Failure | None = None


@dataclass(slots=True)
class _Retries:
    """A partition's failures. They outlive its claim, because each failure may also lose that.

    Attributes:
        suspects: the offsets of a failed batch that is being bisected.
        given_up: the offset and error of the event that is to become a dead letter.
        busy: consecutive failures that were no event's fault.
    """

    attempts: RetryPolicy
    suspects: range = range(0)
    given_up: tuple[int, str] | None = None
    busy: int = 0


class Applier:
    """Applies the records of claimed partitions.

    Args:
        pause: waits for the given milliseconds, and returns True if partitions are being revoked.
        before_drop: called with each record that counts as a duplicate; may raise to stop.
        is_releasing: whether partitions are being revoked.

    Attributes:
        error: why the last batch has to wait for the database; None if it need not.
        fetch_records: how many records to fetch next.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        pause: Callable[[float], Awaitable[bool]],
        observer: WorkerObserver | None = None,
        decoder: PayloadDecoder | None = None,
        before_drop: Callable[[InboundRecord], None] = lambda _: None,
        is_releasing: Callable[[], bool] = bool,
    ) -> None:
        self.error: BridgeError | None = None
        self._observer = observer or WorkerObserver()
        self.fetch_records = projection.batch_max_records
        self._projection = projection
        self._store = projection.store
        self._batches = BatchBuilder(
            projection, subscription, self._observer, decoder or PayloadDecoder(), before_drop
        )
        self._deliverer = Deliverer(projection)
        self._pause = pause
        self._is_releasing = is_releasing
        self._retries: dict[PartitionKey, _Retries] = defaultdict(
            lambda: _Retries(RetryPolicy(projection.attempts, RETRY_PAUSE))
        )
        self._sizer = BatchSizer(projection.batch_max_records)

    async def apply(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> PartitionOwnership | None:
        """Apply records in order, until the partition's turn is over.

        Returns:
            The advanced claim; None if it was lost or revoked.

        Raises:
            OperatorError: an event has used up its attempts. All earlier events are applied.
            BridgeError: the read model or the schema registry has failed.
        """
        await self._batches.load_schemas(records)
        retries, turn_ends_s = self._retries[claim.key], _now_s() + TURN_S
        rest, alone = list(records), 0
        # One look-up serves all batches, as long as each commits whole.
        ahead: EventBatch | None = await self._build(claim.key, rest)
        while rest:
            if await self._pause(0):
                return None
            chunk, alone = rest[: alone or self._batch_size(retries, rest)], 0
            events = ahead or await self._build(claim.key, chunk)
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
                alone = await self._recover(claim, chunk, progress.applied, failure)
                if failure.gone and (failure.index or 0) <= progress.applied:
                    return None
            if not alone and _now_s() > turn_ends_s:
                break
        return claim

    async def skip(self, claim: PartitionOwnership, to: int) -> PartitionOwnership | None:
        """Advance the offset without applying events. Return None if the claim was lost."""
        try:
            async with self._store.advance(claim, to, ()):
                pass
        except ClaimLostError:
            return None
        self._observer.committed((), 0.0)
        return replace(claim, next_offset=to)

    def _batch_size(self, retries: _Retries, rest: Sequence[InboundRecord]) -> int:
        """Return the next batch size, bisecting a failed batch to find the event at fault."""
        if rest[0].offset not in retries.suspects:
            return max(1, self._sizer.events >> retries.busy)  # fewer locks, fewer deadlocks
        return max(1, sum(record.offset in retries.suspects for record in rest) // 2)

    # --- one batch ---------------------------------------------------------------------------

    async def _build(self, key: PartitionKey, records: Sequence[InboundRecord]) -> EventBatch:
        given_up = self._retries[key].given_up
        return await self._batches.build(key, records, given_up and given_up[0])

    async def _apply_batch(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], batch: EventBatch
    ) -> _Progress:
        """Apply a batch, or the part of it before the first failure."""
        started_s = _now_s()
        if batch.malformed is not None:
            self._observer.failed()
            offset, problem = batch.malformed
            return _Progress(claim, 0, _Failure(index_of(chunk, offset), problem))

        def must_stop() -> bool:
            return self._is_releasing() and _now_s() > started_s + TURN_S

        if self._projection.delivery == "exactly_once":
            progress = await self._exactly_once(claim, chunk, batch, must_stop)
        else:
            progress = await self._at_least_once(claim, chunk, batch, must_stop)
        took_s = _now_s() - started_s
        self._sizer.took(len(chunk), took_s)
        if len(chunk) >= _LARGE_BATCH:
            size = self._projection.batch_max_records
            fit_in_turn = took_s * size * _BATCHES_PER_FETCH < TURN_S * len(chunk)
            self.fetch_records = size * (_BATCHES_PER_FETCH if fit_in_turn else 1)
        if progress.applied:
            self._committed(progress.claim, batch.between(0, progress.claim.next_offset), took_s)
        if (failure := progress.failure) is None:
            return progress
        self._observer.failed()
        index = 0 if len(chunk) == 1 else failure.index
        failed = None if index is None else chunk[index].offset
        event = next((item.seen for item in batch.due if item.seen.offset == failed), None)
        return replace(progress, failure=replace(failure, index=index, event=event))

    async def _exactly_once(
        self,
        claim: PartitionOwnership,
        chunk: Sequence[InboundRecord],
        batch: EventBatch,
        must_stop: Callable[[], bool],
    ) -> _Progress:
        """Commit the handler's changes, the dead letters and the offset in one transaction."""
        to = chunk[-1].offset + 1
        try:
            async with self._store.advance(claim, to, batch.seen) as tx:
                await self._add_dead_letters(tx, claim.key, batch.waiting)
                await self._deliverer.deliver([item.event for item in batch.due], tx, must_stop)
        except HandlerFailedError as e:
            index = None if e.index is None else _record_index(chunk, batch, e.index)
            return _Progress(claim, 0, _Failure(index, e.error, self._store.is_gone(e.error)))
        except (RepeatBatchError, BatchInterruptedError):
            return _Progress(claim)
        except CommitFailedError as e:
            _log.warning("unavailable", projection=self._projection.name, code=e.code, error=e.what)
            return _Progress(claim, 0, _Failure(None, e.__cause__ or e, gone=True))
        except (BridgeError, ClaimLostError):
            raise
        except Exception as e:  # noqa: BLE001 - the database's own: a constraint checked at the end
            return _Progress(claim, 0, _Failure(None, e))
        return _Progress(replace(claim, next_offset=to), len(chunk))

    async def _at_least_once(
        self,
        claim: PartitionOwnership,
        chunk: Sequence[InboundRecord],
        batch: EventBatch,
        must_stop: Callable[[], bool],
    ) -> _Progress:
        """Call the handler, then store the offset after the last success."""
        applied, failure = len(chunk), None
        try:
            await self._deliverer.deliver([item.event for item in batch.due], None, must_stop)
        except BatchInterruptedError as e:
            applied = _record_index(chunk, batch, e.index)
        except HandlerFailedError as e:
            applied = 0 if e.index is None else _record_index(chunk, batch, e.index)
            failure = _Failure(None if e.index is None else applied, e.error)
        if applied == 0:
            return _Progress(claim, 0, failure)
        to = chunk[applied - 1].offset + 1
        done = batch.between(0, to)
        try:
            async with self._store.advance(claim, to, done.seen) as tx:
                await self._add_dead_letters(tx, claim.key, done.waiting)
        except RepeatBatchError:
            return _Progress(claim)
        return _Progress(replace(claim, next_offset=to), applied, failure)

    async def _add_dead_letters(
        self, tx: object, key: PartitionKey, items: Sequence[BatchItem]
    ) -> None:
        """Raise RepeatBatchError if an entity no longer waits, so that its events are due."""
        if not items:
            return
        errors = dict(filter(None, [self._retries[key].given_up]))
        letters = [DeadLetter(i.event, errors.get(i.seen.offset), _now_ms()) for i in items]
        control = require_control(self._store, "on_error='dead_letter'")
        if not await control.add_dead_letters(tx, key.projection, letters):
            raise RepeatBatchError

    def _committed(self, claim: PartitionOwnership, done: EventBatch, took_s: float) -> None:
        retries = self._retries[claim.key]
        self.error, retries.busy = None, 0
        self._observer.committed([item.event for item in done.due], took_s)
        if done.waiting:
            first = claim.key._asdict() | {"offset": done.waiting[0].seen.offset}
            _log.warning("dead_lettered", number=len(done.waiting), **first)
        if retries.given_up and retries.given_up[0] < claim.next_offset:
            retries.given_up = None

    # --- failures ----------------------------------------------------------------------------

    async def _recover(
        self,
        claim: PartitionOwnership,
        chunk: Sequence[InboundRecord],
        applied: int,
        failure: _Failure,
    ) -> int:
        """Decide what follows a failure, and wait for it; return the next batch's size, or 0."""
        key, retries = claim.key, self._retries[claim.key]
        record = chunk[failure.index or 0]
        if is_transient(self._store, failure.error):
            await self._wait_for_database(key, record, failure)
            return 0
        if failure.index is None:
            retries.suspects = range(chunk[0].offset, chunk[-1].offset + 1)
            return 0
        cause = cause_of(failure.error)
        _log.warning("event_failed", error=cause, failed=_name(record), **log_fields(key, record))
        exits = isinstance(failure.error, SystemExit)  # it may come from a signal handler
        delay_ms = (
            None if exits else retries.attempts.failed(key.topic, key.partition, record.offset)
        )
        if failure.index > applied and not exits:
            return failure.index - applied  # first apply the records before it
        if failure.index == applied:
            await self._report(claim, record, failure.event, cause)
        if delay_ms is not None:
            await self._pause(delay_ms)
        elif self._projection.on_error == "dead_letter" and failure.event and not exits:
            retries.given_up = (record.offset, cause)
            retries.attempts = RetryPolicy(self._projection.attempts, RETRY_PAUSE)
        else:
            raise self._attempts_exhausted(record, failure) from failure.error
        return 1

    async def _wait_for_database(
        self, key: PartitionKey, record: InboundRecord, failure: _Failure
    ) -> None:
        retries = self._retries[key]
        retries.busy += 1
        self.error = error = UnavailableError(
            f"read model: applying {_name(record)}: {cause_of(failure.error)}",
            "the database is busy or was unreachable; the event is tried again without a limit",
            code="database-unavailable",
        )
        _log.warning("unavailable", projection=key.projection, code=error.code, error=error.what)
        await self._pause(RETRY_PAUSE.delay_ms(retries.busy))

    async def _report(
        self,
        claim: PartitionOwnership,
        record: InboundRecord,
        event: IncomingEvent | None,
        cause: str,
    ) -> None:
        """Store a failure for `bridge projection status` and `skip`, if the database lets us."""
        if (control := control_of(self._store)) is not None:
            at = (claim.key, record.offset, claim.next_offset)
            with suppress(UnavailableError):
                await control.report(PartitionFailure(*at, event, cause, _now_ms()))

    def _attempts_exhausted(self, record: InboundRecord, failure: _Failure) -> OperatorError:
        malformed = isinstance(failure.error, MalformedRecordError)
        fix = "" if malformed else "correct the handler or the read model and start it again, or "
        return OperatorError(
            f"projection {self._projection.name}: {_name(record)} (topic {record.topic}, partition "
            f"{record.partition}, offset {record.offset}) could not be applied: "
            f"{cause_of(failure.error)}",
            f"the projection resumes at {_name(record)}: {fix}run `bridge projection skip`",
            code="projection-handler",
        )


def _record_index(chunk: Sequence[InboundRecord], batch: EventBatch, due: int) -> int:
    """Return the index of the record of the batch's `due`th event."""
    return index_of(chunk, batch.due[due].seen.offset)


def _name(record: InboundRecord) -> str:
    """Describe a record's event for a message."""
    headers = own_headers(dict(record.headers))
    key, number = headers.get("ce_subject") or record.key, headers.get("ce_sequence")
    if key is None or number is None:
        return "a record that is not an event"
    entity, digits = key.decode(errors="replace"), number.decode(errors="replace")
    return f"event {shortened(entity)!r}/{digits.lstrip('0')}"


def _now_s() -> float:
    return asyncio.get_running_loop().time()


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
