"""Creates and validates the relay's internal topics, before the first producer is opened."""

from bridge.config import Config
from bridge.core.plurals import count_of
from bridge.errors import SetupError
from bridge.kafka.admin.topics import (
    KafkaTopics,
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.records.topic_facts import TopicFacts

__all__ = ["ensure_heads_topic", "ensure_internal_topics"]


def ensure_internal_topics(
    topics: KafkaTopics, config: Config, journal: str, shards: int
) -> tuple[TopicFacts, TopicFacts]:
    """Create missing internal topics; return the dead-letter topic and the parked topic.

    Raises:
        SetupError: an existing topic has settings that would lose or misplace records.
    """
    app, defaults = config.app, topics.defaults
    _ensure_compacted(topics, cursor_topic_name(app, journal), "cursors", shards)
    parked = _ensure_compacted(topics, parked_topic_name(app, journal), "parked entities", shards)
    dead_letters = dead_letter_topic_name(app, journal)
    settings = defaults.dead_letter_settings(copies=config.journals[journal].is_outbox_from_log)
    return topics.ensure([dead_letters], settings)[dead_letters], parked


def ensure_heads_topic(
    topics: KafkaTopics, app: str, journal: str, partitions: int, shards: int
) -> TopicFacts:
    """Return the heads topic, creating it with `partitions` partitions if it is missing.

    Raises:
        SetupError: its settings would lose records, or `shards` does not divide its partitions, so
            that some would have two writers.
    """
    name = heads_topic_name(app, journal)
    facts = _ensure_compacted(topics, name, "heads", shards, partitions)
    if facts.partitions % shards:
        counted = count_of(facts.partitions, "partition")
        raise SetupError(
            f"topic {facts.name} has {counted}, which {shards} shards do not divide",
            "set relay.shards to an N that does, and run `bridge cursors reshard --shards N`",
            code="topic-settings",
        )
    return facts


def _ensure_compacted(
    topics: KafkaTopics, name: str, what: str, shards: int, partitions: int | None = None
) -> TopicFacts:
    """Validate a compacted topic, or create it with `partitions` (default: one per shard)."""
    found = topics.facts_and_settings([name]).get(name)
    if found is None:
        topics.create([name], partitions or shards, topics.defaults.compacted_settings)
        return topics.facts([name])[name]
    facts, _ = found
    policy = facts.cleanup_policy
    if policy != "compact" or facts.partitions < shards:
        counted = count_of(facts.partitions, "partition")
        raise SetupError(
            f"topic {name} has cleanup.policy={policy} and {counted}, {what} need `compact` and "
            f"{shards}",
            f"run `bridge cursors reshard --shards {shards}`"
            if policy == "compact"
            else "set cleanup.policy=compact",
            code="topic-settings",
        )
    return facts
