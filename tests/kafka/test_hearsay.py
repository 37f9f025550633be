"""Brokers that have not caught up with the controller are asked again."""

from concurrent.futures import Future

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.errors import BridgeError
from bridge.kafka.hearsay import answers


def _answered_after(error: str) -> dict[str, int]:
    refused, told = Future[int](), Future[int]()
    refused.set_exception(KafkaException(KafkaError(getattr(KafkaError, error))))
    told.set_result(7)
    replies = iter([refused, told])
    return answers(lambda: {"orders": next(replies)}, "the end")


@pytest.mark.parametrize(
    "error", ["UNKNOWN_TOPIC_OR_PART", "NOT_LEADER_FOR_PARTITION", "UNKNOWN_LEADER_EPOCH"]
)
def test_the_leader_of_a_new_partition_gets_time_to_learn_of_it(error: str) -> None:
    assert _answered_after(error) == {"orders": 7}


def test_a_refusal_is_final() -> None:
    with pytest.raises(BridgeError, match="TOPIC_AUTHORIZATION_FAILED"):
        _answered_after("TOPIC_AUTHORIZATION_FAILED")
