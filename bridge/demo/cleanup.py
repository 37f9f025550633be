"""Delete the demo's topics and consumer groups."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from bridge.demo.readmodel import PROJECTION
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, COORDINATOR_TIMEOUT_S, await_result
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.settings import KafkaSettings
from bridge.logs import get_logger
from bridge.retry import attempts

__all__ = ["remove_topics_on_exit", "warn_if_not_removed"]

_log = get_logger("bridge.demo")

_GONE = {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.GROUP_ID_NOT_FOUND}
_TRANSIENT = {
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.NOT_COORDINATOR,
    KafkaError.NON_EMPTY_GROUP,  # a member that has just left may still be counted
    KafkaError._TIMED_OUT,  # a coordinator election is in progress
}
_RETRY_S = 30.0
_REMOVAL_S = 10.0
_PAUSE_S = 0.2


@contextmanager
def remove_topics_on_exit(brokers: Brokers, run: str) -> Iterator[None]:
    """Delete the topics and groups of the run named `run` when the block exits.

    Raises:
        BridgeError: the brokers cannot be reached; nothing has been created then.
    """
    brokers.topics.existing()
    try:
        yield
    finally:
        with warn_if_not_removed(f"topics and groups whose names begin with {run}"):
            _delete_all(
                brokers.settings, _topics_of(brokers, run), [f"{run}--projection--{PROJECTION}"]
            )
            _await_removal(brokers, run)


def _topics_of(brokers: Brokers, run: str) -> list[str]:
    return [t for t in brokers.topics.existing() if t.startswith((f"{run}.", f"{run}--"))]


def _await_removal(brokers: Brokers, run: str) -> None:
    """Delete until no topic is left: a client that is still closing may auto-create one again."""
    for attempt in attempts(_REMOVAL_S, _PAUSE_S):
        if not (left := _topics_of(brokers, run)):
            return
        if attempt > 1:  # a topic that is being deleted is still listed for a moment
            _delete_all(brokers.settings, left, [])
    raise UnavailableError(
        f"Kafka: topics {', '.join(left)} were not deleted", code="kafka-unavailable"
    )


@contextmanager
def warn_if_not_removed(what: str) -> Iterator[None]:
    """Turn an error of the cleanup into a warning that names `what` was left."""
    try:
        yield
    except BridgeError as e:
        _log.warning("left_behind", what=what, error=e.what)


def _delete_all(settings: KafkaSettings, topics: Iterable[str], groups: Iterable[str]) -> None:
    """Delete topics and consumer groups, ignoring those that do not exist.

    Raises:
        BridgeError: the brokers cannot be reached, or do not allow it.
    """
    admin = create_client(AdminClient, settings.administrator())
    delete_topics = partial(admin.delete_topics, request_timeout=CALL_TIMEOUT_S)
    delete_groups = partial(admin.delete_consumer_groups, request_timeout=COORDINATOR_TIMEOUT_S)
    for topic in topics:
        _delete(settings, topic, delete_topics)
    for group in groups:
        _delete(settings, group, delete_groups)


def _delete(
    settings: KafkaSettings, name: str, request: Callable[[list[str]], Mapping[str, Future[None]]]
) -> None:
    for _ in attempts(Deadline(_RETRY_S), _PAUSE_S):
        try:
            await_result(request([name])[name], settings=settings)
            return
        except KafkaException as e:
            error, code = e, e.args[0].code()
        if code in _GONE:
            return
        if code not in _TRANSIENT:
            break
    raise to_bridge_error(error, f"deleting {name}") from error
