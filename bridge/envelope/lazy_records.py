"""The records of a block of rows, built only when they are sent."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter, itemgetter
from typing import overload

from bridge.core.model.rows import JournalRow
from bridge.envelope.headers import Entity, HeaderFactory, Kind
from bridge.envelope.outbound import OutboundRecord, new_record

__all__ = ["LazyRecords"]

_TOPIC, _PARTITION = itemgetter(0), itemgetter(1)
_KEY, _PAYLOAD = itemgetter(0), attrgetter("payload")


@dataclass(frozen=True, slots=True)
class LazyRecords(Sequence[OutboundRecord]):
    """One raw record for each of some rows that were checked already.

    Headers are several times as many objects as the rest of a row. Built just before they are sent
    and freed just after, they stay in the processor's cache and take no memory in the queue.

    Attributes:
        partitions: (topic, partition) of each record.
        timestamps_ms: of the records, which need not be the event times.
    """

    factory: HeaderFactory
    rows: Sequence[JournalRow]
    entities: Sequence[Entity]
    kinds: Sequence[Kind]
    partitions: Sequence[tuple[str, int]]
    timestamps_ms: Sequence[int]

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[OutboundRecord]:
        topics, numbers = map(_TOPIC, self.partitions), map(_PARTITION, self.partitions)
        keys, values = map(_KEY, self.entities), map(_PAYLOAD, self.rows)
        headers = self.factory.headers(self.rows, self.entities, self.kinds)
        fields = zip(topics, numbers, keys, values, self.timestamps_ms, headers, strict=True)
        return map(new_record, fields)

    @overload
    def __getitem__(self, at: int) -> OutboundRecord: ...
    @overload
    def __getitem__(self, at: slice) -> "LazyRecords": ...
    def __getitem__(self, at: int | slice) -> "OutboundRecord | LazyRecords":
        if isinstance(at, int):
            index = range(len(self))[at]
            [record] = self[index : index + 1]
            return record
        return replace(
            self,
            rows=self.rows[at],
            entities=self.entities[at],
            kinds=self.kinds[at],
            partitions=self.partitions[at],
            timestamps_ms=self.timestamps_ms[at],
        )
