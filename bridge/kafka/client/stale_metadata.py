"""Handles stale broker metadata: brokers learn of the controller's decisions with a delay.

The responding broker may not yet know a new topic or a new partition leader. So only the controller
is trusted to report that a topic does not exist.
"""

from collections.abc import Callable, Collection
from concurrent.futures import Future

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from tenacity import wait_exponential

from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import to_bridge_error
from bridge.retry import attempts

__all__ = ["existing_on_controller", "retry_on_stale_metadata"]


_LIMIT_S = 10.0
_PAUSE = wait_exponential(multiplier=0.02, max=0.2)

_STALE_METADATA = frozenset(
    {
        KafkaError.UNKNOWN_TOPIC_OR_PART,
        KafkaError.LEADER_NOT_AVAILABLE,
        KafkaError.NOT_LEADER_FOR_PARTITION,
        KafkaError.UNKNOWN_LEADER_EPOCH,
        KafkaError.FENCED_LEADER_EPOCH,
        KafkaError.OFFSET_NOT_AVAILABLE,
        # Client-side codes, based on earlier metadata.
        KafkaError._NOENT,  # none of the partitions has a leader
        KafkaError._UNKNOWN_PARTITION,
        KafkaError._UNKNOWN_TOPIC,
    }
)

_NO_RESPONSE = frozenset(
    {
        KafkaError.BROKER_NOT_AVAILABLE,
        KafkaError.NOT_CONTROLLER,
        KafkaError.REQUEST_TIMED_OUT,
        KafkaError.NETWORK_EXCEPTION,
    }
)
"""The controller did not respond. So do all negative codes: the client's own, and "unknown
error".
"""


def existing_on_controller(admin: AdminClient, names: Collection[str]) -> list[str]:
    """Return the topics that exist, by a validate-only CreateTopics request to the controller.

    Without the ACL to create a topic the response reveals nothing, and the topic counts as absent,
    as the brokers reported.

    Raises:
        BridgeError: the controller cannot be queried.
    """
    futures = admin.create_topics(
        [NewTopic(name, num_partitions=1) for name in names],
        validate_only=True,
        operation_timeout=CALL_TIMEOUT_S,
        request_timeout=CALL_TIMEOUT_S,
    )
    return [name for name, future in futures.items() if _exists(name, future)]


def _exists(name: str, future: Future[None]) -> bool:
    try:
        await_result(future)
    except KafkaException as e:
        code = e.args[0].code()
        if code < 0 or code in _NO_RESPONSE:
            raise to_bridge_error(e, f"querying the controller for topic {name}") from e
        return bool(code == KafkaError.TOPIC_ALREADY_EXISTS)
    return False


def retry_on_stale_metadata[T](request: Callable[[], T]) -> T:
    """Return the result of a request about an existing topic, retrying while metadata is stale.

    Raises:
        KafkaException: the request failed, or the metadata is still stale after 10 s.
    """
    for _ in attempts(Deadline(_LIMIT_S), _PAUSE):
        try:
            return request()
        except KafkaException as e:
            if e.args[0].code() not in _STALE_METADATA:
                raise
            error = e.args[0]  # not `e`: its traceback would keep the client alive
    raise KafkaException(error)
