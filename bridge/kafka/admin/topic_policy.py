"""Decides which topic settings to drop when a managed cluster's policy refuses them."""

from collections.abc import Callable, Collection, Mapping, Sequence

from confluent_kafka import KafkaError

from bridge.errors import SetupError
from bridge.kafka.admin.topic_settings import IN_SYNC, UNCLEAN_ELECTIONS

__all__ = ["accepted_settings", "is_refusal", "optional_settings", "require_accepted"]

_TUNING = frozenset(
    {
        "segment.bytes",
        "segment.ms",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        # The relay reads these back from the topic, and sends no event that they would reject.
        "message.timestamp.type",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
    }
)
"""Settings that can be dropped without losing, duplicating or reordering events."""

_KAFKA_DEFAULTS = {IN_SYNC: "1", UNCLEAN_ELECTIONS: "false"}
"""Settings that a topic inherits under the same name; assumed where brokers hide their own."""


def is_refusal(error: KafkaError) -> bool:
    """Return whether the cluster refused a topic because of its settings."""
    if error.code() == KafkaError.INVALID_CONFIG:
        # Apache Kafka before 3.6 does not know the timestamp limits, and must not be used.
        return "Unknown topic config" not in error.str()
    return bool(error.code() == KafkaError.POLICY_VIOLATION)


def require_accepted(topic: str, error: KafkaError, user_settings: Collection[str]) -> None:
    """Raise `SetupError` if a topic was rejected because of one of the user's settings."""
    rejected = error.code() in (KafkaError.INVALID_CONFIG, KafkaError.POLICY_VIOLATION)
    if rejected and any(name in error.str() for name in user_settings):
        raise SetupError(
            f"Kafka rejects topics.config for topic {topic}: {error.str()}",
            "correct or remove that setting",
            code="topic-settings",
        )


def optional_settings(wanted: Mapping[str, str], brokers: Sequence[Mapping[str, str]]) -> set[str]:
    """Return the tuning settings, and those whose wanted value is every broker's default.

    A tag or dead-letter topic is also created where unclean elections cannot be forbidden: a
    refusal would park its events. The relay then warns of it, as of any existing topic.
    """
    same = {
        name
        for name, default in _KAFKA_DEFAULTS.items()
        if all(found.get(name, default) == wanted.get(name) for found in brokers or [{}])
    }
    if wanted.get("cleanup.policy") != "compact":
        same.add(UNCLEAN_ELECTIONS)
    return (same | _TUNING) & wanted.keys()


def accepted_settings(
    topic: str,
    wanted: Mapping[str, str],
    optional: Collection[str],
    refusal_of: Callable[[Mapping[str, str]], str | None],
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the wanted settings that the cluster accepts, and its reason for each other one.

    Args:
        optional: names of the settings that may be dropped.
        refusal_of: validates a topic with these settings; returns why it would be refused.

    Raises:
        SetupError: the topic is refused even without the optional settings.
    """
    accepted = {name: value for name, value in wanted.items() if name not in optional}
    if (reason := refusal_of(accepted)) is not None:
        needed = ", ".join(f"{name}={value}" for name, value in accepted.items())
        raise SetupError(
            f"Kafka: the cluster's policy refuses topic {topic} with {needed}: {reason}",
            "these settings keep events from being lost: have them allowed, or create the topic "
            "yourself; if the policy is about sizes, change topics.partitions or "
            "topics.replication_factor",
            code="kafka-policy",
        )
    dropped = {}
    for name in (name for name in wanted if name in optional):
        if (reason := refusal_of({**accepted, name: wanted[name]})) is None:
            accepted[name] = wanted[name]
        else:
            dropped[name] = reason
    return accepted, dropped
