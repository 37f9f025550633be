"""Waits for Kafka responses with a time limit, and fails early if the connection is refused."""

from concurrent import futures
from concurrent.futures import Future
from copy import copy
from functools import partial

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, ClusterMetadata

from bridge.drivers.failures import mark_reached
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.diagnosis import diagnose
from bridge.kafka.client.lifecycle import in_background
from bridge.kafka.client.settings import KafkaSettings

__all__ = [
    "CALL_TIMEOUT_S",
    "COORDINATOR_TIMEOUT_S",
    "POLL_S",
    "BrokerWait",
    "await_result",
    "fetch_metadata",
]


CALL_TIMEOUT_S = 10.0
_RESPONSE_TIMEOUT_S = 15.0
"""Longer than the call's own time-out, so that the client's error is reported instead of ours."""

COORDINATOR_TIMEOUT_S = 3_600.0
"""The client's time-out for requests to a group coordinator; the largest value that it accepts.

Such a request must not time out in a client that stays in use. The client keeps searching for the
coordinator, and on finding it uses freed memory, which aborts the process (librdkafka 2.16, its
issue 4605). So the caller sets its own limit, and drops the client when that expires.
"""

POLL_S = 0.1
"""How long one step of a wait may block."""

_DIAGNOSE_AFTER_S = 1.0
_HANDSHAKE_FAILED = (KafkaError._AUTHENTICATION, KafkaError._SSL)
"""Either a refusal or a dropped connection; see `bridge.kafka.client.diagnosis`."""


class BrokerWait(Deadline):
    """A deadline for a Kafka call. After a second of silence it diagnoses the connection, once.

    Args:
        settings: None disables the diagnosis.
    """

    def __init__(self, limit_s: float, settings: KafkaSettings | None) -> None:
        super().__init__(limit_s)
        self._settings = settings
        self._diagnosis: Future[BridgeError | None] | None = None

    def is_over(self) -> bool:
        """Return whether the wait has expired; call it between two steps of the wait.

        Raises:
            BridgeError: the brokers refuse the connection.
        """
        if self.elapsed_s >= _DIAGNOSE_AFTER_S:
            self._start_diagnosis()
        self._outage()
        return self.expired

    def explained(self, error: KafkaError) -> KafkaException:
        """Return the client's error that ends the wait, with its cause where that is known.

        Raises:
            BridgeError: the brokers refuse the connection.
        """
        if error.code() in _HANDSHAKE_FAILED and (diagnosis := self._start_diagnosis()):
            futures.wait([diagnosis])  # the diagnosis has its own time limit
        if error.code() < 0 and (outage := self._outage()):
            error = KafkaError(error.code(), f"{error.str()}; {outage.what}")
        return KafkaException(error)

    def _start_diagnosis(self) -> Future[BridgeError | None] | None:
        if self._diagnosis is None and self._settings is not None:
            self._diagnosis = in_background(partial(diagnose, self._settings))
        return self._diagnosis

    def _outage(self) -> UnavailableError | None:
        cause = self._diagnosis.result() if self._diagnosis and self._diagnosis.done() else None
        if cause is None or isinstance(cause, UnavailableError):
            return cause
        # the original is in a cycle with the future, and would keep clients alive
        raise copy(cause)


def await_result[T](
    request: Future[T], limit_s: float | None = None, *, settings: KafkaSettings | None = None
) -> T:
    """Wait for the response to a request.

    Args:
        settings: of the request's client, to identify a refused connection.

    Raises:
        KafkaException: the request failed, or was not answered in time.
        BridgeError: the brokers refuse the connection.
    """
    wait = BrokerWait(_RESPONSE_TIMEOUT_S if limit_s is None else limit_s, settings)
    while not futures.wait([request], POLL_S).done:
        # A process that was frozen sees the time-out and the response at the same time.
        if wait.is_over() and not request.done():
            late = KafkaError(KafkaError._TIMED_OUT, "no response in time")
            raise wait.explained(late)
    if isinstance(failure := request.exception(), KafkaException):
        raise wait.explained(failure.args[0])
    if settings is not None:
        mark_reached(settings.bootstrap_servers)
    return request.result()


def fetch_metadata(
    client: AdminClient | Producer, settings: KafkaSettings, topic: str | None, limit_s: float
) -> ClusterMetadata:
    """Fetch the metadata of one topic, or of all; raises as `await_result` does."""
    request = in_background(partial(client.list_topics, topic, limit_s))
    del client  # an error holds this frame, and may be kept for long
    return await_result(request, settings=settings)
