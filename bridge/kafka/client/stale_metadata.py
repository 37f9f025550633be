"""What brokers say of topics is hearsay: each learns a little later of what the controller decided.

The broker that answers may not know of a topic that another one has just made, or that leads a
partition since a moment. "There is no such topic" is therefore believed only of the controller.
"""

import time
from collections.abc import Callable, Collection
from concurrent.futures import Future
from typing import TypeVar

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.core.model.backoff import Backoff
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import to_bridge_error

__all__ = ["existing_on_controller", "retry_on_stale_metadata"]

T = TypeVar("T")

_LIMIT_S = 10.0
_PAUSE = Backoff(first_ms=20, max_ms=200)

_NOT_HEARD_YET = frozenset(
    {
        KafkaError.UNKNOWN_TOPIC_OR_PART,
        KafkaError.LEADER_NOT_AVAILABLE,
        KafkaError.NOT_LEADER_FOR_PARTITION,
        KafkaError.UNKNOWN_LEADER_EPOCH,
        KafkaError.FENCED_LEADER_EPOCH,
        KafkaError.OFFSET_NOT_AVAILABLE,
        # The client's own words for it, by what a broker has told it before.
        KafkaError._NOENT,  # none of the partitions has a leader
        KafkaError._UNKNOWN_PARTITION,
        KafkaError._UNKNOWN_TOPIC,
    }
)

_NO_ANSWER = frozenset(
    {
        KafkaError.BROKER_NOT_AVAILABLE,
        KafkaError.NOT_CONTROLLER,
        KafkaError.REQUEST_TIMED_OUT,
        KafkaError.NETWORK_EXCEPTION,
    }
)
"""Nor is any code below 0: those are the client's own, and a broker's "unknown error"."""


def existing_on_controller(admin: AdminClient, names: Collection[str]) -> list[str]:
    """Those of the names that are topics, by a request that only the controller answers.

    It is asked whether they could be created. Who may not create a topic is not told; then there is
    nothing better than the word of the brokers that did not know it.

    Raises:
        BridgeError: the controller cannot be asked.
    """
    futures = admin.create_topics(
        [NewTopic(name, num_partitions=1) for name in names],
        validate_only=True,
        operation_timeout=CALL_TIMEOUT_S,
        request_timeout=CALL_TIMEOUT_S,
    )
    return [name for name, future in futures.items() if _exists(name, future)]


def _exists(name: str, future: "Future[None]") -> bool:
    try:
        await_result(future)
    except KafkaException as e:
        code = e.args[0].code()
        if code < 0 or code in _NO_ANSWER:
            raise to_bridge_error(e, f"asking the controller for topic {name}") from e
        return bool(code == KafkaError.TOPIC_ALREADY_EXISTS)
    return False


def retry_on_stale_metadata(ask: Callable[[], T]) -> T:
    """The answer about something that exists; asked again while a broker has not heard of it.

    Raises:
        KafkaException: there is no answer, or still none after 10 s.
    """
    deadline = Deadline(_LIMIT_S)
    tries = 0
    while True:
        tries += 1
        try:
            return ask()
        except KafkaException as e:
            if e.args[0].code() not in _NOT_HEARD_YET or deadline.expired:
                raise
        time.sleep(_PAUSE.delay_ms(tries) / 1000)
