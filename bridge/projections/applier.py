"""Apply records to the read model: in order, deduplicated, and with retries."""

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
from bridge.envelope.cut_over import is_connector_record
from bridge.envelope.formats.decoder import PayloadDecoder
from bridge.envelope.inbound import Event, InboundRecord, MalformedRecordError, decode
from bridge.envelope.subscription import Subscription
from bridge.errors import BridgeError, OperatorError, shortened
from bridge.projections.causes import cause_of
from bridge.projections.handlers import HandlerCaller, RepeatBatchError
from bridge.projections.observer import WorkerObserver
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import ClaimLostError, CommitFailedError, GuardedStore

__all__ = ["Applier"]

_log = structlog.get_logger("bridge.projection")

RETRY_PAUSE = Backoff(first_ms=100, max_ms=5_000)


@dataclass(frozen=True, slots=True)
class _Item:
    """A record to be passed to the handler.

    Attributes:
        index: its index in the batch.
        event: None if the record is malformed.
        seen: its entry in the dedupe tables.
        problem: why it is malformed.
    """

    index: int
    event: Event | None
    seen: IncomingEvent | None
    problem: MalformedRecordError | None


@dataclass(frozen=True, slots=True)
class _Failure:
    """The error that stopped a batch.

    Attributes:
        index: the index of the failed record; None if the database rejected the whole batch.
        gone: the connection is broken, so the claim may be lost.
    """

    index: int | None
    error: BaseException
    gone: bool = False


@dataclass(frozen=True, slots=True)
class _Progress:
    """The result of a batch, of which the first `applied` records were applied."""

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
        pause: waits for the given milliseconds, and returns True if partitions are being revoked.
        before_drop: called with each record that counts as a duplicate; may raise to stop.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        subscription: Subscription,
        pause: Callable[[float], Awaitable[bool]],
        observer: WorkerObserver | None = None,
        decoder: PayloadDecoder | None = None,
        before_drop: Callable[[InboundRecord], None] = lambda _: None,
    ) -> None:
        self._before_drop = before_drop
        self._decoder = decoder or PayloadDecoder()
        self._observer = observer or WorkerObserver()
        self._projection = projection
        self._subscription = subscription
        self._store = projection.store
        self._guarded = self._store if isinstance(self._store, GuardedStore) else None
        self._caller = HandlerCaller(projection.function, projection.store)
        self._pause = pause
        # Both are kept across claims, because each failure may also lose the claim.
        self._attempts: dict[PartitionKey, RetryPolicy] = defaultdict(
            lambda: RetryPolicy(projection.attempts, RETRY_PAUSE)
        )
        self._refused_up_to: dict[PartitionKey, int] = {}
        self._with_connector_records: set[tuple[str, int]] = set()
        self._sizer = BatchSizer(projection.batch_max_records)

    async def apply(
        self, claim: PartitionOwnership, records: Sequence[InboundRecord]
    ) -> PartitionOwnership | None:
        """Apply records in order. Return the advanced claim, or None if it was lost or revoked.

        Raises:
            OperatorError: an event has used up its attempts. All earlier events are applied.
            BridgeError: the schema registry does not give a record's schema; nothing is applied.
        """
        if unknown := self._decoder.unknown_schemas((r.value, r.headers) for r in records):
            await asyncio.to_thread(self._decoder.load, unknown)
        rest, alone = list(records), 0
        while rest:
            if await self._pause(0):
                return None
            chunk = rest[: alone or self._batch_size(claim.key, rest)]
            alone = 0
            try:
                progress = await self._apply_batch(claim, chunk)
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
                alone = index - progress.applied  # first apply the records before it
                continue
            if delay_ms is None:
                raise self._attempts_exhausted(chunk[index], failure) from failure.error
            if await self._pause(delay_ms) or failure.gone:
                return None
            alone = 1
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

    def _batch_size(self, key: PartitionKey, rest: Sequence[InboundRecord]) -> int:
        """Return the next batch size, bisecting a rejected batch to find the event at fault."""
        last = self._refused_up_to.get(key, -1)
        if rest[0].offset > last:
            return self._sizer.events
        return max(1, sum(record.offset <= last for record in rest) // 2)

    async def _apply_batch(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord]
    ) -> _Progress:
        """Apply a batch, or the part of it before the first failure."""
        clock = asyncio.get_running_loop().time
        started = clock()
        items = await self._new_items(claim, chunk)
        if self._projection.delivery == "exactly_once":
            progress = await self._exactly_once(claim, chunk, items)
        else:
            progress = await self._at_least_once(claim, chunk, items)
        took_s = clock() - started
        self._sizer.took(len(chunk), took_s)
        if progress.applied:
            done = [item.event for item in items if item.event and item.index < progress.applied]
            self._observer.committed(done, took_s)
        if progress.failure is not None:
            self._observer.failed()
        return progress

    async def _exactly_once(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], items: Sequence[_Item]
    ) -> _Progress:
        """Commit the handler's changes and the offset in one transaction."""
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

    async def _at_least_once(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord], items: Sequence[_Item]
    ) -> _Progress:
        """Call the handler for each event, then store the offset after the last success."""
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
            pass  # the handler has no part in this transaction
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
            if _propagates(e):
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

    async def _new_items(
        self, claim: PartitionOwnership, chunk: Sequence[InboundRecord]
    ) -> list[_Item]:
        """Drop duplicates, and events that the projection takes from another topic."""
        items = [item for i, record in enumerate(chunk) if (item := self._item(i, record))]
        entities = {item.seen.key for item in items if item.seen is not None}
        if not entities:
            return items
        known = await self._store.known(claim.key, entities)
        wanted = [item for item in items if item.seen is None or known.is_new(item.seen)]
        if len(wanted) < len(items):
            for index in sorted({item.index for item in items} - {item.index for item in wanted}):
                self._before_drop(chunk[index])
            self._observer.dropped(len(items) - len(wanted))
            _log.warning(
                "repetitions_dropped", number=len(items) - len(wanted), **self._where(chunk[0])
            )
        return wanted

    def _item(self, index: int, record: InboundRecord) -> _Item | None:
        try:
            event = decode(record, self._subscription.journal_of(record.topic), self._decoder)
        except MalformedRecordError as e:
            if not is_connector_record(dict(record.headers)):
                return _Item(index, None, None, e)
            # It lacks the type and sequence number of an event.
            if (record.topic, record.partition) not in self._with_connector_records:
                self._with_connector_records.add((record.topic, record.partition))
                _log.warning("connector_records_skipped", **self._where(record))
            return None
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

    def _attempts_exhausted(self, record: InboundRecord, failure: _Failure) -> OperatorError:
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


def _propagates(error: BaseException) -> bool:
    """Return whether a handler's exception concerns the worker rather than the event."""
    if isinstance(error, asyncio.CancelledError):
        task = asyncio.current_task()
        return task is None or task.cancelling() > 0  # else it awaited something that was cancelled
    return isinstance(error, RepeatBatchError | KeyboardInterrupt | GeneratorExit)


def _seen(items: Sequence[_Item]) -> list[IncomingEvent]:
    return [item.seen for item in items if item.seen is not None]


def _name(record: InboundRecord) -> str:
    """Describe a record's event for a message."""
    number = dict(record.headers).get("ce_sequence")
    if record.key is None or number is None:
        return "a record that is not an event"
    entity, digits = record.key.decode(errors="replace"), number.decode(errors="replace")
    return f"event {shortened(entity)!r}/{digits.lstrip('0')}"
