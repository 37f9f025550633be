"""Removing what was made on brokers for a while."""

import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, COORDINATOR_TIMEOUT_S, await_result
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["delete_topics_and_groups"]

_GONE = {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.GROUP_ID_NOT_FOUND}
_PASSING = {
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError.NON_EMPTY_GROUP,  # a member that has just left may still be counted
    KafkaError._TIMED_OUT,  # a coordinator that is just being elected
}
_PATIENCE_S = 30.0
_PAUSE_S = 0.2


def delete_topics_and_groups(
    settings: KafkaSettings, topics: Iterable[str], groups: Iterable[str]
) -> None:
    """Delete topics and consumer groups; those that do not exist are no error.

    Raises:
        BridgeError: the brokers cannot be reached, or do not allow it.
    """
    admin = create_client(AdminClient, settings.administrator())
    for topic in topics:
        _delete(
            settings,
            topic,
            lambda name: admin.delete_topics([name], request_timeout=CALL_TIMEOUT_S),
        )
    for group in groups:
        _delete(
            settings,
            group,
            lambda name: admin.delete_consumer_groups(
                [name], request_timeout=COORDINATOR_TIMEOUT_S
            ),
        )


def _delete(
    settings: KafkaSettings, name: str, ask: Callable[[str], Mapping[str, "Future[None]"]]
) -> None:
    deadline = Deadline(_PATIENCE_S)
    while True:
        try:
            await_result(ask(name)[name], settings=settings)
        except KafkaException as e:
            code = e.args[0].code()
            if code in _PASSING and not deadline.expired:
                time.sleep(_PAUSE_S)
                continue
            if code not in _GONE:
                raise to_bridge_error(e, f"deleting {name}") from e
        return
