"""The in-memory counterpart of `bridge.kafka.produce.open_transactions`."""

from collections.abc import Iterable, Mapping

from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, RecordFilter, WrittenRecord
from bridge.records.outbound import OutboundRecord
from tests.doubles.kafka.adapters import translated_errors
from tests.doubles.kafka.broker import MemoryBroker, StoredRecord

__all__ = ["MemoryTails"]


class MemoryTails:
    """Reads the end offsets and last records of many partitions at once."""

    def __init__(self, broker: MemoryBroker) -> None:
        self._broker = broker

    def ends(self, places: Iterable[PartitionId]) -> dict[PartitionId, LogEnd]:
        """Return the offsets of the partitions that exist."""
        with translated_errors("reading partitions"):
            found = self._broker.ends(places)
        return {tp: LogEnd(0, stable, end) for tp, (stable, end) in found.items()}

    def read(
        self,
        spans: Mapping[PartitionId, tuple[int, int]],
        *,
        committed: bool,
        keep: RecordFilter | None = None,
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """Return each partition's records in [start, end), optionally only the committed ones."""
        read = self._broker.committed if committed else self._broker.written
        with translated_errors("reading partitions"):
            return {
                tp: list(
                    filter(keep, (_written(tp, r) for r in read(*tp) if start <= r.offset < end))
                )
                for tp, (start, end) in spans.items()
            }


def _written(tp: PartitionId, r: StoredRecord) -> WrittenRecord:
    record = OutboundRecord(*tp, r.key or b"", r.value, r.timestamp_ms, list(r.headers))
    return WrittenRecord(r.offset, record)
