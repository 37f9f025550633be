"""Commit a shard's cursor from a command, fencing the shard's relay."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.kafka.state.cursors import latest_cursors
from bridge.records.outbound import OutboundRecord
from bridge.relay.factory import process_name
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.transactions.recovery import TransactionRecovery
from bridge.relay.shard_factory import BATCH_BYTES, publisher_of, scope_of

__all__ = [
    "CursorUpdate",
    "commit_fenced",
    "cursors_in_use",
    "fencing",
    "on_new_producers",
    "update_cursors",
]


CursorUpdate = Callable[[Cursor | None], Cursor]
"""Maps the last committed cursor to the next one."""

_PRODUCERS = 6
"""Recovery needs a new producer after each abort."""


def commit_fenced(
    context: JournalContext,
    shard: int,
    change: CursorUpdate,
    records: Sequence[OutboundRecord] = (),
    *,
    skip_unidentified: bool = False,
) -> None:
    """Fence the shard's producer, then commit the updated cursor and `records` atomically.

    Args:
        skip_unidentified: see `TransactionRecovery.recover`.

    Raises:
        BridgeError: recovery has failed, or the outcome of the commit is unknown.
    """
    owned = Shard(shard, context.config.relay.shards)
    with fencing(context, owned) as recovery:
        recover = partial(recovery.recover, skip_unidentified=skip_unidentified)
        cursor, writer = change(on_new_producers(recovery, recover).cursor), recovery.writer
        if failure := writer.begin() or writer.send(records) or writer.commit(cursor):
            raise failure.error


@contextmanager
def fencing(context: JournalContext, shard: Shard) -> Iterator[TransactionRecovery]:
    """Provide a shard's recovery, and close its producer afterwards.

    A command recovers as a relay does, because its cursor replaces the last one's manifest.
    """
    config, journal, brokers = context.config, context.name, context.brokers
    store = context.cursor_store(shard.number)
    tails, scope = KafkaTails(brokers.settings), scope_of(config, journal, shard)
    with closing(publisher_of(config, journal, shard.number, brokers)) as publisher:
        yield TransactionRecovery(
            publisher, store, tails, context.topics.facts, scope, ThreadRuntime()
        )


def on_new_producers[T](recovery: TransactionRecovery, attempt: Callable[[], T | Failed]) -> T:
    """Return the result of `attempt`, with a new producer each time that it asks for one.

    Raises:
        BridgeError: no producer can be opened, or the last attempt has failed.
    """
    left = _PRODUCERS
    while True:
        if failure := recovery.open(BATCH_BYTES):
            raise failure.error
        if not isinstance(result := attempt(), Failed):
            return result
        left -= 1
        if result.verdict is not Verdict.NEW_PRODUCER or left == 0:
            raise result.error


def cursors_in_use(context: JournalContext) -> list[Cursor]:
    """Return the committed cursors of a journal's shards."""
    topic = cursor_topic_name(context.config.app, context.name)
    return latest_cursors(context.brokers.settings, context.topics, topic)


def update_cursors(
    context: JournalContext,
    cursors: Iterable[Cursor],
    change: Callable[[Cursor], Cursor],
) -> None:
    """Apply `change` to the latest cursor of each of these shards, one after the other.

    Raises:
        FencedError: relays are running.
    """

    def changed(cursor: Cursor | None) -> Cursor:
        if cursor is None:
            raise OperatorError(
                f"journal {context.name}: a cursor was deleted while this command ran",
                "run this again",
                code="command-refused",
            )
        return replace(change(cursor), owner=process_name())

    context.require_no_running_relays()
    for cursor in cursors:
        commit_fenced(context, cursor.shard, changed)
