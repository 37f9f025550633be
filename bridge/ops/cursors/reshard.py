"""`bridge cursors reshard`: execute a plan of `bridge.core.relay.resharding`."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import CursorUpdate, commit_fenced
from bridge.config import Config
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import Position
from bridge.core.plurals import count_of
from bridge.core.relay.resharding import (
    ReshardPlan,
    alignment_position,
    final_cursor,
    merged_topics,
    plan_reshard,
)
from bridge.errors import OperatorError, SetupError
from bridge.kafka.admin.topics import cursor_topic_name, parked_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import parked_store, routing_of
from bridge.logs import get_logger
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.parked_resharding import copies_for_shard, tombstones_for_moved
from bridge.records.routing import require_same_routing
from bridge.relay.factory import process_name
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, RelayRole, ReshardingStep

__all__ = ["Resharder"]

_log = get_logger("bridge.relay")


class Resharder:
    """Changes the number of shards of a journal.

    Args:
        shards: the new number.

    Attributes:
        plan: the remaining work.

    Raises:
        OperatorError: there is no cursor yet, or another change is unfinished.
        BridgeError: the brokers cannot be reached.
    """

    def __init__(self, config: Config, journal: str, shards: int) -> None:
        self._context = JournalContext(config, journal, brokers_of(config))
        self._shards = shards
        self._owner = process_name()
        self._cursor_topic = cursor_topic_name(config.app, journal)
        self._parked_topic = parked_topic_name(config.app, journal)
        self.plan = self._read_plan()

    def run(self) -> None:
        """Execute the remaining steps.

        Raises:
            FencedError: relays are running.
            BridgeError: a step failed; running it again resumes there.
        """
        self._context.require_no_running_relays()
        self.plan = self._read_plan()  # the relays may have published until now
        self._require_even_topics()
        for cursor in self.plan.old.values():
            require_same_routing(cursor, routing_of(self._context.config, self._context.name))
        if self.plan.is_done:
            return
        position = self._aligned_position() if self.plan.finished else self._align()
        for topic in (self._cursor_topic, self._parked_topic):
            if self._context.topics.partition_count(topic) < self._shards:
                self._context.topics.grow(topic, self._shards)
        self._move(position)
        self._finish(position)
        self.plan = self._read_plan()

    def _align(self) -> Position:
        for shard in sorted(self.plan.old.keys() - self.plan.marked):
            self._commit(shard, self._marked)
        self.plan = self._read_plan()
        position, before = alignment_position(self.plan.old.values()), self.plan.change.before
        step = ReshardingStep(self.plan.change, position)
        role = RelayRole(self._owner, before, until_caught_up=True, step=step)
        factory = KafkaShardFactory(
            self._context.config, self._context.name, self._context.brokers, role, ThreadRuntime()
        )
        factory.prepare()
        for shard in range(before):
            _log.info("aligning", shard=shard, until=str(position))
            factory.driver(shard).run()
            self._commit(shard, lambda cursor: replace(self._marked(cursor), position=position))
        self.plan = self._read_plan()
        return position

    def _aligned_position(self) -> Position:
        """Return the old shards' common position. They were aligned, since a shard has finished."""
        return next(c.position for n, c in self.plan.old.items() if n in self.plan.marked)

    def _move(self, position: Position) -> None:
        template, topics = next(iter(self.plan.old.values())), merged_topics(self.plan)
        ledgers = self._ledgers()
        for shard in self.plan.unfinished:
            others = [ledger for number, ledger in ledgers.items() if number != shard]
            own = self.plan.old.get(shard, replace(template, shard=shard, rows=0))
            cursor = self._marked(replace(own, position=position, topics=topics))
            records = list(copies_for_shard(self._parked_topic, shard, self._shards, others))
            self._commit(shard, _becomes(cursor), records)
        self.plan = self._read_plan()

    def _finish(self, position: Position) -> None:
        ledgers = self._ledgers()
        # Old shards last, and shard 0 the very last: a resumed run needs one of their cursors.
        for shard in sorted(self.plan.unfinished, reverse=True):
            cursor = final_cursor(self.plan, shard, position, self._identity(shard), self._owner)
            ledger = ledgers.get(shard, ParkedLedger())
            records = list(tombstones_for_moved(self._parked_topic, shard, self._shards, ledger))
            self._commit(shard, partial(self._final, cursor), records)
            _log.info("resharded", shard=shard, shards=self._shards)

    def _marked(self, cursor: Cursor | None) -> Cursor:
        if cursor is None:
            raise self._concurrent_change()
        # The parked topic may gain partitions; relays record it again when they next use it.
        topics = tuple(topic for topic in cursor.topics if topic.name != self._parked_topic)
        return replace(cursor, owner=self._owner, topics=topics, resharding=self.plan.change)

    def _final(self, final: Cursor, found: Cursor | None) -> Cursor:
        if found is None or found.resharding != self.plan.change:
            raise self._concurrent_change()
        return final

    def _commit(
        self, shard: int, change: CursorUpdate, records: Sequence[OutboundRecord] = ()
    ) -> None:
        commit_fenced(self._context, shard, change, records)

    def _read_plan(self) -> ReshardPlan:
        shards = range(self._context.topics.partition_count(self._cursor_topic))
        stores = map(self._context.cursor_store, shards)
        cursors = [cursor for store in stores if (cursor := store.latest()) is not None]
        if not cursors:
            raise OperatorError(
                f"journal {self._context.name}: no relay has committed yet; nothing to reshard",
                f"set relay.shards={self._shards}; if topic {self._cursor_topic} is there, delete "
                "it first",
                code="command-refused",
            )
        return plan_reshard(self._context.name, cursors, self._shards)

    def _ledgers(self) -> dict[int, ParkedLedger]:
        """Return the parked state by partition."""
        shards = range(self._context.topics.partition_count(self._parked_topic))
        stores = (parked_store(self._context.config, self._context.name, shard) for shard in shards)
        return dict(enumerate(store.read() for store in stores))

    def _identity(self, shard: int) -> JournalIdentity:
        """Return the database identity with this shard's witness."""
        with closing(self._context.open_probe(shard)) as journal:
            return journal.attach(None).identity

    def _require_even_topics(self) -> None:
        dead_letters = self._context.dead_letter_topic
        names = {dead_letters, *(topic.name for topic in merged_topics(self.plan))}
        found = self._context.topics.facts(sorted(names - {self._parked_topic}))
        for facts in found.values():
            if facts.partitions % self._shards:
                partitions = count_of(facts.partitions, "partition")
                raise SetupError(
                    f"topic {facts.name} has {partitions}, which {self._shards} shards do not "
                    "divide: two of them would write to one partition",
                    "choose a number of shards that divides the partitions of every topic",
                    code="topic-settings",
                )

    def _concurrent_change(self) -> OperatorError:
        return OperatorError(
            f"journal {self._context.name}: its cursors changed while this command ran",
            "make sure that no relay and no other command is running, then run it again",
            code="command-refused",
        )


def _becomes(cursor: Cursor) -> CursorUpdate:
    return lambda _: cursor
