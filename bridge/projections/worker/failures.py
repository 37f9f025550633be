"""Decide what follows a failed batch: a repetition, a pause, a dead letter, a block or a stop."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from bridge.clock import wall_clock_ms
from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import PartitionKey, PartitionOwnership
from bridge.core.projection.pacing import RetryPolicy
from bridge.errors import BridgeError, OperatorError, UnavailableError, shortened
from bridge.logs import get_logger
from bridge.projections.handlers.calling import HandlerCaller
from bridge.projections.handlers.causes import cause_of
from bridge.projections.handlers.time_limit import HandlerTimeoutError
from bridge.projections.hints import command
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import FormerOwnerError, is_conflict, is_outage, is_transient
from bridge.projections.stores.control import PartitionFailure
from bridge.projections.worker.batches import BatchItem, log_fields
from bridge.projections.worker.blocked import KEEPS_FAILING, BlockedError, blocked_error
from bridge.records.inbound import InboundRecord, MalformedRecordError
from bridge.records.user_headers import own_headers

__all__ = ["Failure", "FailurePolicy", "Retries", "now_s"]

_log = get_logger("bridge.projection")

_PROMPT_REPEATS: Final = 3
"""So many conflicts in a row are repeated at once. After that the database counts as busy."""

_HOOK_S: Final = 10.0

_OVERTIME_PAUSE: Final = Backoff(first_ms=1_000, max_ms=5_000)


@dataclass(frozen=True, slots=True)
class Failure:
    """The error that stopped a batch.

    Attributes:
        index: the index of the failed record; None if it may be any of the batch.
        gone: the connection is broken, so the claim may be lost.
        item: the failed record's event, if it is known and has one.
    """

    index: int | None
    error: BaseException
    gone: bool = False
    item: BatchItem | None = None


@dataclass(slots=True)
class Retries:
    """A partition's failures. They outlive its claim, because each failure may also lose that.

    Attributes:
        suspects: the offsets of a failed batch that is being bisected.
        given_up: the offset and error of the event that is to become a dead letter.
        conflicts, busy: consecutive failures that were no event's fault.
        next_size: that of the next batch; 0 leaves it open.
        resume_s: when the next batch may begin.
        error: why it waits, if that makes the projection unready.
        failed: the partition's next record, if that has failed.
        overtime: how often that record has failed with no attempt left.
        blocked: the last of those failures.
    """

    attempts: RetryPolicy
    suspects: range = range(0)
    given_up: tuple[int, str] | None = None
    conflicts: int = 0
    busy: int = 0
    next_size: int = 0
    resume_s: float = 0.0
    error: BridgeError | None = None
    failed: PartitionFailure | None = None
    overtime: int = 0
    blocked: BlockedError | None = None

    def passed(self, next_offset: int) -> None:
        """Note that the partition's offset has moved."""
        self.error, self.conflicts, self.busy = None, 0, 0
        self.failed, self.overtime, self.blocked = None, 0, None
        if self.given_up and self.given_up[0] < next_offset:
            self.given_up = None

    def found_at(self, next_offset: int) -> None:
        """Note the stored offset, which a skip, a reset or another worker may have moved."""
        if self.failed and not self.failed.blocks(next_offset):
            self.passed(next_offset)
            self.resume_s = 0.0


