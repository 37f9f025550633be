"""The requirements on existing topics, which relays and `bridge check` share.

They only warn of settings that can lose acknowledged records, because the cluster may not allow
anything better.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from bridge.core.plurals import count_of
from bridge.errors import BridgeError, SetupError
from bridge.kafka.admin.topic_settings import IN_SYNC, UNCLEAN_ELECTIONS, in_sync_settings
from bridge.logs import get_logger
from bridge.records.topic_facts import TopicFacts

__all__ = [
    "RiskLog",
    "missing_topic",
    "require_compacted",
    "require_not_compacted",
    "topic_risks",
    "uneven_partitions",
]


_log = get_logger("bridge.kafka")

_REASSIGN = "with `kafka-reassign-partitions.sh`"


def missing_topic(name: str) -> SetupError:
    """Return the error for a topic that is needed, but that relays may not create."""
    return SetupError(
        f"topics.create is false, and topic {name} does not exist",
        "create it with the settings that `bridge topics plan` prints",
        code="topic-missing",
    )


def require_not_compacted(topic: TopicFacts) -> None:
    """Raise `SetupError` for a tag topic that keeps only the last record of each key."""
    if "compact" in topic.cleanup_policy:
        raise SetupError(
            f"topic {topic.name} is compacted: all but the last event of each entity would be lost",
            f"set cleanup.policy=delete; or, if each event holds its key's whole state, add "
            f"{topic.name} to topics.compacted",
            code="topic-settings",
        )


def require_compacted(topic: TopicFacts) -> None:
    """Raise `SetupError` for a topic of cursors, heads or parked entities whose records expire."""
    if topic.cleanup_policy != "compact":
        raise SetupError(
            f"topic {topic.name} has cleanup.policy={topic.cleanup_policy}: the relay's state in "
            "it can be deleted",
            "set cleanup.policy=compact, and nothing else",
            code="topic-settings",
        )


def uneven_partitions(topic: TopicFacts, shards: int) -> str | None:
    """Return why two shards would share a partition of a tag topic; None if they would not."""
    if topic.partitions % shards == 0:
        return None
    partitions = count_of(topic.partitions, "partition")
    return f"topic {topic.name} has {partitions}, which relay.shards={shards} does not divide"


class TopicRisk(NamedTuple):
    """A way to lose records, and how to remove it."""

    what: str
    hint: str


def topic_risks(
    topic: TopicFacts, count_brokers: Callable[[], int], *, only_copies: bool = False
) -> Iterator[TopicRisk]:
    """Yield each setting of a topic that can lose acknowledged records.

    Args:
        count_brokers: called only for a topic with a single replica.
        only_copies: it is a dead-letter topic that may hold the only copies of events.
    """
    has = f"topic {topic.name} has"
    if topic.unclean_elections:
        yield TopicRisk(
            f"{has} {UNCLEAN_ELECTIONS}=true: a replica that lacks acknowledged records can "
            "become the leader",
            _set(f"{UNCLEAN_ELECTIONS}=false"),
        )
    if topic.replicas > 1 and topic.min_in_sync == 1:
        hint = _set(f"{IN_SYNC}=2")
        if not in_sync_settings(topic.replicas):  # each restart of a broker would block writes
            hint = f"add a third replica {_REASSIGN}, then {hint}"
        yield TopicRisk(
            f"{has} {IN_SYNC}=1 with {topic.replicas} replicas: records can be acknowledged "
            "while only one broker has them",
            hint,
        )
    if only_copies:
        limits = {
            "retention.ms": (str(topic.retention_ms), "-1"),
            "retention.bytes": (str(topic.retention_bytes), "-1"),
            "cleanup.policy": (topic.cleanup_policy, "delete"),
        }
        for name, (value, safe) in limits.items():
            if value != safe:
                yield TopicRisk(
                    f"dead-letter {has} {name}={value}: the only copies of parked events can be "
                    "deleted, and the relay stops instead of parking an event",
                    _set(f"{name}={safe}"),
                )
    if topic.replicas == 1 and (brokers := count_brokers()) > 1:
        yield TopicRisk(
            f"{has} a single replica on a cluster of {brokers} brokers: a crash of its broker "
            "can lose acknowledged records",
            f"add replicas {_REASSIGN}",
        )


def _set(setting: str) -> str:
    # Not `topics.config`, which leaves existing topics as they are.
    return f"set {setting} on the topic, for example with `kafka-configs.sh --alter`"


class RiskLog:
    """Logs each risk of a journal's topics once.

    Args:
        copies_topic: the dead-letter topic, if it may hold the only copies of events.
    """

    def __init__(self, count_brokers: Callable[[], int], copies_topic: str | None) -> None:
        self._count_brokers = cache(count_brokers)
        self._copies_topic = copies_topic
        self._logged: set[TopicRisk] = set()

    def note(self, topic: TopicFacts) -> None:
        """Log the topic's new risks."""
        only_copies = topic.name == self._copies_topic
        with suppress(BridgeError):  # the next topic check counts the brokers again
            for risk in topic_risks(topic, self._count_brokers, only_copies=only_copies):
                if risk not in self._logged:
                    self._logged.add(risk)
                    _log.warning("topic_unsafe", topic=topic.name, why=risk.what, hint=risk.hint)
