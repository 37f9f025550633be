"""Planned topics as input for the tools that create them."""

import hashlib
import json
import re
import shlex
from collections.abc import Iterable

from bridge.ops.topics.plan import PlannedTopic

__all__ = ["kafka_topics_script", "strimzi_topics"]

_LABEL = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_RESOURCE_NAME = re.compile(rf"{_LABEL}(\.{_LABEL})*")
"""Kubernetes names are RFC 1123 subdomains. Their limit of 253 characters exceeds Kafka's."""


def kafka_topics_script(topics: Iterable[PlannedTopic], bootstrap_servers: str) -> str:
    """Return a shell script of ``kafka-topics.sh`` calls, which leaves existing topics alone."""
    lines = [
        "#!/bin/sh",
        "# Arguments go to kafka-topics.sh, for example: --command-config admin.properties",
        "set -e",
    ]
    create = shlex.join(["--bootstrap-server", bootstrap_servers, "--create", "--if-not-exists"])
    for topic in topics:
        shape = [f"--topic={topic.name}", "--partitions", str(topic.partitions)]
        if topic.replication_factor is not None:
            shape += ["--replication-factor", str(topic.replication_factor)]
        settings = (shlex.join(["--config", f"{k}={v}"]) for k, v in topic.settings.items())
        call = [f'kafka-topics.sh {create} "$@"', shlex.join(shape), *settings]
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
