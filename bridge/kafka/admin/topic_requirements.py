"""The requirements on existing topics, which relays and `bridge check` share."""

from bridge.envelope.records import TopicFacts
from bridge.errors import SetupError

__all__ = ["missing_topic", "require_compacted", "require_not_compacted", "uneven_partitions"]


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
    return (
        f"topic {topic.name} has {topic.partitions} partitions, which relay.shards={shards} "
        "does not divide"
    )
