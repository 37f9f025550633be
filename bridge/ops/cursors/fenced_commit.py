"""Commit a shard's cursor from a command, fencing the shard's relay."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import closing
from dataclasses import replace

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.relay.effects import Failed
from bridge.envelope.cursor_codec import encode_cursor
from bridge.envelope.records import OutboundRecord
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import cursor_store
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.kafka.state.cursors import latest_cursors
from bridge.relay.factory import process_name, require_no_running_relays
from bridge.relay.shard.stale_reads import StaleReadGuard
from bridge.relay.shard_factory import BATCH_BYTES, publisher_of

__all__ = ["CursorUpdate", "commit_fenced", "cursors_in_use", "update_cursors"]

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


def cursors_in_use(config: Config, journal: str, brokers: Brokers) -> list[Cursor]:
    """Return the committed cursors of a journal's shards."""
    return latest_cursors(brokers.settings, brokers.topics, cursor_topic_name(config.app, journal))


def update_cursors(
    config: Config,
    journal: str,
    brokers: Brokers,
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
                f"journal {journal}: a cursor was deleted while this command ran",
                "run this again",
                code="command-refused",
            )
        return replace(change(cursor), owner=process_name())

    require_no_running_relays(config, journal, brokers)
    for cursor in cursors:
        commit_fenced(config, journal, cursor.shard, brokers, changed)


def _require(failure: Failed | None) -> None:
    if failure is not None:
        raise failure.error
