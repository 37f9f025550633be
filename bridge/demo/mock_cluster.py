"""librdkafka's built-in test cluster: an in-process broker, for the demo only.

It is volatile, does not fence producers and shows aborted records to every consumer, so no
guarantee holds on it. This module works around its other quirks:

- It has no controller, so requests to create, describe or configure topics would only time out. A
  metadata request creates a topic, always with the same partition count and without an id.
- Control batches have a checksum of zero, so consumers must not check CRCs.
- A fetch returns one batch per partition, however small, so transactions must be few and large.
- A partition keeps only its last 5 MB.
- Destroying it races with its own thread, and can hang or crash. So only the process ends it.
"""

import logging
import time
import zlib
from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from functools import partial
from typing import Any, NoReturn

from confluent_kafka import KafkaError, KafkaException, Node, Producer, TopicPartitionInfo, Uuid
from confluent_kafka.admin import AdminClient, ResourceType, TopicDescription

from bridge.config import Config
from bridge.core.relay.effects import Failed
from bridge.kafka.admin.topic_settings import (
    COMPACTED_TOPIC_CONFIG,
    TAG_TOPIC_CONFIG,
    TopicDefaults,
)
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.client.errors import kafka_errors
from bridge.kafka.client.lifecycle import create_client, in_background
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.publisher import KafkaPublisher

__all__ = ["MockCluster"]

PARTITIONS = 4
"""The partition count of every topic."""

_PACE_S = 0.15

_hosts: list[Producer] = []
"""The clients in which clusters run. With live clients, the command exits without finalizers."""


class MockCluster:
    """A single-broker cluster, which runs until the process exits."""

    def __init__(self) -> None:
        properties = {
            "test.mock.num.brokers": 1,
            "bootstrap.servers": "replaced-by-the-test-cluster",
            "logger": logging.getLogger("bridge.kafka"),
        }
        host = create_client(Producer, properties)
        _hosts.append(host)
        with kafka_errors("starting the built-in test cluster"):
            found = host.list_topics(timeout=CALL_TIMEOUT_S).brokers.values()
        self.bootstrap_servers = ",".join(f"{broker.host}:{broker.port}" for broker in found)

    def brokers(self, config: Config) -> Brokers:
        """Return clients that work with this cluster."""
        settings = _MockSettings(self.bootstrap_servers, config.kafka.properties)
        topics = _MockTopics(settings, TopicDefaults(PARTITIONS, 1))
        return Brokers(settings, topics, check_crcs=False, publisher=_PacedPublisher)


class _MockAdmin(AdminClient):
    """Never waits for the controller: describes topics from metadata, and refuses the rest."""

    def describe_topics(self, topics: Any, *_: Any, **__: Any) -> dict[str, Future[Any]]:  # type: ignore[override]
        return {name: in_background(partial(self._describe, name)) for name in topics.topic_names}

    def _describe(self, name: str) -> TopicDescription:
        if (topic := self.list_topics(timeout=CALL_TIMEOUT_S).topics.get(name)) is None:
            raise KafkaException(KafkaError(KafkaError.UNKNOWN_TOPIC_OR_PART))
        no_leader = Node(-1, "", 0)
        partitions = [TopicPartitionInfo(number, no_leader, [], []) for number in topic.partitions]
        return TopicDescription(name, Uuid(0, zlib.crc32(name.encode())), False, partitions)

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise KafkaException(KafkaError(KafkaError._UNSUPPORTED_FEATURE, "there is no controller"))

    create_topics = create_partitions = delete_topics = _refuse
    describe_cluster = describe_configs = incremental_alter_configs = _refuse


class _MockSettings(KafkaSettings):
    admin_class = _MockAdmin

    def administrator(self) -> dict[str, Any]:
        return {**super().administrator(), "allow.auto.create.topics": True}

    def reader(self) -> dict[str, Any]:
        return {**super().reader(), "check.crcs": False}


class _PacedPublisher(KafkaPublisher):
    """Delays each transaction, so that it holds more rows."""

    _not_before = 0.0

    def begin(self) -> Failed | None:
        time.sleep(max(0.0, self._not_before - time.monotonic()))
        self._not_before = time.monotonic() + _PACE_S
        return super().begin()


class _MockTopics(KafkaTopics):
    """Creates topics by metadata requests, and reports the settings that bridge gives them."""

    def create(self, names: Iterable[str], partitions: int, config: Mapping[str, str]) -> None:  # noqa: ARG002
        for name in names:
            with kafka_errors(f"creating topic {name}"):
                self._admin.list_topics(name, timeout=CALL_TIMEOUT_S)

    def _describe(self, names: Iterable[str]) -> dict[str, TopicDescription]:
        return self._describe_known(list(names))

    def _settings(
        self,
        kind: ResourceType,
        names: Iterable[str],
        what: str,  # noqa: ARG002
    ) -> dict[str, dict[str, str]]:
        return {name: _settings_of(name) for name in names if kind is ResourceType.TOPIC}


def _settings_of(topic: str) -> dict[str, str]:
    compacted = topic.endswith(("--cursors", "--parked", "--heads"))
    return COMPACTED_TOPIC_CONFIG if compacted else TAG_TOPIC_CONFIG
