"""Requests of administration clients: how long they may take, and their answers."""

from concurrent.futures import Future
from typing import TypeVar

from confluent_kafka import KafkaError, KafkaException

__all__ = ["CALL_TIMEOUT_S", "NEVER_S", "answer_of"]

T = TypeVar("T")

CALL_TIMEOUT_S = 10.0
_ANSWER_TIMEOUT_S = 15.0
"""Above the call's own time-out, so that its error arrives, not ours."""

NEVER_S = 3_600.0
"""The client's own time-out for a request to a group's coordinator; the longest that it takes.

Such a request must not time out in a client that lives on: it goes on looking for the coordinator,
and on finding it uses freed memory, which aborts the process (librdkafka 2.16, its issue 4605). So
whoever asks stops waiting by itself, and lets go of the client.
"""


def answer_of(request: "Future[T]", limit_s: float = _ANSWER_TIMEOUT_S) -> T:
    """What the brokers answer; raises KafkaException, also when they do not in time.

    That the time is over may be known before the answer is: a process that was frozen wakes up to
    both at once.
    """
    try:
        return request.result(limit_s)
    except TimeoutError as e:
        late = KafkaError(KafkaError._TIMED_OUT, "the answer did not come in time")
        raise KafkaException(late) from e
