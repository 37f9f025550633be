"""Collects a transaction's records by partition, and encodes them as record batches.

https://kafka.apache.org/documentation/#recordbatch
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import accumulate, chain, repeat
from operator import add, sub
from struct import Struct
from typing import Any, NamedTuple

from aiokafka import codec
from google_crc32c import value as crc32c

from bridge.clock import wall_clock_ms
from bridge.kafka.client.offsets import PartitionId
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.record_block import RecordsByRow
from bridge.records.record_bytes import VARINTS, SmallKeyCache, record_fields, varint, with_header
from bridge.records.transactions import TransactionRecords

__all__ = ["PendingRecords", "RecordBatch", "compression_of"]

_FRAME = Struct(">qiibI")
"""Base offset, length of the rest, leader epoch, magic, and the checksum of what follows."""

_HEAD = Struct(">hiqqqhii")
"""Attributes, last offset delta, first and largest timestamp, producer id, epoch, first sequence
number, and record count."""

_BEFORE_LENGTH_ENDS = 12
_MAGIC = 2
_TRANSACTIONAL = 0x10
_RECORD_FRAME = 21
"""The most bytes of a record's length, attributes and two deltas."""

_LENGTHS = SmallKeyCache(lambda size: varint(size + 1) + b"\0")
"""A record's length and its unused attributes, by the size of what follows them."""


class Compression(NamedTuple):
    """A codec, and its number in a batch's attributes."""

    number: int
    compress: Callable[[bytes], Any]


def compression_of(properties: Mapping[str, str]) -> Compression | None:
    """Return the codec that librdkafka's properties select, at librdkafka's default level."""
    aliases = ("compression.codec", "compression.type")
    given = [value for name, value in properties.items() if name in aliases and value.strip()]
    name = given[-1].strip() if given else "none"
    return {
        "gzip": Compression(1, partial(codec.gzip_encode, compresslevel=6)),
        "snappy": Compression(2, codec.snappy_encode),
        "lz4": Compression(3, partial(codec.lz4_encode, level=0)),
        "zstd": Compression(4, partial(codec.zstd_encode, level=3)),
    }.get(name.lower())


class RecordBatch(NamedTuple):
    """Consecutive records of one partition, not yet numbered."""

    records: Any
    size: int
    """The number of its records."""
    attributes: int
    first_ms: int
    max_ms: int

    @property
    def encoded_bytes(self) -> int:
        """The length of `encode`'s result."""
        return _FRAME.size + _HEAD.size + len(self.records)

    def encode(self, producer_id: int, epoch: int, sequence: int) -> bytes:
        """Return the batch as it is sent; `sequence` is that of its first record."""
        times, producer = (self.first_ms, self.max_ms), (producer_id, epoch, sequence)
        head = _HEAD.pack(self.attributes, self.size - 1, *times, *producer, self.size)
        checked = b"".join((head, self.records))
        length = _FRAME.size - _BEFORE_LENGTH_ENDS + len(checked)
        return _FRAME.pack(0, length, -1, _MAGIC, crc32c(checked)) + checked


class PendingRecords:
    """The records of one transaction.

    Attributes:
        by_partition: each record's fields, followed by its timestamp.
    """

    def __init__(self) -> None:
        self.by_partition: dict[PartitionId, list[Any]] = defaultdict(list)

    def __len__(self) -> int:
        return sum(map(len, self.by_partition.values())) // 2

    def add(self, records: Iterable[OutboundRecord]) -> None:
        """Append records, in order."""
        queues = self.by_partition
        if not isinstance(records, TransactionRecords):
            for topic, partition, key, value, timestamp_ms, headers in records:
                queues[topic, partition].extend((record_fields(key, value, headers), timestamp_ms))
            return
        starts = {tp: len(queues[tp]) for tp in records.beginning}
        for part in records.parts:
            if not isinstance(part, RecordsByRow):
                self.add(chain.from_iterable(part))
                continue
            block = part.block
            entries = zip(block.fields(), block.timestamps_ms, strict=True)
            for [tp], entry in zip(block.targets, entries, strict=True):
                queues[tp] += entry
        for tp, start in starts.items():
            queues[tp][start] = with_header(queues[tp][start], records.header)

    def batches(
        self, max_bytes: int, compression: Compression | None
    ) -> dict[PartitionId, list[RecordBatch]]:
        """Return each partition's batches. One record always fits."""
        return {
            tp: [_batch(*part, compression) for part in _split(queue[::2], queue[1::2], max_bytes)]
            for tp, queue in self.by_partition.items()
        }


def _split(
    fields: list[bytes], times: list[int], max_bytes: int
) -> Iterator[tuple[list[bytes], list[int]]]:
    room = max_bytes - _FRAME.size - _HEAD.size
    if sum(map(len, fields)) + _RECORD_FRAME * len(fields) <= room:
        yield fields, times
        return
    before = list(accumulate(map(add, map(len, fields), repeat(_RECORD_FRAME)), initial=0))
    start = 0
    while start < len(fields):
        end = max(start + 1, bisect_right(before, before[start] + room) - 1)
        yield fields[start:end], times[start:end]
        start = end


def _batch(fields: list[bytes], times: list[int], compression: Compression | None) -> RecordBatch:
    """Encode records by column, so that no Python code runs for each of them."""
    if SEND_TIME in times:
        now_ms = wall_clock_ms()
        times = [now_ms if time_ms == SEND_TIME else time_ms for time_ms in times]
    count, encoded = len(fields), VARINTS.__getitem__
    time_deltas = map(encoded, map(sub, times, repeat(times[0])))
    deltas = list(map(add, time_deltas, map(encoded, range(count)), strict=True))
    parts = [b""] * (3 * count)
    parts[0::3] = map(
        _LENGTHS.__getitem__, map(add, map(len, deltas), map(len, fields), strict=True)
    )
    parts[1::3], parts[2::3] = deltas, fields
    records, attributes = b"".join(parts), _TRANSACTIONAL
    # Sizes were checked without compression, which can also enlarge.
    if compression and len(compressed := compression.compress(records)) < len(records):
        records, attributes = compressed, attributes | compression.number
    return RecordBatch(records, count, attributes, times[0], max(times))
