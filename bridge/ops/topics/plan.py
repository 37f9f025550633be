"""Lists the topics that relays would create, without connecting to Kafka."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass

from bridge.config import Config
from bridge.journals.registry import open_health
from bridge.kafka.admin.topic_settings import in_sync_settings
from bridge.kafka.admin.topics import (
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.kafka.factory import literal_tags, topic_defaults, topic_names

__all__ = ["TAG_ROWS", "PlannedTopic", "planned_topics", "sampled_tags"]

TAG_ROWS = 100_000
"""Rows sampled for their tags; scanning a large journal would take too long."""


@dataclass(frozen=True, slots=True)
class PlannedTopic:
    """A topic to create; `replication_factor` None means the brokers' default."""

    name: str
    partitions: int
    replication_factor: int | None
    settings: Mapping[str, str]


def sampled_tags(config: Config, journal: str) -> Sequence[str]:
    """Return the tags of a sample of the journal's rows."""
    with closing(open_health(config, journal)) as health:
        return health.tags(TAG_ROWS, 10 * config.topics.max_topics)


def planned_topics(config: Config, journal: str, tags: Iterable[str]) -> list[PlannedTopic]:
    """Return the internal topics, then those of `tags` and of the tags in the configuration."""
    defaults, app = topic_defaults(config), config.app
    replicas = defaults.replication_factor

    def topic(name: str, partitions: int, settings: Mapping[str, str]) -> PlannedTopic:
        settings = {**in_sync_settings(replicas), **settings}
        return PlannedTopic(name, partitions, replicas if replicas > 0 else None, settings)

    compacted = {
        cursor_topic_name(app, journal): config.relay.shards,
        parked_topic_name(app, journal): config.relay.shards,
    }
    if not config.journals[journal].capabilities.has_commit_order:
        compacted[heads_topic_name(app, journal)] = defaults.partitions
    names = topic_names(config, journal)
    routed = names.of_tags((*literal_tags(config, journal), *tags))
    owned = sorted(name for name in routed if not names.other_owner(name))
    return [
        *(topic(name, count, defaults.compacted_settings) for name, count in compacted.items()),
        *(
            topic(name, defaults.partitions, defaults.tag_settings)
            for name in (dead_letter_topic_name(app, journal), *owned)
        ),
    ]
