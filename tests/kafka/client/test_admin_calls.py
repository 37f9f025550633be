"""Responses to admin requests that arrive, fail or are late."""

from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.kafka.client.admin_calls import await_result


def test_a_response_is_returned() -> None:
    request: Future[str] = Future()
    request.set_result("answer")
    assert await_result(request) == "answer"


def test_a_late_response_is_a_kafka_time_out() -> None:
    with pytest.raises(KafkaException) as failure:
        await_result(Future(), 0)
    assert failure.value.args[0].code() == KafkaError._TIMED_OUT
