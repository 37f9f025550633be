"""Reads the offset ranges and leader epochs of partitions, and detects log truncation."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import ListOffsetsResultInfo

from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import kafka_errors, outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["LogRange", "LogRangeReader", "read_offset_ranges"]


_VALIDATION_S = 10.0

# The client reports the last code when it would reset the offset and may not. That covers both
# truncation and an offset out of range.
_NOT_THE_SAME_LOG = {
    KafkaError._LOG_TRUNCATION,
    KafkaError.OFFSET_OUT_OF_RANGE,
    KafkaError._AUTO_OFFSET_RESET,
}


class LogRange(NamedTuple):
    """The offset range of a partition.

    Attributes:
        start: the log start offset.
        end: the high watermark.
        leader_epoch: the epoch of the responding leader; None if the broker does not report it.
    """

    start: int
    end: int
    leader_epoch: int | None


class LogRangeReader:
    """Queries partitions independently of any consumer. Calls block, and are thread-safe."""

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._offsets = KafkaOffsets(settings)

    def ranges(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, LogRange]:
        """Return each partition's offset range."""
        return {
            tp: LogRange(start.offset, end.offset, end.leader_epoch)
            for tp, (start, end) in self._list_offsets(
                partitions, OffsetKind.BEGIN, OffsetKind.END
            ).items()
        }

    def stable_ends(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, int]:
        """Return each partition's last stable offset."""
        found = self._list_offsets(partitions, OffsetKind.STABLE)
        return {tp: end.offset for tp, (end,) in found.items()}

    def leader_epochs(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, int | None]:
        """Return each partition's leader epoch."""
        return {
            tp: end.leader_epoch
            for tp, (end,) in self._list_offsets(partitions, OffsetKind.END).items()
        }

    def was_truncated(self, tp: PartitionId, offset: int, leader_epoch: int) -> bool:
        """Return whether the log below `offset` has diverged since `leader_epoch`.

        It validates the offset as a consumer does after a leader change (KIP-320).
        """
        topic, partition = tp
        consumer = create_client(Consumer, self._settings.reader())
        try:
            consumer.assign([TopicPartition(*tp, offset, leader_epoch=leader_epoch)])
            wait = BrokerWait(_VALIDATION_S, self._settings)
            while (message := consumer.poll(POLL_S)) is None:
                if wait.is_over():
                    raise outage(f"no response about offset {offset} of {topic}[{partition}]")
            error = message.error()
            if error is None or error.code() == KafkaError._PARTITION_EOF:
                return False
            if error.code() in _NOT_THE_SAME_LOG:
                return True
            raise KafkaException(error)
        except KafkaException as e:
            raise to_bridge_error(e, f"validating offset {offset} of topic {topic}") from e
        finally:
            consumer.close()

    def _list_offsets(
        self, partitions: Iterable[PartitionId], *edges: OffsetKind
    ) -> dict[PartitionId, list[ListOffsetsResultInfo]]:
        with kafka_errors("listing partition offsets"):
            return self._offsets.of(list(partitions), *edges)


def read_offset_ranges(
    settings: KafkaSettings, partitions: Mapping[str, int]
) -> dict[PartitionId, tuple[int, int]]:
    """Return the current offset range of each partition, including open transactions.

    Args:
        partitions: the partition count of each topic.
    """
    ids = [(name, p) for name, count in partitions.items() for p in range(count)]
    return {at: (log.start, log.end) for at, log in LogRangeReader(settings).ranges(ids).items()}
