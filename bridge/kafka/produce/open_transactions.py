"""Reads the ends of partitions, including records of open and aborted transactions."""

from collections.abc import Callable, Iterable
from itertools import chain
from typing import NamedTuple

from confluent_kafka import Message

from bridge.errors import UnavailableError
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import OffsetRanges, RangeReader, SilenceLimit, headers_of
from bridge.records.outbound import OutboundRecord

__all__ = ["KafkaTails", "LogEnd", "RecordFilter", "WrittenRecord"]

_SILENCE_LIMIT_S = 10.0
"""A former leader stays silent for ever, and the retry needs time too."""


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


RecordFilter = Callable[[WrittenRecord], bool]


class KafkaTails:
    """Reads many partitions at once; calls raise errors of :mod:`bridge.errors`."""

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._offsets = KafkaOffsets(settings)

    def ends(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, LogEnd]:
        """Return the offsets of the partitions that exist."""
        with kafka_errors("listing partition offsets"):
            results = self._offsets.at_once(
                list(partitions), OffsetKind.BEGIN, OffsetKind.STABLE, OffsetKind.END
            )
        return {
            tp: LogEnd(*(result.offset for result in offsets)) for tp, offsets in results.items()
        }

    def read(
        self, spans: OffsetRanges, *, committed: bool, keep: RecordFilter | None = None
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """Return each partition's records in [start, end), in order.

        Args:
            committed: read with ``read_committed`` instead of ``read_uncommitted``.
            keep: selects the records; the others take no memory.
        """
        found: dict[PartitionId, list[WrittenRecord]] = {tp: [] for tp in spans}
        if all(start >= end for start, end in spans.values()):
            return found
        limit = SilenceLimit(_SILENCE_LIMIT_S, _unfinished)
        with (
            kafka_errors("reading the ends of partitions"),
            RangeReader(self._settings, limit, committed_only=committed) as reader,
        ):
            for tp, offset, message in chain.from_iterable(reader.polls(spans)):
                written = WrittenRecord(offset, _record(tp, message))
                if keep is None or keep(written):
                    found[tp].append(written)
        return found


def _unfinished(tp: PartitionId, _reached: int, end: int) -> UnavailableError:
    topic, partition = tp
    return outage(f"{topic}[{partition}] could not be read up to offset {end}")


def _record(tp: PartitionId, message: Message) -> OutboundRecord:
    """Return a record that the publishers send with the same bytes."""
    try:
        headers = [(name, _header_value(value)) for name, value in headers_of(message)]
    except UnicodeDecodeError, SystemError:  # another producer's header name is not UTF-8
        headers = []
    key, (_, timestamp_ms) = message.key() or b"", message.timestamp()
    return OutboundRecord(*tp, key, message.value(), timestamp_ms, headers)


def _header_value(value: bytes | None) -> str | bytes | None:
    try:
        return value if value is None or 0 in value else value.decode()
    except UnicodeDecodeError:
        return value
