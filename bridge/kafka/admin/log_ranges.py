"""Where the logs of partitions begin and end, and whether an offset still belongs to them."""

from collections.abc import Iterable
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import ListOffsetsResultInfo

from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import outage, to_bridge_error
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["LogRange", "LogRangeReader"]


_VALIDATION_S = 10.0

# The client says the last one when it would start elsewhere and is not allowed to: truncation as
# well as an offset out of range.
_NOT_THE_SAME_LOG = {
    KafkaError._LOG_TRUNCATION,
    KafkaError.OFFSET_OUT_OF_RANGE,
    KafkaError._AUTO_OFFSET_RESET,
}


class LogRange(NamedTuple):
    """Offsets of a partition.

    Attributes:
        start: the first one that is still there.
        end: behind the last one; aborted and open transactions count.
        leader_epoch: of the leader that told the end; None: the broker does not say.
    """

    start: int
    end: int
    leader_epoch: int | None


class LogRangeReader:
    """Looks at partitions beside the consumer; calls block and may come from any thread."""

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._offsets = KafkaOffsets(settings)

    def ranges(self, places: Iterable[PartitionId]) -> dict[PartitionId, LogRange]:
        """Beginning and end of each partition."""
        return {
            place: LogRange(start.offset, end.offset, end.leader_epoch)
            for place, (start, end) in self._ask(places, OffsetKind.BEGIN, OffsetKind.END).items()
        }

    def leader_epochs(self, places: Iterable[PartitionId]) -> dict[PartitionId, int | None]:
        """Epoch of each partition's leader."""
        return {
            place: end.leader_epoch for place, (end,) in self._ask(places, OffsetKind.END).items()
        }

    def was_truncated(self, place: PartitionId, offset: int, leader_epoch: int) -> bool:
        """Whether records below `offset` are others than the leader of `leader_epoch` had.

        Asks as a consumer does that moves to another leader (KIP-320).
        """
        consumer = create_client(Consumer, self._settings.reader())
        try:
            consumer.assign([TopicPartition(*place, offset, leader_epoch=leader_epoch)])
            wait = BrokerWait(_VALIDATION_S, self._settings)
            while (message := consumer.poll(POLL_S)) is None:
                if wait.is_over():
                    raise outage(f"no response about offset {offset} of {place[0]}[{place[1]}]")
            error = message.error()
            if error is None or error.code() == KafkaError._PARTITION_EOF:
                return False
            if error.code() in _NOT_THE_SAME_LOG:
                return True
            raise KafkaException(error)
        except KafkaException as e:
            raise to_bridge_error(e, f"validating offset {offset} of topic {place[0]}") from e
        finally:
            consumer.close()

    def _ask(
        self, places: Iterable[PartitionId], *edges: OffsetKind
    ) -> dict[PartitionId, list[ListOffsetsResultInfo]]:
        try:
            return self._offsets.of(list(places), *edges)
        except KafkaException as e:
            raise to_bridge_error(e, "asking for the ends of partitions") from e
