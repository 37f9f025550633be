"""Requests of administration clients: how long they may take, and their answers."""

from concurrent.futures import Future
from typing import TypeVar

from confluent_kafka import KafkaError, KafkaException

__all__ = ["CALL_TIMEOUT_S", "answer_of"]

T = TypeVar("T")

CALL_TIMEOUT_S = 10.0
_ANSWER_TIMEOUT_S = 15.0
"""Above the call's own time-out, so that its error arrives, not ours."""


def answer_of(request: "Future[T]") -> T:
    """What the brokers answer; raises KafkaException, also when they do not in time.

    That the time is over may be known before the answer is: a process that was frozen wakes up to
    both at once.
    """
    try:
        return request.result(_ANSWER_TIMEOUT_S)
    except TimeoutError as e:
        late = KafkaError(KafkaError._TIMED_OUT, "the answer did not come in time")
        raise KafkaException(late) from e
