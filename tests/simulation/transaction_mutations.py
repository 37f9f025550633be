"""Deliberate faults in the relay's use of Kafka's transactions."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from itertools import count
from typing import Any
from unittest.mock import patch

from bridge.core.model.cursor import Cursor
from bridge.core.relay.batching import rows_taken, single_rows
from bridge.core.relay.effects import CursorRead, Failed, Published
from bridge.core.relay.machine import RelayMachine
from bridge.core.relay.manifest import ManifestEntry
from bridge.core.relay.missing_markers import TransactionId
from bridge.errors import UnavailableError
from bridge.records.cursor_codec import decode_cursor, encode_cursor
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import transaction_of
from bridge.relay.shard.publisher import ShardPublisher
from bridge.relay.shard.transactions import lost_records
from bridge.relay.shard.transactions.lost_records import LostRecordFinder
from bridge.relay.shard.transactions.open_transactions import OpenTransactions
from bridge.relay.shard.transactions.recovery import RecoveredState, TransactionRecovery
from bridge.relay.shard.transactions.stale_reads import StaleReadGuard
from tests.doubles.kafka.adapters import MemoryCursorStore, MemoryPublisher
from tests.doubles.kafka.broker import BrokerError, MemoryBroker
from tests.simulation.mutation import Mutation

__all__ = ["TRANSACTION_MUTATIONS"]

_UNKNOWN = frozenset({"unknown_commit"})
_STALE = frozenset({"stale_leader", "crash", "unavailable"})
_BY_HEADS = {"ordering": "watermark"}
_OUTAGES = {"faults": frozenset({"lost_marks"}), "relays": 1, "shards": 0, "steps": 2_000}
_SHARED = _OUTAGES | {"faults": frozenset({"lost_marks", "other_producers"})}


def _no_fence() -> AbstractContextManager[object]:
    numbers, init = count(), MemoryBroker.init
    return patch.object(
        MemoryBroker, "init", lambda self, name: init(self, f"{name}-{next(numbers)}")
    )


def _cursor_outside(*, first: bool) -> AbstractContextManager[object]:
    def publish(shard_publisher: ShardPublisher, effect: Any, prefetch: Callable[[], None]) -> Any:
        steps, publisher = effect.batch.steps, shard_publisher.publisher
        cursor = effect.cursor.moved(steps[-1].position, rows_taken(steps), 0)
        rows = single_rows(step.row for step in steps if step.row is not None)
        records = [record for row in rows for record in row.records]
        after: tuple[list[Any], Cursor] = ([], cursor)
        before = (records, effect.cursor)
        for sent, named in (after, (records, cursor)) if first else (before, after):
            if failure := publisher.begin() or publisher.send(sent):
                return failure
            prefetch()
            if failure := publisher.commit(encode_cursor(named)):
                return failure
        return Published(len(steps), cursor)

    return patch.object(ShardPublisher, "_publish", publish)


def _unknown_is_committed() -> AbstractContextManager[object]:
    commit = MemoryPublisher.commit

    def believing(publisher: MemoryPublisher, *cursor: Any) -> Failed | None:
        failure = commit(publisher, *cursor)
        if failure is not None and "committing" in failure.error.what:
            return publisher.open(0)
        return failure

    return patch.object(MemoryPublisher, "commit", believing)


def _unknown_is_resent() -> AbstractContextManager[object]:
    publish = ShardPublisher._publish

    def again(shard_publisher: ShardPublisher, effect: Any, prefetch: Callable[[], None]) -> Any:
        outcome = publish(shard_publisher, effect, prefetch)
        if isinstance(outcome, Failed) and "committing" in outcome.error.what:
            return shard_publisher.publisher.open(0) or publish(shard_publisher, effect, prefetch)
        return outcome

    return patch.object(ShardPublisher, "_publish", again)


def _cursor_kept() -> AbstractContextManager[object]:
    recalled = RelayMachine._cursor_read

    def keeping(machine: RelayMachine[Any], outcome: CursorRead) -> None:
        recalled(machine, replace(outcome, cursor=machine.cursor or outcome.cursor))

    return patch.object(RelayMachine, "_cursor_read", keeping)


@contextmanager
def _cursor_up_to_stable() -> Iterator[None]:
    def latest(store: MemoryCursorStore) -> Cursor | None:
        try:
            values = [record.value for record in store._broker.committed(*store._where)]
        except BrokerError as e:
            raise UnavailableError(e.name) from e
        return decode_cursor(values[-1]) if values and values[-1] else None

    with (
        patch.object(MemoryCursorStore, "latest", latest),
        patch.object(OpenTransactions, "_first_own", lambda *_: {}),
    ):
        yield


@contextmanager
def _marks_believed() -> Iterator[None]:
    def recover(recovery: TransactionRecovery) -> RecoveredState:
        recovery.writer.transaction = TransactionId(1, 0)
        return RecoveredState(recovery._cursors.latest())

    with (
        patch.multiple(TransactionRecovery, recover=recover),
        patch.object(TransactionRecovery, "ensure_no_open_transaction", lambda *_: None),
    ):
        yield


def _nothing_restored() -> AbstractContextManager[object]:
    return patch.object(LostRecordFinder, "lost", lambda *_: {})


def _any_record_is_own() -> AbstractContextManager[object]:
    return patch.object(lost_records, "_begins", lambda *_: True)


def _any_transaction_with_its_number_is_own() -> AbstractContextManager[object]:
    def begins(entry: ManifestEntry, record: OutboundRecord) -> bool:
        return transaction_of(record.headers) == entry.transaction

    return patch.object(lost_records, "_begins", begins)


def _ends_believed(topic: str) -> AbstractContextManager[object]:
    check = StaleReadGuard.check

    def without(guard: StaleReadGuard, offsets: Any, **options: bool) -> Failed | None:
        checked = {place: at for place, at in offsets.items() if topic not in place[0]}
        return check(guard, checked, **options)

    return patch.object(StaleReadGuard, "check", without)


TRANSACTION_MUTATIONS = (
    Mutation("stale-cursor-believed", 200, lambda: _ends_believed("--"), _STALE),
    Mutation("stale-heads-believed", 300, lambda: _ends_believed("--heads"), _STALE, _BY_HEADS),
    Mutation("no-fence", 100, _no_fence),
    Mutation("cursor-before-records", 100, lambda: _cursor_outside(first=True)),
    Mutation("cursor-after-records", 100, lambda: _cursor_outside(first=False)),
    Mutation("unknown-outcome-is-committed", 100, _unknown_is_committed, _UNKNOWN),
    Mutation("unknown-outcome-is-resent", 200, _unknown_is_resent, _UNKNOWN),
    Mutation("cursor-kept-across-producers", 200, _cursor_kept, _UNKNOWN),
    Mutation("cursor-read-up-to-stable-offset", 100, _cursor_up_to_stable),
    Mutation("marks-believed", 100, _marks_believed, world=_OUTAGES),
    Mutation("committed-and-unseen-left-so", 200, _nothing_restored, world=_OUTAGES),
    Mutation("any-record-is-own", 200, _any_record_is_own, world=_SHARED),
    Mutation("any-producer-is-own", 200, _any_transaction_with_its_number_is_own, world=_SHARED),
)
