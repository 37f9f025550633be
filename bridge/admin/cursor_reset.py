"""The steps that `bridge.core.relay.reanchoring` defines, shared by re-anchoring and cut-over."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import CursorUpdate, commit_fenced
from bridge.admin.start_point import find_start_point
from bridge.config import Config
from bridge.core.model.cursor import JournalIdentity
from bridge.core.relay.reanchoring import begin_reanchoring, finish_reanchoring
from bridge.journals.ports.journal import JournalReader
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import routing_of
from bridge.logs import get_logger
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.parked_codec import note_key
from bridge.records.routing import require_same_routing
from bridge.relay.factory import process_name
from bridge.relay.shard.internal_topics import ensure_internal_topics
from bridge.relay.shard.ports import RowFilter
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, RelayRole, ReshardingStep

__all__ = ["CursorReset"]

_log = get_logger("bridge.relay")


class CursorReset:
    """The base of commands that reset all cursors, and publish the journal through a filter.

    Relays refuse to run from `_begin` until `_finish`.

    Raises:
        FencedError: relays are running.
        OperatorError: it cannot be determined which events belong in the topics.
        BridgeError: the database or the brokers cannot be read.
    """

    _obeys_start = True
    _marks_late = False

    def __init__(self, config: Config, journal: str, *, needs_old_rows: bool = True) -> None:
        context = JournalContext(config, journal, brokers_of(config), needs_old_rows=needs_old_rows)
        self._context = context
        self._owner = process_name()
        self._context.require_no_running_relays()
        self._cursors = [stored.cursor for stored in self._context.cursors()]
        for cursor in self._cursors:
            require_same_routing(cursor, routing_of(config, journal))
        self._prepare()
        self._start = find_start_point(
            context, self._cursors, context.topics, self._owner, obeys_start=self._obeys_start
        )
        self._shards = self._start.cursor.shards

    def _prepare(self) -> None:
        """Prepare the database before the start point is determined."""

    def _after_reset(self) -> None:
        """Prepare the database once no cursor has its old position."""

    def _begin(self, notes: Mapping[str, bytes]) -> None:
        """Reset and flag every cursor. The notes are committed with the first."""
        config, journal = self._context.config, self._context.name
        self._context.require_no_running_relays()
        ensure_internal_topics(self._context.topics, config, journal, self._shards)
        self._create_deleted_topics()
        for shard in range(self._shards):
            self._commit(shard, self._mark(shard), self._note_records(shard, notes))
        self._after_reset()
        # Reset the outbox's purge checkpoint, now that no cursor needs purged rows.
        with closing(self._open(writes_checkpoint=True)) as reader:
            reader.attach(None)

    def _create_deleted_topics(self) -> None:
        """Give them their former partitions, which the new cursors forget, so that no key moves."""
        topics, names = self._context.topics, self._context.names
        had = {topic.name: topic.partitions for cursor in self._cursors for topic in cursor.topics}
        for name in filter(names.routes_to, sorted(had.keys() - self._start.topic_ids.keys())):
            if topics.defaults.create and had[name] != topics.defaults.partitions:
                topics.create([name], had[name], topics.defaults.settings_of(name))

    def _publish(self, row_filter: RowFilter) -> None:
        change = self._start.cursor.resharding
        if change is None:
            raise ValueError("the start cursor must be marked as re-anchoring")
        step = ReshardingStep(change, row_filter=row_filter, marks_late=self._marks_late)
        role = RelayRole(self._owner, self._shards, until_caught_up=True, step=step)
        factory = KafkaShardFactory(
            self._context.config, self._context.name, self._context.brokers, role, ThreadRuntime()
        )
        factory.prepare()
        for shard in range(self._shards):
            driver = factory.driver(shard)
            driver.run()
            _log.info("reanchored", shard=shard, published=driver.rows)

    def _finish(self, notes: Mapping[str, bytes]) -> None:
        """Remove every cursor's flag. The notes are committed with the last."""
        finish = partial(finish_reanchoring, owner=self._owner)
        for shard in reversed(range(self._shards)):
            self._commit(shard, finish, self._note_records(shard, notes))

    def _commit(
        self, shard: int, change: CursorUpdate, records: Sequence[OutboundRecord] = ()
    ) -> None:
        commit_fenced(self._context, shard, change, records, skip_unidentified=True)

    def _parked_record(self, shard: int, key: bytes, value: bytes) -> OutboundRecord:
        topic = parked_topic_name(self._context.config.app, self._context.name)
        return OutboundRecord(topic, shard, key, value, SEND_TIME, [])

    def _note_records(self, shard: int, notes: Mapping[str, bytes]) -> Sequence[OutboundRecord]:
        own = notes.items() if shard == 0 else ()
        return [self._parked_record(shard, note_key(name), value) for name, value in own]

    def _mark(self, shard: int) -> CursorUpdate:
        start, identity = self._start.cursor, self._fresh_identity(shard)
        initial = replace(start, shard=shard, rows=0)
        return lambda found: begin_reanchoring(
            found or initial, start.position, identity, self._owner, self._start.topic_ids
        )

    def _fresh_identity(self, shard: int) -> JournalIdentity:
        """Return the identity with a new witness, which older copies of the database lack."""
        with closing(self._open(shard, writes_checkpoint=False)) as journal:
            return journal.renew_witness(journal.attach(self._start.cursor).identity)

    def _open(self, shard: int = 0, *, writes_checkpoint: bool) -> JournalReader:
        return self._context.open_probe(shard, writes_checkpoint=writes_checkpoint)
