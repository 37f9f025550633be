"""The settings with which topics are created."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from bridge.envelope.topic_names import matches_any

__all__ = [
    "COMPACTED_TAG_TOPIC_CONFIG",
    "COMPACTED_TOPIC_CONFIG",
    "IN_SYNC",
    "NO_LIMIT_MS",
    "TAG_TOPIC_CONFIG",
    "UNCLEAN_ELECTIONS",
    "TopicDefaults",
    "in_sync_settings",
]

NO_LIMIT_MS = 2**63 - 1
_FOREVER = str(NO_LIMIT_MS)
IN_SYNC = "min.insync.replicas"
UNCLEAN_ELECTIONS = "unclean.leader.election.enable"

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


@dataclass(frozen=True, slots=True)
class TopicDefaults:
    """How new topics are created.

    Attributes:
        replication_factor: -1 means the broker's default.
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

    def settings_of(self, topic: str) -> dict[str, str]:
        """Return the settings of one tag topic."""
        if not matches_any(topic, self.compacted):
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


def in_sync_settings(replicas: int) -> dict[str, str]:
    """Require two in-sync replicas if there are three or more; else keep the broker's default."""
    return {IN_SYNC: "2"} if replicas >= 3 else {}
