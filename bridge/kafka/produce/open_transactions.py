"""Reads the ends of partitions, including records of open and aborted transactions."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition

from bridge.envelope.headers import encode_nul_values
from bridge.envelope.records import OutboundRecord
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["KafkaTails", "LogEnd", "WrittenRecord"]

_READ_LIMIT_S = 30.0


class LogEnd(NamedTuple):
    """The offsets of a partition.

    Attributes:
        begin: the log start offset.
        stable: the last stable offset.
        end: the high watermark.
    """

    begin: int
    stable: int
    end: int


class WrittenRecord(NamedTuple):
    """A record as it was written, and its offset."""

    offset: int
    record: OutboundRecord


class KafkaTails:
    """Reads many partitions at once; calls raise errors of :mod:`bridge.errors`."""

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._offsets = KafkaOffsets(settings)

    def ends(self, places: Iterable[PartitionId]) -> dict[PartitionId, LogEnd]:
        """Return the offsets of the partitions that exist."""
        try:
            results = self._offsets.at_once(
                list(places), OffsetKind.BEGIN, OffsetKind.STABLE, OffsetKind.END
            )
        except KafkaException as e:
            raise to_bridge_error(e, "listing partition offsets") from e
        return {tp: LogEnd(*(one.offset for one in offsets)) for tp, offsets in results.items()}

    def read(
        self, spans: Mapping[PartitionId, tuple[int, int]], *, committed: bool
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """Return each partition's records in [start, end), in order.

        Args:
            committed: read with ``read_committed`` instead of ``read_uncommitted``.
        """
        level = "read_committed" if committed else "read_uncommitted"
        found: dict[PartitionId, list[WrittenRecord]] = {tp: [] for tp in spans}
        left = {tp: end for tp, (start, end) in spans.items() if start < end}
        if not left:
            return found
        consumer = create_client(Consumer, {**self._settings.reader(), "isolation.level": level})
        try:
            consumer.assign([TopicPartition(*tp, spans[tp][0]) for tp in left])
            for message in _messages(consumer, left, BrokerWait(_READ_LIMIT_S, self._settings)):
                tp, offset = _tp(message), message.offset() or 0
                if message.error() is None and offset < spans[tp][1]:
                    found[tp].append(WrittenRecord(offset, _record(message)))
        except KafkaException as e:
            raise to_bridge_error(e, "reading the ends of partitions") from e
        finally:
            consumer.close()
        return found


def _messages(
    consumer: Consumer, left: dict[PartitionId, int], wait: BrokerWait
) -> Iterator[Message]:
    """Yield messages until each partition has reached its end; empties `left`."""
    while left:
        message = consumer.poll(POLL_S)
        if message is not None:
            error = message.error()
            if error is not None and error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            yield message
            tp, offset = _tp(message), message.offset() or 0
            if offset + (error is None) >= left.get(tp, 0):
                left.pop(tp, None)
        elif wait.is_over():
            (topic, partition), end = next(iter(left.items()))
            raise outage(f"{topic}[{partition}] could not be read up to offset {end}")


def _tp(message: Message) -> PartitionId:
    topic, partition = message.topic(), message.partition()
    if topic is None or partition is None:
        raise RuntimeError("a fetched message without a partition")
    return topic, partition


def _record(message: Message) -> OutboundRecord:
    value: Any = message.value()
    key: Any = message.key()
    headers: Any = message.headers() or []
    return OutboundRecord(
        *_tp(message),
        key or b"",
        value,
        message.timestamp()[1],
        encode_nul_values((name, (text or b"").decode(errors="replace")) for name, text in headers),
    )
