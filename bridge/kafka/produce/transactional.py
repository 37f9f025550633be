"""What both publishers share: their arguments, their methods and their time limits."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence

from confluent_kafka import KafkaException

from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.errors import to_failure
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.throttling import Throttling
from bridge.records.headers import Header
from bridge.records.outbound import SEND_TIME, OutboundRecord

__all__ = ["OffsetCheck", "TransactionalPublisher"]

OffsetCheck = Callable[[Mapping[PartitionId, int]], Failed | None]
"""Receives the offset of a transaction's first record in each partition; a failure aborts it."""

_HARMLESS_PAUSE_S = 1.0
"""A quota's pause of up to this length explains no time-out."""


class TransactionalPublisher(ABC):
    """Commits records and their cursor in one Kafka transaction, with one producer at a time.

    A producer lives from `open` to its first failure; after that only `open` is allowed.

    Args:
        transactional_id: the shard's stable name, by which producers fence each other.
        cursor_topic, cursor_partition: the shard's partition of the cursor topic.
        cursor_key: the key of the cursor record, for compaction.
    """

    WARM_TIMEOUT_S = 5.0
    INIT_TIMEOUT_S = 10.0
    FLUSH_TIMEOUT_S = 12.0
    """Below the transaction time-out: records undelivered by then would be aborted anyway."""
    COMMIT_DEADLINE_S = 20.0
    """How long to wait for the outcome of a commit; after that the cursor topic decides."""
    ABORT_TIMEOUT_S = 3.0

    def __init__(
        self,
        settings: KafkaSettings,
        transactional_id: str,
        cursor_topic: str,
        cursor_partition: int,
        cursor_key: bytes,
    ) -> None:
        self._settings = settings
        self._id = transactional_id
        self._cursor_topic = cursor_topic
        self._cursor_place = (cursor_topic, cursor_partition, cursor_key)
        self._throttling = Throttling(_HARMLESS_PAUSE_S)

    def is_throttled(self) -> bool:
        """Return whether a quota has paused a producer within the time limit of a delivery."""
        return time.monotonic() < self._throttling.until_s + self.FLUSH_TIMEOUT_S

    @abstractmethod
    def warm(self, batch_bytes: int) -> None:
        """Prepare for a quick `open`, without fencing.

        Raises:
            BridgeError: the producer cannot be created, or no broker responds.
        """

    def open(self, batch_bytes: int) -> Failed | None:
        """Create a producer and fence all earlier ones with this transactional id."""
        self.close()
        try:
            self._open(batch_bytes)
        except KafkaException as e:
            self.close()
            return to_failure(e, f"opening the producer {self._id}")
        except BridgeError as e:
            self.close()
            is_outage = isinstance(e, UnavailableError)
            return Failed(Verdict.NEW_PRODUCER if is_outage else Verdict.STOP, e)
        return None

    @abstractmethod
    def begin(self) -> Failed | None:
        """Begin a transaction."""

    @abstractmethod
    def send(self, records: Iterable[OutboundRecord]) -> Failed | None:
        """Queue records, in order."""

    def commit(
        self, cursor: bytes, headers: Sequence[Header] = (), check: OffsetCheck | None = None
    ) -> Failed | None:
        """Send the cursor, wait for all deliveries, and commit unless `check` fails.

        After a failure it is not known whether the transaction was committed: the next producer
        learns it from the cursor topic.
        """
        record = OutboundRecord(*self._cursor_place, cursor, SEND_TIME, list(headers))
        return self.send([record]) or self._deliver(check) or self._commit()

    def publish(self, records: Iterable[OutboundRecord]) -> Failed | None:
        """Commit records in a transaction of their own, without a cursor."""
        return self.begin() or self.send(records) or self._deliver(None) or self._commit()

    @abstractmethod
    def abort_with(
        self, records: Iterable[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        """Write records only to abort them, and drop the producer.

        The abort markers also end this shard's hanging transactions in those partitions.
        """

    @abstractmethod
    def close(self) -> None:
        """Drop the producer with everything queued in it; an open transaction is aborted."""

    @abstractmethod
    def _open(self, batch_bytes: int) -> None:
        """Raise `KafkaException` or `BridgeError` if no producer can be opened."""

    @abstractmethod
    def _deliver(self, check: OffsetCheck | None) -> Failed | None:
        """Wait until all records are written, and check their offsets; a failure closes."""

    @abstractmethod
    def _commit(self) -> Failed | None:
        """Commit the delivered records; a failure closes."""
