"""A request that fails because its broker has left the cluster is sent again, once."""

from concurrent.futures import Future
from unittest.mock import MagicMock

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.errors import UnavailableError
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
