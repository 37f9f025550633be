"""Read the copies of parked events from the dead-letter topic."""

from collections.abc import Iterator

from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.errors import UnavailableError
from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord, OffsetRanges, RangeReader, SilenceLimit
from bridge.records.event_copies import copied_number, copied_rows

__all__ = ["KafkaEventCopies"]

_SILENCE_S = 30.0
"""Longer than another shard's transaction can stay open."""


class KafkaEventCopies:
    """Implements `bridge.relay.shard.ports.EventCopies`; used by one thread at a time.

    The first call scans the topic, and later ones only its new records and the entity's own range.
    """

    def __init__(self, settings: KafkaSettings, topics: KafkaTopics, name: str) -> None:
        self._settings = settings
        self._topics = topics
        self._name = name
        self._scanned: dict[PartitionId, int] = {}
        self._ranges: dict[bytes, dict[PartitionId, tuple[int, int]]] = {}

    def events(self, persistence_id: str, first: int) -> Iterator[JournalRow]:
        key, logs = persistence_id_bytes(persistence_id), self._logs()
        self._scan(logs)
        # Partitions are only ever added, and the scan has found an entity's older ones first.
        for at, (start, end) in self._ranges.get(key, {}).items():
            records = self._records({at: (max(start, logs[at][0]), end)})
            yield from copied_rows(
                (record.headers, record.value or b"")
                for record in records
                if record.key == key and (copied_number(record.headers) or -1) >= first
            )

    def _logs(self) -> OffsetRanges:
        partitions = self._topics.partition_count(self._name)
        return read_offset_ranges(self._settings, {self._name: partitions})

    def _scan(self, logs: OffsetRanges) -> None:
        new = {at: (max(start, self._scanned.get(at, 0)), end) for at, (start, end) in logs.items()}
        for record in self._records(new):
            if record.key is not None and copied_number(record.headers) is not None:
                ranges = self._ranges.setdefault(record.key, {})
                at = (record.topic, record.partition)
                ranges[at] = (ranges.get(at, (record.offset,))[0], record.offset + 1)
        self._scanned = {at: end for at, (_, end) in logs.items()}

    def _records(self, ranges: OffsetRanges) -> Iterator[LogRecord]:
        if all(start >= end for start, end in ranges.values()):
            return
        with kafka_errors(f"reading topic {self._name}"):
            limit = SilenceLimit(_SILENCE_S, _hidden)
            with RangeReader(self._settings, limit, bulk=True) as reader:
                yield from reader.records(ranges)


def _hidden(at: PartitionId, _reached: int, end: int) -> UnavailableError:
    return outage(f"{at[0]}[{at[1]}] returns no committed records up to offset {end}")
