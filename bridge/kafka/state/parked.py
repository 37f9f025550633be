"""The topic of parked entities: read as a whole, followed, and asked for releases."""

from collections.abc import Iterable

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from bridge.core.model.parking import ReleaseRequest
from bridge.envelope.parked_codec import ParkedLedger, encode_request, request_key
from bridge.errors import OperatorError
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.state_partition import StatePartition

__all__ = ["KafkaParkedStore", "request_release"]

ANSWER_S = 15.0
"""How long a request may take to reach the brokers."""


class KafkaParkedStore:
    """Reads what is parked of one shard of one journal.

    Args:
        topic: the compacted topic.
        partition: the shard's partition.
        wait_s: how long `read` waits for a foreign open transaction.
    """

    def __init__(
        self, settings: KafkaSettings, topic: str, partition: int, wait_s: float = 30.0
    ) -> None:
        self._log = StatePartition(settings, topic, partition, wait_s)
        self._ledger = ParkedLedger()
        self._next = 0
        self._place = (topic, partition)

    @property
    def read_ends(self) -> dict[PartitionId, int]:
        """The end offset up to which the partition has been read."""
        return {self._place: self._next}

    def read(self) -> ParkedLedger:
        """Everything that is committed; what other producers hold open is waited for.

        Raises:
            UnavailableError: the brokers cannot be asked, or an open transaction hides the end.
            OperatorError: a record cannot be read.
        """
        self._ledger, self._next = ParkedLedger(), 0
        return self._go_on(stable=False)

    def follow(self) -> ParkedLedger:
        """What is visible by now; nothing is waited for, and nothing read twice.

        Raises as `read` does.
        """
        return self._go_on(stable=True)

    def _go_on(self, *, stable: bool) -> ParkedLedger:
        try:
            end = self._log.end_behind(self._next, stable=stable)
            if end < self._next:
                raise OperatorError(
                    f"{self._log.shown} ends at offset {end}, it had {self._next} records before",
                    "the topic was deleted and made anew: what it said of parked entities is "
                    "lost; restore it",
                    code="state-lost",
                )
            if self._next < end:
                with self._log.reader() as committed:
                    for record in committed(self._next, end):
                        self._ledger.apply(record.key, record.value)
            self._next = end
        except KafkaException as e:
            raise to_bridge_error(e, f"reading the parked entities in {self._log.shown}") from e
        return self._ledger


def request_release(
    settings: KafkaSettings, topic: str, partition: int, requests: Iterable[ReleaseRequest]
) -> None:
    """Write requests; the relay performs them.

    Raises:
        UnavailableError: the brokers did not take it in time.
    """
    failures: list[KafkaError] = []

    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is not None:
            failures.append(error)

    producer = create_client(Producer, settings.plain_producer(int(ANSWER_S * 1000)))
    try:
        for request in requests:
            key, value = request_key(request.persistence_id), encode_request(request)
            producer.produce(topic, value, key, partition, on_delivery=delivered)
        wait = BrokerWait(ANSWER_S, settings)
        while producer.flush(POLL_S) > 0:
            if wait.is_over():
                raise outage(f"writing to {topic}: not acknowledged in time")
        if failures:
            raise KafkaException(failures[0])
    except KafkaException as e:
        raise to_bridge_error(e, f"writing to {topic}") from e