class FailurePolicy:
    """Keeps the `Retries` of one worker's partitions.

    Args:
        pause: between two tries.
        may_block: whether an event is tried beyond its attempts, unless `on_error` is ``stop``.
    """

    def __init__(self, projection: ProjectionSpec, pause: Backoff, *, may_block: bool) -> None:
        self._may_block = may_block and projection.on_error != "stop"
        self._projection = projection
        self._store = projection.store
        self._pause = pause
        self.retries: dict[PartitionKey, Retries] = defaultdict(
            lambda: Retries(RetryPolicy(projection.attempts, pause))
        )

    async def recover(
        self,
        claim: PartitionOwnership,
        chunk: Sequence[InboundRecord],
        applied: int,
        failure: Failure,
    ) -> None:
        """Update a partition's `Retries`, after a batch that applied its first `applied` records.

        Raises:
            OperatorError: an event has used up its attempts, and may not block.
        """
        retries, record = self.retries[claim.key], chunk[failure.index or 0]
        if isinstance(failure.error, FormerOwnerError):
            self._wait(claim.key, failure.error)
            return
        _log.debug("failure_details", exc_info=failure.error, **log_fields(claim.key, record))
        if self._projection.delivery == "exactly_once" and is_conflict(self._store, failure.error):
            retries.conflicts += 1
            if retries.conflicts <= _PROMPT_REPEATS:
                _log.debug(
                    "conflict", error=cause_of(failure.error), **log_fields(claim.key, record)
                )
                return
        if is_outage(failure.error):
            await self._call_hook(failure)
            hint = "a service that it needs is down; the event is tried again without a limit"
            what = f"handler: applying {_located(record)}: {cause_of(failure.error)}"
            self._wait(claim.key, UnavailableError(what, hint, code="handler-unavailable"))
            if failure.index is not None:
                await self._isolate(claim, record, applied, failure)
        elif is_transient(self._store, failure.error):
            hint = (
                "the database is busy or was unreachable; the event is tried again without a limit"
            )
            what = f"read model: applying {_located(record)}: {cause_of(failure.error)}"
            self._wait(claim.key, UnavailableError(what, hint, code="database-unavailable"))
        else:
            await self._call_hook(failure)
            if isinstance(failure.error, HandlerTimeoutError):
                what = f"applying {_located(record)}: {failure.error}"
                retries.error = UnavailableError(what, code="handler-unavailable")
            if failure.index is None:
                retries.suspects = range(chunk[0].offset, chunk[-1].offset + 1)
            else:
                await self._use_attempt(claim, record, applied, failure)

    def _wait(self, key: PartitionKey, error: UnavailableError) -> None:
        retries = self.retries[key]
        retries.error, retries.busy = error, retries.busy + 1
        retries.resume_s = now_s() + self._pause.delay_ms(retries.busy) / 1000
        _log.warning("unavailable", projection=key.projection, code=error.code, error=error.what)

    async def _use_attempt(
        self, claim: PartitionOwnership, record: InboundRecord, applied: int, failure: Failure
    ) -> None:
        key, retries, cause = claim.key, self.retries[claim.key], cause_of(failure.error)
        name = _name(record)
        _log.warning("event_failed", error=cause, failed=name, **log_fields(key, record))
        delay_ms = retries.attempts.failed(key.topic, key.partition, record.offset)
        is_exit = isinstance(failure.error, SystemExit)  # it may come from a signal handler
        is_letter = self._projection.on_error == "dead_letter" and failure.item is not None
        would_block = self._may_block and not is_letter and not is_exit
        remark = ""
        if would_block and delay_ms is None:
            remark, retries.blocked = KEEPS_FAILING, blocked_error(key, record.offset, name, cause)
            retries.blocked.__cause__ = failure.error
        is_next = await self._isolate(claim, record, applied, failure, remark)
        if is_exit:
            raise self._attempts_exhausted(record, failure) from failure.error
        if not is_next:
            return
        if delay_ms is not None:
            retries.resume_s = now_s() + delay_ms / 1000
            if would_block and not isinstance(failure.error, HandlerTimeoutError):
                what, hint = f"applying {_located(record)}: {cause}", "the event is tried again"
                retries.error = UnavailableError(what, hint, code="handler-unavailable")
        elif is_letter:
            retries.given_up = (record.offset, cause)
            retries.attempts = RetryPolicy(self._projection.attempts, self._pause)
        elif would_block:
            retries.error, retries.overtime = retries.blocked, retries.overtime + 1
            retries.resume_s = now_s() + _OVERTIME_PAUSE.delay_ms(retries.overtime) / 1000
        else:
            raise self._attempts_exhausted(record, failure) from failure.error

    async def _isolate(
        self,
        claim: PartitionOwnership,
        record: InboundRecord,
        applied: int,
        failure: Failure,
        remark: str = "",
    ) -> bool:
        """Have the records before a failed one applied, and then that one alone.

        Return whether it is the next. If so, it is stored for `bridge projection status` and
        `skip`, with `remark` after its error, if the database lets us.
        """
        before = (failure.index or 0) - applied
        self.retries[claim.key].next_size = before or 1
        if not before:
            at = (claim.key, record.offset, claim.next_offset)
            seen = failure.item.seen if failure.item else None
            stored = PartitionFailure(*at, seen, cause_of(failure.error) + remark, wall_clock_ms())
            self.retries[claim.key].failed = stored
            with suppress(UnavailableError):
                await self._store.control.report(stored)
        return not before

    async def _call_hook(self, failure: Failure) -> None:
        if (hook := self._projection.on_failure) is None:
            return
        event = failure.item.event if failure.item else None
        try:
            async with asyncio.timeout(_HOOK_S):
                await HandlerCaller(hook, self._store).without_transaction(failure.error, event)
        except Exception as e:  # noqa: BLE001 - the user's; it must not change what follows
            _log.error("on_failure_failed", projection=self._projection.name, error=cause_of(e))

    def _attempts_exhausted(self, record: InboundRecord, failure: Failure) -> OperatorError:
        malformed = isinstance(failure.error, MalformedRecordError)
        fix = "" if malformed else "correct the handler or the read model and start it again, or "
        return OperatorError(
            f"projection {self._projection.name}: {_located(record)} could not be applied: "
            f"{cause_of(failure.error)}",
            f"the projection resumes at {_name(record)}: {fix}run "
            + command("skip", self._projection.name),
            code="projection-handler",
        )


def _name(record: InboundRecord) -> str:
    """Describe a record's event for a message."""
    headers = own_headers(dict(record.headers))
    key, number = headers.get("ce_subject") or record.key, headers.get("ce_sequence")
    if key is None or number is None:
        return "a record that is not an event"
    entity, digits = key.decode(errors="replace"), number.decode(errors="replace")
    return f"event {shortened(entity)!r}/{digits.lstrip('0')}"


def _located(record: InboundRecord) -> str:
    """Add the record's place, which is all that the service port shows of it."""
    place = f"topic {record.topic}, partition {record.partition}, offset {record.offset}"
    return f"{_name(record)} ({place})"


def now_s() -> float:
    """Return the time of the event loop's clock, which also times the pauses."""
    return asyncio.get_running_loop().time()
