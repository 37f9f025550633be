"""A fatal error that the client masks with an unrelated exception."""

import pytest
from confluent_kafka import KafkaError, KafkaException

from bridge.core.relay.effects import Verdict
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.publisher import KafkaPublisher


class _HidingClient:
    """A fenced client with lines to log: `flush` raises the wrong exception."""

    def __init__(self, reason: int | None) -> None:
        self._reason = reason

    def produce(self, *_: object, **__: object) -> None:
        """Queue it."""

    def flush(self, _timeout_s: float) -> int:
        raise AttributeError("'Logger' object has no attribute 'log'")

    def abort_transaction(self, _timeout_s: float) -> None:
        if self._reason is not None:
            raise KafkaException(KafkaError(self._reason, fatal=True))

    def purge(self) -> None:
        """Nothing is left."""

    def close(self) -> None:
        """It was no real one."""


class _FullClient(_HidingClient):
    """Its queue is full when the fence is noticed."""

    def produce(self, *_: object, **__: object) -> None:
        raise BufferError

    def poll(self, _wait_s: float) -> None:
        raise KafkaException(KafkaError(KafkaError._FENCED, fatal=True))


def test_a_fence_noticed_while_the_queue_is_full_is_a_fence() -> None:
    publisher = KafkaPublisher(KafkaSettings("localhost:1", {}), "id", "cursors", 0, b"id")
    publisher._producer = _FullClient(None)  # type: ignore[assignment]
    failure = publisher.commit(b"cursor")
    assert failure is not None
    assert failure.verdict is Verdict.FENCED


@pytest.mark.parametrize(
    ("reason", "verdict"), [(KafkaError._FENCED, Verdict.FENCED), (None, Verdict.NEW_PRODUCER)]
)
def test_the_masked_error_is_recovered(reason: int | None, verdict: Verdict) -> None:
    publisher = KafkaPublisher(KafkaSettings("localhost:1", {}), "id", "cursors", 0, b"id")
    publisher._producer = _HidingClient(reason)  # type: ignore[assignment]
    failure = publisher.commit(b"cursor")
    assert failure is not None
    assert failure.verdict is verdict
