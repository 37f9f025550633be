"""Decide whether retention can explain why a topic has no record of an event.

Kafka deletes a partition from its start. So it has not deleted an event's record if:

- the partition still starts with the first record that a relay wrote, or before it;
- the partition still holds an earlier event of the entity; or
- the event is newer than the partition's oldest retained transaction marker. A marker has the
  broker's time of the commit, whatever the records' timestamps are, and an event is not published
  before its time.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import closing
from functools import cached_property

from confluent_kafka import Consumer, KafkaException, TopicPartition

from bridge.clock import wall_clock_ms
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S
from bridge.kafka.client.errors import kafka_errors
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.placement import Placement
from bridge.reconcile.topics import read_records
from bridge.records.cut_over import CutOver

__all__ = ["CLOCK_SKEW_MS", "Retention"]

CLOCK_SKEW_MS = 5_000
"""How far a writer's clock may be ahead of a broker's."""

_DAY_MS = 86_400_000
_FIRST_REACH = 256
"""Offsets to read first in search of a marker. Each further read is longer."""


class Retention:
    """The partitions of a journal's topics that may have lost records of a relay.

    Args:
        spans: the offset ranges that were read.
        published_until_ms: a time after which no relay has published, if one is known.

    Attributes:
        deleted: for each such partition, the most records that it can have lost.
    """

    def __init__(
        self,
        settings: KafkaSettings,
        spans: OffsetRanges,
        placement: Placement,
        cut_over: CutOver | None,
        published_until_ms: int | None = None,
    ) -> None:
        self._settings = settings
        self._spans = spans
        self._placement = placement
        self._published_until_ms = published_until_ms
        self.deleted = {
            at: begin - first
            for at, (begin, _) in spans.items()
            if begin > (first := cut_over.end(*at) if cut_over else 0)
        }

    def suspects(
        self, topic: str, persistence_id: bytes, earlier_in: int | None, time_ms: int | None
    ) -> list[PartitionId]:
        """Return the partitions from which an event's record may have been deleted.

        Args:
            earlier_in: a partition with an earlier event of the entity that is not marked late.
            time_ms: the event's time, if it is known.

        Raises:
            BridgeError: the brokers cannot be queried.
        """
        if not self.deleted:
            return []
        partitions = self._placement.partitions(topic, persistence_id)
        found = [at for p in partitions if p != earlier_in and (at := (topic, p)) in self.deleted]
        if time_ms is None:
            return found
        return [at for at in found if (limit := self.newest_ms(at)) is None or time_ms <= limit]

    def newest_ms(self, at: PartitionId) -> int | None:
        """Return the latest time that a partition's deleted events can have; None if unknown."""
        time_ms = self._marker_times.get(at, self._published_until_ms)
        return None if time_ms is None else time_ms + CLOCK_SKEW_MS

    @cached_property
    def _marker_times(self) -> Mapping[PartitionId, int]:
        ends = _first_markers(self._settings, {at: self._spans[at] for at in self.deleted})
        return _newest_timestamps(self._settings, ends) if ends else {}


def _first_markers(settings: KafkaSettings, spans: OffsetRanges) -> dict[PartitionId, int]:
    """Return an offset just above each partition's first marker; a marker is a gap in offsets."""
    found: dict[PartitionId, int] = {}
    following, reach = {at: begin for at, (begin, _) in spans.items()}, _FIRST_REACH
    while left := {at: n for at, n in following.items() if at not in found and n < spans[at][1]}:
        read = {at: (first, min(first + reach, spans[at][1])) for at, first in left.items()}
        for topic, partition, offset, *_ in read_records(settings, read):
            if offset == following[at := (topic, partition)]:
                following[at] += 1
            else:
                found.setdefault(at, offset)
        # Without a later record, the gap may hold only the start of an aborted transaction.
        for at, (_, end) in read.items():
            if at not in found and following[at] < end == spans[at][1]:
                found[at] = end
        reach *= 16
    return found


def _newest_timestamps(
    settings: KafkaSettings, ends: Mapping[PartitionId, int]
) -> dict[PartitionId, int]:
    """Bisect for the highest timestamp below each offset. Only ListOffsets sees a marker's."""
    low = dict.fromkeys(ends, 0)
    high = dict.fromkeys(ends, wall_clock_ms() + _DAY_MS)
    with (
        kafka_errors("listing offsets by time"),
        closing(create_client(Consumer, settings.reader())) as consumer,
    ):
        while middle := {at: (low[at] + high[at] + 1) // 2 for at in ends if low[at] < high[at]}:
            reached = _reached(consumer, middle.items(), ends)
            for at, time_ms in middle.items():
                if at in reached:
                    low[at] = time_ms
                else:
                    high[at] = time_ms - 1
    return {at: time_ms for at, time_ms in low.items() if time_ms}


def _reached(
    consumer: Consumer, times: Iterable[tuple[PartitionId, int]], ends: Mapping[PartitionId, int]
) -> Collection[PartitionId]:
    """Return the partitions that have a timestamp of at least their time below their end."""
    request = [TopicPartition(*at, time_ms) for at, time_ms in times]
    found = consumer.offsets_for_times(request, CALL_TIMEOUT_S)
    for partition in found:
        if partition.error is not None:
            raise KafkaException(partition.error)
    return {
        at
        for partition in found
        if 0 <= partition.offset < ends[at := (partition.topic, partition.partition)]
    }
