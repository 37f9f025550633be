"""What recovery needs to know about a shard."""

from dataclasses import dataclass

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.kafka.client.offsets import PartitionId
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import is_request
from bridge.records.topic_names import matches_any
from bridge.records.transactions import source_of

__all__ = ["ShardScope"]


@dataclass(frozen=True, slots=True)
class ShardScope:
    """A shard, its journal's internal topics, and the limits of its transactions.

    Attributes:
        source: the journal's ``ce_source``.
        heads: the heads topic, if it is to be recovered even before a cursor names it.
        compacted: globs of the names of the compacted tag topics.
    """

    shard: Shard
    source: str
    cursor_topic: str
    parked_topic: str
    dead_letter_topic: str
    heads_topic: str
    limits: BatchLimits
    heads: TopicIdentity | None = None
    compacted: tuple[str, ...] = ()

    @property
    def cursor_partition(self) -> PartitionId:
        """The shard's partition of the cursor topic."""
        return self.cursor_topic, self.shard.number

    @property
    def parked_partition(self) -> PartitionId:
        """The shard's partition of the parked topic."""
        return self.parked_topic, self.shard.number

    def is_internal(self, topic: str) -> bool:
        """Return whether the topic is the journal's own, which no other service writes to."""
        state_topics = (self.cursor_topic, self.parked_topic, self.heads_topic)
        return topic == self.dead_letter_topic or topic in state_topics

    def is_compacted(self, topic: str) -> bool:
        """Return whether it is one of the journal's state topics, or a compacted tag topic."""
        if self.is_internal(topic):
            return topic != self.dead_letter_topic
        return matches_any(topic, self.compacted)

    def may_be_own(self, record: OutboundRecord, source: bytes | None = None) -> bool:
        """Return whether a transaction of the shard may have written a record.

        That includes another producer's copy of such a record.

        Args:
            source: that of the transaction's first record, if it is known.
        """
        if record.topic == self.parked_topic:  # commands write requests without a transaction
            return not is_request(record.key, record.value)
        return self.is_internal(record.topic) or source_of(record) == (
            source or self.source.encode()
        )
