"""Answers of administration clients that come, fail, or are late."""

from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.kafka.client.admin_calls import await_result


def test_an_answer_is_given() -> None:
    request: Future[str] = Future()
    request.set_result("answer")
    assert await_result(request) == "answer"


def test_a_late_answer_is_a_time_out_of_kafka() -> None:
    with pytest.raises(KafkaException) as failure:
        await_result(Future(), 0)
    assert failure.value.args[0].code() == KafkaError._TIMED_OUT
