"""The settings of new topics, and which to drop when a managed cluster's policy refuses them."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from confluent_kafka import KafkaError

from bridge.errors import SetupError
from bridge.records.topic_names import matches_any

__all__ = [
    "COMPACTED_TAG_TOPIC_CONFIG",
    "COMPACTED_TOPIC_CONFIG",
    "IN_SYNC",
    "NO_LIMIT_MS",
    "SAFE_REPLICAS",
    "TAG_TOPIC_CONFIG",
    "UNCLEAN_ELECTIONS",
    "TopicDefaults",
    "accepted_settings",
    "in_sync_settings",
    "is_refusal",
    "optional_settings",
    "require_accepted",
]

NO_LIMIT_MS = 2**63 - 1
_FOREVER = str(NO_LIMIT_MS)
IN_SYNC = "min.insync.replicas"
UNCLEAN_ELECTIONS = "unclean.leader.election.enable"

SAFE_REPLICAS = 3
"""With so many, two brokers have each record, and a third may be down."""

TAG_TOPIC_CONFIG = {
    "cleanup.policy": "delete",
    # The topic is the log that projections are rebuilt from.
    "retention.ms": "-1",
    "retention.bytes": "-1",
    # Timestamps are event times: old ones would roll segments early, distant ones be rejected.
    "segment.ms": _FOREVER,
    "message.timestamp.type": "CreateTime",
    "message.timestamp.after.max.ms": _FOREVER,
    "message.timestamp.before.max.ms": _FOREVER,
    # Such an election drops committed records, while the cursor stays. Amazon MSK allows it.
    UNCLEAN_ELECTIONS: "false",
}

COMPACTED_TAG_TOPIC_CONFIG = {
    "cleanup.policy": "compact",
    "segment.ms": "604800000",  # the cleaner spares the newest segment, so that must roll
    # The cleaner removes aborted records, which recovery needs after a missing marker.
    "min.compaction.lag.ms": "3600000",
}

COMPACTED_TOPIC_CONFIG = {
    "cleanup.policy": "compact",
    "segment.bytes": str(16 * 1024 * 1024),
    "segment.ms": "600000",
    "min.cleanable.dirty.ratio": "0.1",
    UNCLEAN_ELECTIONS: "false",
}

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


@dataclass(frozen=True, slots=True)
class TopicDefaults:
    """How new topics are created.

    Attributes:
        replication_factor: -1 chooses by the cluster.
        config: the user's settings, which override bridge's and are never dropped.
        create: whether missing topics may be created at all.
        compacted: globs of the names of the compacted tag topics.
    """

    partitions: int
    replication_factor: int
    config: Mapping[str, str] = field(default_factory=dict)
    create: bool = True
    compacted: tuple[str, ...] = ()

    @property
    def tag_settings(self) -> dict[str, str]:
        """The settings of tag topics."""
        settings = dict(TAG_TOPIC_CONFIG)
        if self.config.get("retention.ms", "-1") != "-1":
            del settings["segment.ms"]  # retention deletes whole segments, so they must roll
        return {**settings, **self.config}

    def is_compacted(self, topic: str) -> bool:
        """Return whether a tag topic is created with compaction."""
        return matches_any(topic, self.compacted)

    def settings_of(self, topic: str) -> dict[str, str]:
        """Return the settings of one tag topic."""
        if not self.is_compacted(topic):
            return self.tag_settings
        settings = {**TAG_TOPIC_CONFIG, **COMPACTED_TAG_TOPIC_CONFIG}
        if "max.compaction.lag.ms" in self.config:  # Kafka refuses a maximum below the minimum
            del settings["min.compaction.lag.ms"]
        return {**settings, **self.config, "cleanup.policy": "compact"}

    def dead_letter_settings(self, *, copies: bool) -> dict[str, str]:
        """Return those of tag topics; without retention if it holds the only `copies` of events."""
        forever = {"retention.ms": "-1", "retention.bytes": "-1"}
        return self.tag_settings | (forever if copies else {})

    @property
    def compacted_settings(self) -> dict[str, str]:
        """The settings of state topics. Retention or size limits could lose the relay's state."""
        in_sync = {IN_SYNC: self.config[IN_SYNC]} if IN_SYNC in self.config else {}
        return {**COMPACTED_TOPIC_CONFIG, **in_sync}


def in_sync_settings(replicas: int, brokers_default: int = 0) -> dict[str, str]:
    """Require two in-sync replicas of three or more, or as many as the brokers' higher default.

    With fewer replicas the default stands: two would block writes during each restart of a broker.
    """
    if replicas < SAFE_REPLICAS:
        return {}
    return {IN_SYNC: str(min(replicas, max(2, brokers_default)))}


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
