"""What the relay needs to know of a topic before it sends to it."""

from dataclasses import dataclass

__all__ = ["TopicFacts", "unlimited_topic"]

_INT64_MAX = 2**63 - 1


@dataclass(frozen=True, slots=True)
class TopicFacts:
    """The metadata and settings of a topic that the relay needs before it sends to it.

    Attributes:
        topic_id: Kafka's topic id, which changes if the topic is recreated.
        max_message_bytes: the broker's limit for a record batch.
        retention_ms, retention_bytes: -1 means forever.
        timestamp_before_max_ms, timestamp_after_max_ms: how far a record's timestamp may be from
            the broker's clock.
        append_time: the topic uses LogAppendTime, so no limit on timestamps applies.
        cleanup_policy: ``delete``, ``compact`` or both.
        replicas: of the partition with the fewest; 0 if unknown.
        min_in_sync: ``min.insync.replicas``; None if the cluster hides it.
        unclean_elections: a replica that is not in sync may become the leader.
    """

    name: str
    topic_id: str
    partitions: int
    max_message_bytes: int
    retention_ms: int
    timestamp_before_max_ms: int
    timestamp_after_max_ms: int
    append_time: bool
    cleanup_policy: str = "delete"
    retention_bytes: int = -1
    replicas: int = 0
    min_in_sync: int | None = None
    unclean_elections: bool = False

    @property
    def limits_time(self) -> bool:
        """Whether the topic rejects or deletes records because of their timestamp."""
        unlimited = min(self.timestamp_before_max_ms, self.timestamp_after_max_ms) >= _INT64_MAX
        return not self.append_time and (self.retention_ms >= 0 or not unlimited)

    def refusal(self, timestamp_ms: int, now_ms: int) -> str | None:
        """Return why the topic would reject or delete a record with this timestamp, or None."""
        if self.append_time:
            return None
        age_ms = now_ms - timestamp_ms
        if 0 <= self.retention_ms < age_ms:
            return f"its time is older than retention.ms={self.retention_ms}: it would be deleted"
        if age_ms > self.timestamp_before_max_ms:
            limit = self.timestamp_before_max_ms
            return f"its time is older than message.timestamp.before.max.ms={limit} allows"
        if -age_ms > self.timestamp_after_max_ms:
            limit = self.timestamp_after_max_ms
            return f"its time is further ahead than message.timestamp.after.max.ms={limit} allows"
        return None


def unlimited_topic(name: str, partitions: int = 1) -> TopicFacts:
    """Return the facts of a topic that accepts any record, to encode rows for a comparison."""
    return TopicFacts(name, "", partitions, 2**31 - 1, -1, _INT64_MAX, _INT64_MAX, append_time=True)
