"""A stop request shortens every wait on Kafka."""

from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaException

from bridge.cli.signals import StopRequest
from bridge.kafka.client import deadline
from bridge.kafka.client.admin_calls import await_result
from bridge.kafka.client.deadline import Deadline, restore_waits


def test_a_stop_request_ends_a_long_wait(monkeypatch):
    monkeypatch.setattr(deadline, "STOP_GRACE_S", 0)
    running = Deadline(3_600)
    assert not running.expired
    try:
        StopRequest()(15, None)
        assert running.expired
        with pytest.raises(KafkaException, match="no response in time"):
            await_result(Future(), 3_600)
    finally:
        restore_waits()
    assert not running.expired
