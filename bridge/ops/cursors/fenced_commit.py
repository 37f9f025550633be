"""Commit a shard's cursor from a command, fencing the shard's relay."""

from collections.abc import Callable, Sequence
from contextlib import closing

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.relay.effects import Failed
from bridge.envelope.cursor_codec import encode_cursor
from bridge.envelope.records import OutboundRecord
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import cursor_store
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.relay.shard.stale_reads import StaleReadGuard
from bridge.relay.shard_factory import BATCH_BYTES, publisher_of

__all__ = ["CursorUpdate", "commit_fenced"]

CursorUpdate = Callable[[Cursor | None], Cursor]
"""Maps the last committed cursor to the next one."""


def commit_fenced(
    config: Config,
    journal: str,
    shard: int,
    brokers: Brokers,
    change: CursorUpdate,
    records: Sequence[OutboundRecord] = (),
) -> None:
    """Fence the shard's producer, then commit the updated cursor and `records` atomically.

    Raises:
        BridgeError: the outcome of the commit is unknown.
    """
    with closing(publisher_of(config, journal, shard, brokers)) as publisher:
        _require(publisher.open(BATCH_BYTES))
        store = cursor_store(config, journal, shard, brokers.settings)
        guard = StaleReadGuard(KafkaTails(brokers.settings))
        cursor = change(store.latest())
        guard.note(store.read_ends, state=True)
        _require(publisher.begin())
        _require(publisher.send(records))
        _require(publisher.commit(encode_cursor(cursor), (), guard.check))


def _require(failure: Failed | None) -> None:
    if failure is not None:
        raise failure.error
