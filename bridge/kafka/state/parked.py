"""Reads the topic of parked entities, and writes release requests to it."""

from collections.abc import Iterable

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from bridge.core.model.parking import ReleaseRequest
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.state_partition import StatePartition
from bridge.records.parked_codec import ParkedLedger, encode_request, request_key

__all__ = ["KafkaParkedStore", "request_release", "write_requests"]

_DELIVERY_TIMEOUT_S = 15.0
"""How long a request may take to reach the brokers."""


class KafkaParkedStore:
    """Reads the parked entities of one shard.

    Args:
        topic, partition: the shard's partition of the parked topic.
        wait_s: how long `read` waits for another producer's open transaction.
    """

    def __init__(
        self, settings: KafkaSettings, topic: str, partition: int, wait_s: float = 30.0
    ) -> None:
        self._log = StatePartition(settings, topic, partition, wait_s)
        self._ledger = ParkedLedger()
        self._next = 0
        self._tp = (topic, partition)

    @property
    def read_ends(self) -> dict[PartitionId, int]:
        """The end offset up to which the partition has been read."""
        return {self._tp: self._next}

    def read(self) -> ParkedLedger:
        """Return the whole committed state, waiting for open transactions.

        Raises:
            UnavailableError: the brokers cannot be queried, or a transaction stays open.
            OperatorError: a record cannot be decoded.
        """
        self._ledger, self._next = ParkedLedger(), 0
        return self._read_new(stable=False)

    def follow(self) -> ParkedLedger:
        """Read the new visible records, without waiting, and return the state; raises as `read`."""
        return self._read_new(stable=True)

    def _read_new(self, *, stable: bool) -> ParkedLedger:
        with kafka_errors(f"reading the parked entities in {self._log.display_name}"):
            end = self._log.checked_end(self._next, stable=stable)
            if end < self._next:
                records = count_of(self._next, "record")
                raise OperatorError(
                    f"{self._log.display_name} ends at offset {end}, it had {records} before",
                    "the topic was deleted and recreated: the state of parked entities is "
                    "lost; restore it",
                    code="state-lost",
                )
            if self._next < end:
                with self._log.reader() as committed:
                    self._ledger.apply_all((r.key, r.value) for r in committed(self._next, end))
            self._next = end
        return self._ledger


def request_release(
    settings: KafkaSettings, topic: str, partition: int, requests: Iterable[ReleaseRequest]
) -> None:
    """Write release requests for the relay to carry out; raises as `write_requests`."""
    records = [(request_key(request.key), encode_request(request)) for request in requests]
    write_requests(settings, topic, partition, records)


def write_requests(
    settings: KafkaSettings,
    topic: str,
    partition: int,
    records: Iterable[tuple[bytes, bytes | None]],
) -> None:
    """Write keys and values outside any transaction.

    Raises:
        UnavailableError: the brokers did not acknowledge them in time.
    """
    failures: list[KafkaError] = []

    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is not None:
            failures.append(error)

    producer = create_client(Producer, settings.plain_producer(int(_DELIVERY_TIMEOUT_S * 1000)))
    with kafka_errors(f"writing to {topic}"):
        for key, value in records:
            producer.produce(topic, value, key, partition, on_delivery=delivered)
        wait = BrokerWait(_DELIVERY_TIMEOUT_S, settings)
        while producer.flush(POLL_S) > 0:
            if wait.is_over():
                raise outage(f"writing to {topic}: not acknowledged in time")
        if failures:
            raise KafkaException(failures[0])
