"""The records of a block of rows, built only when they are sent."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import overload

from bridge.core.model.rows import JournalRow, new_row
from bridge.core.relay.batching import Targets
from bridge.records.headers import Header, HeaderFactory, Kind
from bridge.records.outbound import OutboundRecord, new_record
from bridge.records.record_bytes import framed_headers

__all__ = ["LazyRecords"]

_OfRow = tuple[OutboundRecord, ...]


@dataclass(frozen=True, slots=True)
class LazyRecords(Sequence[_OfRow]):
    """For each of some rows that were checked already, its records.

    Headers are several times as many objects as the rest of a row. The bulk publisher needs none of
    them, and for librdkafka they take no memory in the queue.

    Attributes:
        rows: their payloads are the records' values, and their metadata the last headers.
        timestamps_ms: of the records, which need not be the event times.
        framed_metadata: empty, or the metadata of each row as `framed_headers` returns it.
    """

    factory: HeaderFactory
    rows: Sequence[JournalRow]
    keys: Sequence[bytes]
    kinds: Sequence[Kind]
    targets: Sequence[Targets]
    timestamps_ms: Sequence[int]
    framed_metadata: Sequence[bytes] = ()

    def fields(self) -> list[bytes]:
        """Return for each row what `record_fields` returns for its records."""
        return self.factory.record_fields(self.rows, self.keys, self.kinds, self.framed_metadata)

    def flattened(self) -> Iterator[OutboundRecord]:
        """Yield the records of all rows."""
        built = self.factory.headers(self.rows, self.kinds)
        columns = (self.rows, self.keys, self.targets, self.timestamps_ms, built)
        records = [
            (topic, partition, key, row[2], timestamp_ms, headers)
            for row, key, targets, timestamp_ms, headers in zip(*columns, strict=True)
            for topic, partition in targets
        ]
        return map(new_record, records)

    def redirected(self, topic: str, header: Header) -> LazyRecords:
        """Return each row's first record, for another topic and with one more header."""
        moved = {targets: ((topic, targets[0][1]),) for targets in set(self.targets)}
        targets = list(map(moved.__getitem__, self.targets))
        last = framed_headers([header])
        *columns, metadata, sort_keys = zip(*self.rows, strict=True)
        rows = zip(*columns, [(*headers, header) for headers in metadata], sort_keys, strict=True)
        framed = [headers + last for headers in self.framed_metadata] or [last] * len(self)
        return replace(self, rows=list(map(new_row, rows)), targets=targets, framed_metadata=framed)

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[_OfRow]:
        records = self.flattened()
        return (tuple(islice(records, len(targets))) for targets in self.targets)

    @overload
    def __getitem__(self, at: int) -> _OfRow: ...
    @overload
    def __getitem__(self, at: slice) -> LazyRecords: ...
    def __getitem__(self, at: int | slice) -> _OfRow | LazyRecords:
        if isinstance(at, int):
            index = range(len(self))[at]
            [records] = self[index : index + 1]
            return records
        return replace(
            self,
            rows=self.rows[at],
            keys=self.keys[at],
            kinds=self.kinds[at],
            targets=self.targets[at],
            timestamps_ms=self.timestamps_ms[at],
            framed_metadata=self.framed_metadata[at],
        )
