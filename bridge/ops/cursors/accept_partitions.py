"""`bridge topics accept-partitions`: write higher partition counts into a journal's cursors."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import fencing, on_new_producers
from bridge.config import Config
from bridge.core.model.cursor import Cursor, PartitionSwitch, TopicIdentity
from bridge.core.model.partition_history import switched
from bridge.core.model.sharding import Shard
from bridge.core.plurals import count_of
from bridge.core.relay.effects import Failed
from bridge.core.relay.resharding import unfinished
from bridge.errors import SetupError, UnavailableError
from bridge.kafka.admin.topic_identity import require_acceptable_topic
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.records.topic_facts import TopicFacts
from bridge.relay.factory import process_name
from bridge.relay.shard.transactions.recovery import TransactionRecovery

__all__ = ["Growth", "PartitionUpdater"]

_FORMER_RECORDS_HINT = (
    "once the partitions are accepted, let the application write every key's state again, and "
    "wait until all consumers have read that. Then set `retention.ms=-1,cleanup.policy=[compact,"
    "delete]` on the topic, delete the records below the switch offsets with "
    "kafka-delete-records.sh, and set `cleanup.policy=compact` again"
)


class Growth(NamedTuple):
    """A topic that has more partitions than some cursor knows."""

    topic: str
    before: int
    after: int


class PartitionUpdater:
    """Compares the topics of a journal with its cursors.

    Each shard switches in one transaction, independently of the others: no entity changes its
    shard. So an interrupted run leaves a valid state, and the next run does the rest.

    Attributes:
        grown: the changes to accept.

    Raises:
        SetupError: the number of shards does not divide a new partition count.
        OperatorError: a topic has changed in a way that cannot be accepted.
        BridgeError: the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._context = JournalContext(config, journal, brokers_of(config))
        self._parked_topic = parked_topic_name(config.app, journal)
        self._cursors = [stored.cursor for stored in self._context.cursors()]
        self.grown = sorted(
            {grown_topic for cursor in self._cursors for grown_topic in self._growth(cursor)}
        )
        changes = {cursor.resharding for cursor in self._cursors}
        for change in changes:
            # Old and new shards may not cover all partitions.
            if self.grown and change and not change.reanchors and len(changes) > 1:
                raise unfinished(journal, change)

    def warnings(self) -> Iterator[tuple[str, str]]:
        """Yield the consequence and its remedy for each compacted topic that has grown."""
        grown_topics = sorted({growth.topic for growth in self.grown})
        for topic in filter(self._context.names.is_compacted, grown_topics):
            what = (
                f"topic {topic} is compacted: a key that moves keeps a record in its former "
                "partition, which no later record or tombstone replaces. A consumer that starts "
                "from the beginning can end on that old state"
            )
            yield what, _FORMER_RECORDS_HINT

    def run(self) -> Iterator[tuple[str, PartitionSwitch]]:
        """Commit the cursors that need it; yield each topic and switch once it is committed.

        Raises:
            FencedError: relays are running.
        """
        self._context.require_no_running_relays()
        for cursor in self._cursors:
            yield from self._switch(Shard(cursor.shard, cursor.shards)).items()

    def _growth(self, cursor: Cursor) -> list[Growth]:
        found = self._context.topics.facts(topic.name for topic in cursor.topics)
        grown = []
        for stored in cursor.topics:
            facts = found.get(stored.name)
            # Re-anchoring repairs a deleted or restored topic, but only with the known count.
            if facts is not None and facts.partitions != stored.partitions:
                require_acceptable_topic(stored, facts)
                self._require_even(facts, cursor.shards)
                grown.append(Growth(stored.name, stored.partitions, facts.partitions))
        return grown

    def _require_even(self, topic: TopicFacts, shards: int) -> None:
        if topic.partitions % shards and topic.name != self._parked_topic:
            partitions = count_of(topic.partitions, "partition")
            raise SetupError(
                f"topic {topic.name} has {partitions}, which {shards} shards do not divide: two "
                "of them would write to one partition",
                f"raise its partition count to {topic.partitions + -topic.partitions % shards}, "
                "then run this again",
                code="topic-settings",
            )

    def _switch(self, shard: Shard) -> Mapping[str, PartitionSwitch]:
        with fencing(self._context, shard) as recovery:
            return on_new_producers(recovery, partial(self._commit, recovery))

    def _commit(self, recovery: TransactionRecovery) -> dict[str, PartitionSwitch] | Failed:
        """Recover first, so that no record with the old count follows the switch."""
        tails, shard = KafkaTails(self._context.brokers.settings), recovery.scope.shard
        recovered = recovery.recover()
        if isinstance(recovered, Failed):
            return recovered
        cursor = recovered.cursor
        if cursor is None or not (grown := self._growth(cursor)):
            return {}
        topics = {topic.name: topic for topic in cursor.topics}
        now = [replace(topics[change.topic], partitions=change.after) for change in grown]
        if failure := recovery.ensure_no_open_transaction(now):
            return failure
        for topic in now:
            ends = _ends(tails, shard, topic)
            topics[topic.name] = switched(topics[topic.name], topic.partitions, ends)
        accepted = replace(cursor, owner=process_name(), topics=tuple(topics.values()))
        failure = recovery.writer.begin() or recovery.writer.commit(accepted)
        return failure or {topic.name: topics[topic.name].switches[-1] for topic in now}


def _ends(tails: KafkaTails, shard: Shard, topic: TopicIdentity) -> dict[int, int]:
    """Return the high watermarks of all of the shard's partitions."""
    partitions = shard.partitions([topic])
    ends = tails.ends(partitions)
    if len(ends) < len(partitions):
        raise UnavailableError(
            f"Kafka: not all partitions of topic {topic.name} are available yet",
            "run this again",
            code="kafka-unavailable",
        )
    return {partition: end.end for (_, partition), end in ends.items()}
