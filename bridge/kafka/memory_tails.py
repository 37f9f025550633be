"""The ends of partitions of a broker in memory; see `bridge.kafka.tails.KafkaTails`."""

from collections.abc import Iterable, Mapping

from bridge.envelope.records import OutboundRecord
from bridge.errors import UnavailableError
from bridge.kafka.memory_broker import BrokerError, MemoryBroker, StoredRecord
from bridge.kafka.offsets import Place
from bridge.kafka.tails import LogEnd, Written

__all__ = ["MemoryTails"]


class MemoryTails:
    """Looks at many partitions at a time."""

    def __init__(self, broker: MemoryBroker) -> None:
        self._broker = broker

    def ends(self, places: Iterable[Place]) -> dict[Place, LogEnd]:
        """The ends of partitions; those that do not exist are left out."""
        try:
            found = self._broker.ends(places)
        except BrokerError as fault:
            raise _error(fault) from fault
        return {place: LogEnd(0, stable, end) for place, (stable, end) in found.items()}

    def read(
        self, spans: Mapping[Place, tuple[int, int]], *, committed: bool
    ) -> dict[Place, list[Written]]:
        """The records of [start, end) of each partition; all, or what readers get."""
        read = self._broker.committed if committed else self._broker.written
        try:
            return {
                place: [_written(place, r) for r in read(*place) if start <= r.offset < end]
                for place, (start, end) in spans.items()
            }
        except BrokerError as fault:
            raise _error(fault) from fault


def _written(place: Place, r: StoredRecord) -> Written:
    record = OutboundRecord(*place, r.key or b"", r.value, r.timestamp_ms, list(r.headers))
    return Written(r.offset, record)


def _error(fault: BrokerError) -> UnavailableError:
    what = f"memory broker: looking at partitions: {fault.name}"
    return UnavailableError(what, "see why the broker refuses", code="kafka-unavailable")
