"""Records by column. An object for a record is built only when somebody asks for one.

Headers are several times as many objects as the rest of a record. The bulk publisher needs none of
them, and for librdkafka they take no memory in the queue.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice, pairwise
from operator import add, itemgetter
from typing import NamedTuple, overload

from bridge.core.relay.batching import Targets
from bridge.records.header_columns import HeaderColumn, last_headers
from bridge.records.headers import LastHeaders, OwnHeaders, Pick, encode_nul_values
from bridge.records.outbound import OutboundRecord, new_record
from bridge.records.record_bytes import RECORD_OVERHEAD, VARINTS

__all__ = ["RecordBlock", "RecordsByRow"]

_OfRow = tuple[OutboundRecord, ...]


class RecordBlock(NamedTuple):
    """Some records, with one item for each in every column.

    Attributes:
        targets: each holds the record's one (topic, partition).
        keys: with `own`, these are the persistence ids.
        timestamps_ms: of the records, which need not be the event times.
        own: None if a format has changed the key or one of these headers. Then `last` has them all.
    """

    targets: Sequence[Targets]
    keys: Sequence[bytes]
    values: Sequence[bytes | None]
    timestamps_ms: Sequence[int]
    own: OwnHeaders | None
    last: LastHeaders

    def picked(self, pick: Pick) -> RecordBlock:
        """Return the records that `pick` takes from each column."""
        own = self.own and OwnHeaders(*map(pick, self.own))
        last = LastHeaders(*map(pick, self.last))
        targets, keys, values = pick(self.targets), pick(self.keys), pick(self.values)
        return RecordBlock(targets, keys, values, pick(self.timestamps_ms), own, last)

    def redirected(self, topic: str, name: str, value: str) -> RecordBlock:
        """Return the records for another topic, and with one more header."""
        moved = {targets: ((topic, targets[0][1]),) for targets in set(self.targets)}
        targets = list(map(moved.__getitem__, self.targets))
        added = last_headers([HeaderColumn(name, [value] * len(targets))])
        return self._replace(targets=targets, last=self.last.followed_by(added))

    def size_bounds(self) -> list[int]:
        """Return an upper bound of each record's `exact_size`, at a fraction of its cost."""
        columns = zip(self.keys, self.values, self.last.framed, strict=True)
        sizes = [
            RECORD_OVERHEAD + len(key) + len(value or b"") + len(framed)
            for key, value, framed in columns
        ]
        if self.own is None:
            return sizes
        return list(map(add, sizes, self.own.size_bounds(self.keys), strict=True))

    def fields(self) -> list[bytes]:
        """Return what `record_fields` would for each record, without Python code for each."""
        framed_keys = [VARINTS[len(key)] + key for key in self.keys]
        before_last: Sequence[Iterable[bytes]] = [map(VARINTS.__getitem__, self.last.counts)]
        if self.own is not None:
            before_last = self.own.framed(self.keys, framed_keys, self.last.counts)
        columns = (
            framed_keys,
            [VARINTS[-1 if value is None else len(value)] for value in self.values],
            [value or b"" for value in self.values],
            *before_last,
            self.last.framed,
        )
        return list(map(b"".join, zip(*columns, strict=False)))

    def records(self) -> Iterator[OutboundRecord]:
        """Build the records; any thread may call it."""
        own, last = self.own, self.last
        headers = own.listed(last.lists) if own else list(map(list, last.lists))
        if 0 in b"".join(chain(self.keys, last.framed)) or (own and own.has_nul):
            headers = list(map(encode_nul_values, headers))
        columns = (self.targets, self.keys, self.values, self.timestamps_ms, headers)
        records = [
            (topic, partition, key, value, timestamp_ms, headers)
            for [(topic, partition)], key, value, timestamp_ms, headers in zip(
                *columns, strict=True
            )
        ]
        return map(new_record, records)

    def record(self, at: int) -> OutboundRecord:
        """Build one record."""
        return next(self.picked(itemgetter(slice(at, at + 1))).records())


@dataclass(frozen=True, slots=True)
class RecordsByRow(Sequence[_OfRow]):
    """For each of some rows, its records. A slice shares the columns.

    Attributes:
        starts: the index of each row's first record in `whole`, and that after the last row's.
    """

    whole: RecordBlock
    starts: Sequence[int]

    @property
    def block(self) -> RecordBlock:
        """The records of all rows."""
        start, end = self.starts[0], self.starts[-1]
        if end - start == len(self.whole.keys):
            return self.whole
        return self.whole.picked(itemgetter(slice(start, end)))

    def __len__(self) -> int:
        return len(self.starts) - 1

    def __iter__(self) -> Iterator[_OfRow]:
        records = self.block.records()
        return (tuple(islice(records, end - start)) for start, end in pairwise(self.starts))

    @overload
    def __getitem__(self, at: int) -> _OfRow: ...
    @overload
    def __getitem__(self, at: slice) -> RecordsByRow: ...
    def __getitem__(self, at: int | slice) -> _OfRow | RecordsByRow:
        if isinstance(at, int):
            index = range(len(self))[at]
            return tuple(self[index : index + 1].block.records())
        first, end, _ = at.indices(len(self))
        return replace(self, starts=self.starts[first : max(first, end) + 1])
