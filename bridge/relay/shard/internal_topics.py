"""Topics that a relay keeps for itself: there before its first producer, with what they need."""

from bridge.envelope.records import TopicFacts
from bridge.errors import SetupError
from bridge.kafka.admin.topics import (
    COMPACTED_TOPIC_CONFIG,
    KafkaTopics,
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)

__all__ = ["ensure_heads_topic", "ensure_internal_topics"]


def ensure_internal_topics(
    topics: KafkaTopics, app: str, journal: str, shards: int
) -> tuple[TopicFacts, TopicFacts]:
    """The topics of dead letters and of parked entities; missing ones are created first.

    Raises:
        SetupError: one exists with settings under which its records vanish or are misplaced.
    """
    _ensure_compacted(topics, cursor_topic_name(app, journal), "cursors", shards)
    parked = _ensure_compacted(topics, parked_topic_name(app, journal), "parked entities", shards)
    dead_letters = dead_letter_topic_name(app, journal)
    return topics.ensure([dead_letters])[dead_letters], parked


def ensure_heads_topic(
    topics: KafkaTopics, app: str, journal: str, partitions: int, shards: int
) -> TopicFacts:
    """The topic of published heads, created with so many partitions if it is missing.

    Raises:
        SetupError: as above; or the shards do not divide its partitions: some would have two
            writers.
    """
    name = heads_topic_name(app, journal)
    facts = _ensure_compacted(topics, name, "heads", shards, partitions)
    if facts.partitions % shards:
        raise SetupError(
            f"topic {facts.name} has {facts.partitions} partitions, which {shards} shards do not "
            "divide",
            "`bridge cursors reshard` back to a number of shards that does",
            code="topic-settings",
        )
    return facts


def _ensure_compacted(
    topics: KafkaTopics, name: str, what: str, shards: int, partitions: int | None = None
) -> TopicFacts:
    """Facts of a compacted topic; a missing one gets a partition for each shard, or so many."""
    found = topics.facts_and_settings([name]).get(name)
    if found is None:
        topics.create([name], partitions or shards, COMPACTED_TOPIC_CONFIG)
        return topics.facts([name])[name]
    facts, _ = found
    policy = facts.cleanup_policy
    if policy != "compact" or facts.partitions < shards:
        raise SetupError(
            f"topic {name} has cleanup.policy={policy} and {facts.partitions} partitions, {what} "
            f"need `compact` and {shards}",
            "set cleanup.policy=compact; `bridge cursors reshard` changes the number of shards",
            code="topic-settings",
        )
    return facts
