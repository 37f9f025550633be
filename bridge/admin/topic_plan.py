"""List the topics that relays would create, as input for the tools that create them.

Nothing here connects to Kafka.
"""

import hashlib
import json
import re
import shlex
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

__all__ = ["TAG_ROWS", "kafka_topics_script", "planned_topics", "sampled_tags", "strimzi_topics"]

TAG_ROWS = 100_000
"""Rows sampled for their tags; scanning a large journal would take too long."""

_LABEL = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_RESOURCE_NAME = re.compile(rf"{_LABEL}(\.{_LABEL})*")
"""Kubernetes names are RFC 1123 subdomains. Their limit of 253 characters exceeds Kafka's."""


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
    letters = defaults.dead_letter_settings(copies=config.journals[journal].is_outbox_from_log)
    return [
        *(topic(name, count, defaults.compacted_settings) for name, count in compacted.items()),
        topic(dead_letter_topic_name(app, journal), defaults.partitions, letters),
        *(topic(name, defaults.partitions, defaults.settings_of(name)) for name in owned),
    ]


def kafka_topics_script(topics: Iterable[PlannedTopic], bootstrap_servers: str) -> str:
    """Return a shell script of ``kafka-topics.sh`` calls, which leaves existing topics alone."""
    lines = [
        "#!/bin/sh",
        "# Arguments go to kafka-topics.sh, for example: --command-config admin.properties",
        "set -e",
    ]
    create = shlex.join(["--bootstrap-server", bootstrap_servers, "--create", "--if-not-exists"])
    for topic in topics:
        options = [f"--topic={topic.name}", "--partitions", str(topic.partitions)]
        if topic.replication_factor is not None:
            options += ["--replication-factor", str(topic.replication_factor)]
        settings = (shlex.join(["--config", f"{k}={v}"]) for k, v in topic.settings.items())
        call = [f'kafka-topics.sh {create} "$@"', shlex.join(options), *settings]
        lines.append(" \\\n  ".join(call))
    return "\n".join(lines)


def strimzi_topics(topics: Iterable[PlannedTopic], cluster: str, api_version: str) -> str:
    """Return one KafkaTopic document per topic, for the Kafka resource named `cluster`."""
    return "\n".join(_kafka_topic(topic, cluster, api_version) for topic in topics)


def _kafka_topic(topic: PlannedTopic, cluster: str, api_version: str) -> str:
    lines = [
        "---",
        f"apiVersion: kafka.strimzi.io/{api_version}",
        "kind: KafkaTopic",
        "metadata:",
        f"  name: {json.dumps(_resource_name(topic.name))}",
        "  labels:",
        f"    strimzi.io/cluster: {json.dumps(cluster)}",
        "spec:",
        f"  topicName: {json.dumps(topic.name)}",
        f"  partitions: {topic.partitions}",
    ]
    if topic.replication_factor is not None:
        lines.append(f"  replicas: {topic.replication_factor}")
    # Quoted values: tools that read JSON numbers as doubles would round 2^63 - 1.
    lines += ["  config:", *(f"    {k}: {json.dumps(v)}" for k, v in topic.settings.items())]
    return "\n".join(lines)


def _resource_name(topic: str) -> str:
    """Return the topic's name if Kubernetes accepts it, else a legal one that stays distinct."""
    if _RESOURCE_NAME.fullmatch(topic):
        return topic
    words = "-".join(re.findall("[a-z0-9]+", topic.lower()))[:200]
    return f"{words}-{hashlib.sha256(topic.encode()).hexdigest()[:10]}".lstrip("-")
