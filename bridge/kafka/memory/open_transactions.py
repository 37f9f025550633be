"""The ends of partitions of a broker in memory; see
`bridge.kafka.produce.open_transactions.KafkaTails`.
"""

from collections.abc import Iterable, Mapping

from bridge.envelope.records import OutboundRecord
from bridge.errors import UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.memory.broker import BrokerError, MemoryBroker, StoredRecord
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord

__all__ = ["MemoryTails"]


class MemoryTails:
    """Looks at many partitions at a time."""

    def __init__(self, broker: MemoryBroker) -> None:
        self._broker = broker

    def ends(self, places: Iterable[PartitionId]) -> dict[PartitionId, LogEnd]:
        """The ends of partitions; those that do not exist are left out."""
        try:
            found = self._broker.ends(places)
        except BrokerError as fault:
            raise _error(fault) from fault
        return {place: LogEnd(0, stable, end) for place, (stable, end) in found.items()}

    def read(
        self, spans: Mapping[PartitionId, tuple[int, int]], *, committed: bool
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """The records of [start, end) of each partition; all, or what readers get."""
        read = self._broker.committed if committed else self._broker.written
        try:
            return {
                place: [_written(place, r) for r in read(*place) if start <= r.offset < end]
                for place, (start, end) in spans.items()
            }
        except BrokerError as fault:
            raise _error(fault) from fault


def _written(place: PartitionId, r: StoredRecord) -> WrittenRecord:
    record = OutboundRecord(*place, r.key or b"", r.value, r.timestamp_ms, list(r.headers))
    return WrittenRecord(r.offset, record)


def _error(fault: BrokerError) -> UnavailableError:
    what = f"memory broker: looking at partitions: {fault.name}"
    return UnavailableError(what, "see why the broker refuses", code="kafka-unavailable")
