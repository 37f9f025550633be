"""Records → effects: in order, each event once, what fails is tried again and then named."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import structlog

from bridge.core.model.backoff import Backoff
from bridge.core.projection.batch_sizer import BatchSizer
from bridge.core.projection.offsets import (
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
)
from bridge.core.projection.retry_policy import RetryPolicy
from bridge.envelope.inbound import Event, InboundRecord, MalformedRecordError, decode
from bridge.envelope.subscription import Subscription
from bridge.errors import BridgeError, OperatorError, shortened
from bridge.projections.handlers import HandlerCaller, RepeatBatchError, cause_of
from bridge.projections.observer import WorkerObserver
from bridge.projections.projection import Projection
from bridge.projections.stores.base import ClaimLostError, CommitFailedError, GuardedStore

__all__ = ["Applier"]

_log = structlog.get_logger("bridge.projection")

RETRY_PAUSE = Backoff(first_ms=100, max_ms=5_000)


@dataclass(frozen=True, slots=True)
class _Item:
    """A record that has an effect.

    Attributes:
        index: of the record in its batch.
        event: None when the record cannot be understood.
        seen: what is remembered of it.
        problem: why it cannot be understood.
    """

    index: int
    event: Event | None
    seen: IncomingEvent | None
    problem: MalformedRecordError | None


@dataclass(frozen=True, slots=True)
class _Failure:
    """What kept a batch from being applied.

    Attributes:
        index: of the record whose event failed; None: the database refused the batch as a whole.
        gone: the connection is broken, and with it the claim in doubt.
    """

    index: int | None
    error: BaseException
    gone: bool = False


@dataclass(frozen=True, slots=True)
class _Progress:
    """What a batch has come to: so many of its records are applied."""

    claim: PartitionOwnership
    applied: int
    failure: _Failure | None


class _HandlerError(Exception):
    def __init__(self, item: _Item, error: BaseException) -> None:
        super().__init__()
        self.item = item
        self.error = error


class Applier:
    """Applies the records of claimed partitions.

    Args:
        pause: waits for so many ms; True when the partition is to be given up meanwhile.
    """

    def __init__(
        self,
        projection: Projection,
        subscription: Subscription,
        pause: Callable[[float], Awaitable[bool]],
        observer: WorkerObserver | None = None,
    ) -> None:
        self._observer = observer or WorkerObserver()
        self._projection = projection
        self._subscription = subscription
        self._store = projection.store
        self._guarded = self._store if isinstance(self._store, GuardedStore) else None
        self._caller = HandlerCaller(projection.handler, projection.store)
        self._pause = pause
        # Both by partition, and kept across claims: a failure may cost the claim every time.
        self._attempts: dict[PartitionKey, RetryPolicy] = defaultdict(
            lambda: RetryPolicy(projection.attempts, RETRY_PAUSE)
        )
        self._refused_up_to: dict[PartitionKey, int] = {}
        self._pace = BatchSizer(projection.batch_max_records)

    async def apply(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> PartitionOwnership | None:
        """Apply records in order; the moved claim, None when it is void or was given up.

        Raises:
            OperatorError: an event has failed too often; everything before it is applied.
        """
        rest, alone = list(records), 0
        while rest:
            if await self._pause(0):
                return None
            chunk = rest[: alone or self._batch_size(claim.key, rest)]
            alone = 0
            try:
                progress = await self._take(claim, chunk)
            except ClaimLostError:
                _log.warning("claim_lost", **self._where(chunk[0]))
                return None
            claim, rest, failure = progress.claim, rest[progress.applied :], progress.failure
            if failure is None:
                continue
            if failure.index is None and len(chunk) > 1:
                self._refused_up_to[claim.key] = chunk[-1].offset
                if failure.gone:
                    return None
                continue
            index = failure.index or 0
            delay_ms = self._failed(claim.key, chunk[index], failure)
            if index > progress.applied and not isinstance(failure.error, SystemExit):
                alone = index - progress.applied  # what precedes it is applied first, by itself
                continue
            if delay_ms is None:
                raise self._given_up(chunk[index], failure) from failure.error
            if await self._pause(delay_ms) or failure.gone:
                return None
            alone = 1
        return claim

    async def skip(self, claim: PartitionOwnership, to: int) -> PartitionOwnership | None:
        """Move the offset past what has no effect; None when the claim is void."""
        try:
            async with self._store.advance(claim, to, ()):
                pass
        except ClaimLostError:
            return None
        self._observer.committed((), 0.0)
        return replace(claim, next_offset=to)

    def _batch_size(self, key: PartitionKey, rest: Sequence[InboundRecord]) -> int:
        """Halve a batch that the database refused as a whole, until the event is found."""
        last = self._refused_up_to.get(key, -1)
        if rest[0].offset > last:
            return self._pace.events
        return max(1, sum(record.offset <= last for record in rest) // 2)

    async def _take(self, claim: PartitionOwnership, chunk: Sequence[InboundRecord]) -> _Progress:
        """Apply a batch, or the part of it before the first failure."""
        clock = asyncio.get_running_loop().time
        started = clock()
        items = await self._sift(claim, chunk)
        if self._projection.delivery == "exactly_once":
            progress = await self._together(claim, chunk, items)
        else:
            progress = await self._offset_after(claim, chunk, items)
        took_s = clock() - started
        self._pace.took(len(chunk), took_s)
        if progress.applied:
            done = [item.event for item in items if item.event and item.index < progress.applied]
            self._observer.committed(done, took_s)
        if progress.failure is not None:
            self._observer.failed()
        return progress

    async def _together(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], items: Sequence[_Item]
    ) -> _Progress:
        """Effects and offset in one transaction."""
        to = chunk[-1].offset + 1
        try:
            async with self._store.advance(claim, to, _seen(items)) as tx:
                for item in items:
                    await self._handle(item, tx)
        except _HandlerError as e:
            gone = self._store.is_gone(e.error)
            return _Progress(claim, 0, _Failure(e.item.index, e.error, gone))
        except RepeatBatchError:
            return _Progress(claim, 0, None)
        except CommitFailedError as e:
            # In a real outage the next attempt fails earlier, and is not counted.
            _log.warning("unavailable", projection=self._projection.name, code=e.code, error=e.what)
            return _Progress(claim, 0, _Failure(None, e.__cause__ or e, gone=True))
        except (BridgeError, ClaimLostError):
            raise
        except Exception as e:  # noqa: BLE001 - the database's own: a constraint checked at the end
            return _Progress(claim, 0, _Failure(None, e))
        return _Progress(replace(claim, next_offset=to), len(chunk), None)

    async def _offset_after(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], items: Sequence[_Item]
    ) -> _Progress:
        """Effects one by one, then the offset behind those that succeeded."""
        applied, failure = len(chunk), None
        for item in items:
            try:
                await self._handle(item, None)
            except _HandlerError as e:
                applied, failure = item.index, _Failure(item.index, e.error)
                break
        if applied == 0:
            return _Progress(claim, 0, failure)
        to = chunk[applied - 1].offset + 1
        done = [item for item in items if item.index < applied]
        async with self._store.advance(claim, to, _seen(done)):
            pass  # the effects are elsewhere
        return _Progress(replace(claim, next_offset=to), applied, failure)

    async def _handle(self, item: _Item, tx: Any) -> None:
        if item.event is None:
            raise _HandlerError(item, item.problem or MalformedRecordError())
        try:
            if self._projection.delivery == "exactly_once":
                await self._in_transaction(item.event, tx)
            else:
                await self._caller.without_transaction(item.event)
        except BaseException as e:
            if _passes_through(e):
                raise
            raise _HandlerError(item, e) from e

    async def _in_transaction(self, event: Event, tx: Any) -> None:
        try:
            await self._caller.in_transaction(event, tx)
        except Exception:
            if self._guarded is not None:
                await self._guarded.after_handler(tx, failed=True)
            raise
        if self._guarded is not None:
            await self._guarded.after_handler(tx, failed=False)

    async def _sift(self, claim: PartitionOwnership, chunk: Sequence[InboundRecord]) -> list[_Item]:
        """The records that have an effect: taken from this topic, and not applied before."""
        items = [item for i, record in enumerate(chunk) if (item := self._item(i, record))]
        entities = {item.seen.key for item in items if item.seen is not None}
        if not entities:
            return items
        known = await self._store.known(claim.key, entities)
        wanted = [item for item in items if item.seen is None or known.is_new(item.seen)]
        if len(wanted) < len(items):
            self._observer.dropped(len(items) - len(wanted))
            _log.warning(
                "repetitions_dropped", number=len(items) - len(wanted), **self._where(chunk[0])
            )
        return wanted

    def _item(self, index: int, record: InboundRecord) -> _Item | None:
        try:
            event = decode(record, self._subscription.journal_of(record.topic))
        except MalformedRecordError as e:
            return _Item(index, None, None, e)
        if not self._subscription.takes(event):
            return None
        key = EntityKey(event.source, event.persistence_id.encode())
        return _Item(
            index, event, IncomingEvent(key, event.sequence_nr, event.late, event.offset), None
        )

    def _failed(self, key: PartitionKey, record: InboundRecord, failure: _Failure) -> float | None:
        """Count a failure; return the pause before the next attempt, or None if there is none."""
        _log.warning(
            "event_failed",
            error=cause_of(failure.error),
            failed=_name(record),
            **self._where(record),
        )
        if isinstance(failure.error, SystemExit):  # it may come from a signal handler
            return None
        return self._attempts[key].failed(record.topic, record.partition, record.offset)

    def _given_up(self, record: InboundRecord, failure: _Failure) -> OperatorError:
        malformed = isinstance(failure.error, MalformedRecordError)
        why = str(failure.error) if malformed else cause_of(failure.error)
        return OperatorError(
            f"projection {self._projection.name}: {_name(record)} (topic {record.topic}, partition "
            f"{record.partition}, offset {record.offset}) could not be applied: {why}",
            f"the projection resumes at {_name(record)}: correct the handler or the read model, "
            "and start it again",
            code="projection-handler",
        )

    def _where(self, record: InboundRecord) -> dict[str, Any]:
        return {
            "projection": self._projection.name,
            "topic": record.topic,
            "partition": record.partition,
            "offset": record.offset,
        }


def _passes_through(error: BaseException) -> bool:
    """Whether an exception from a handler concerns the worker, and is no failure of the event."""
    if isinstance(error, asyncio.CancelledError):
        task = asyncio.current_task()
        return task is None or task.cancelling() > 0  # else it awaited something that was cancelled
    return isinstance(error, RepeatBatchError | KeyboardInterrupt | GeneratorExit)


def _seen(items: Sequence[_Item]) -> list[IncomingEvent]:
    return [item.seen for item in items if item.seen is not None]


def _name(record: InboundRecord) -> str:
    """The event of a record as well as it can be told."""
    number = dict(record.headers).get("ce_sequence")
    if record.key is None or number is None:
        return "a record that is no event"
    entity, digits = record.key.decode(errors="replace"), number.decode(errors="replace")
    return f"event {shortened(entity)!r}/{digits.lstrip('0')}"
