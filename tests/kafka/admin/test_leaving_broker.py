"""A request that fails because its broker has left the cluster is sent again, once."""

from concurrent.futures import Future
from unittest.mock import MagicMock

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.errors import UnavailableError
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings


def _describe(monkeypatch, failures):
    failed, answered, admin = Future(), Future(), MagicMock()
    failed.set_exception(KafkaException(KafkaError(KafkaError._DESTROY)))
    answered.set_result("description")
    admin.describe_topics.side_effect = [{"orders": failed}] * failures + [{"orders": answered}]
    monkeypatch.setattr("bridge.kafka.admin.topics.create_client", lambda *_: admin)
    monkeypatch.setattr("bridge.kafka.admin.topics.KafkaOffsets", MagicMock())
    return KafkaTopics(KafkaSettings("leaving.invalid:1", {}), MagicMock())._describe(["orders"])


def test_another_broker_responds(monkeypatch):
    assert _describe(monkeypatch, failures=1) == {"orders": "description"}


def test_a_second_failure_is_an_outage(monkeypatch):
    with pytest.raises(UnavailableError, match="describing topic orders"):
        _describe(monkeypatch, failures=2)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_broker_that_was_named_as_controller_stops(private_kafka):
    """A KRaft cluster names any of its brokers, and an idle client never asks again."""
    cluster = private_kafka(3)
    topics = KafkaTopics(KafkaSettings(cluster.bootstrap_servers, {}), TopicDefaults(1, 3))
    topics.ensure(["orders"])
    before = topics.identities(["orders"])
    cluster.stop(topics._admin.list_topics(timeout=60).controller_id)
    assert topics.identities(["orders"]) == before
