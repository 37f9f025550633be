"""Splits encoded rows into transactions, limited by records, bytes and partitions.

The publisher enforces a fourth limit, time, by committing early. If throttled or slow brokers do
not accept a transaction in time, its rows are retried in smaller ones.
"""

from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from bridge.core.model.columns import Rows
from bridge.core.model.parking import ParkingChange
from bridge.core.model.positions import Position, SortKey
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow

__all__ = [
    "Batch",
    "BatchLimits",
    "BatchStep",
    "Batcher",
    "Encoded",
    "EncodedBlock",
    "EncodedRow",
    "Targets",
    "rows_taken",
    "single_rows",
]


Targets = tuple[tuple[str, int], ...]
"""(topic, partition) of each of a row's records."""

_GROWTH = 32
"""Transactions needed to grow back to the full size. This is quick on healthy brokers, and rare
enough on slow ones, where every oversized attempt costs a transaction time-out.
"""

_QUOTA_BYTES = 262_144
"""Enough to use up any quota that a full transaction exceeds. Halving alone would cost a time-out
for each step down to here.
"""

_CHUNK_STEPS = 125
"""Steps in a chunk of the queue; few, because a chunk that crosses a limit is counted again."""


class EncodedRow[R](NamedTuple):
    """A row and its Kafka records.

    Attributes:
        records: opaque to the core; empty for a row that goes to no topic.
        size: bytes of all records.
        partitions: (topic, partition) of each record.
        problem: why the row cannot be sent; usually None.
        source: the original row, needed to build a dead letter.
        problem_code: becomes the `reason_code` of the parked entity.
        is_partial: some of its topics have it already, so that a release would duplicate it.
    """

    persistence_id: str
    sequence_nr: int
    place: SortKey
    records: tuple[R, ...]
    size: int
    partitions: Targets
    problem: str | None
    source: JournalRow | None = None
    problem_code: str | None = None
    is_partial: bool = False


@dataclass(frozen=True)
class EncodedBlock[R]:
    """Consecutive rows that can all be sent; never empty.

    Most rows travel in blocks, because objects for each row would cost more than sending it.

    Attributes:
        records, sizes, targets: for each row, what its `EncodedRow` would hold. The records may be
            rebuilt each time that they are read.
    """

    rows: Rows
    records: Sequence[tuple[R, ...]]
    sizes: Sequence[int]
    targets: Sequence[Targets]

    @cached_property
    def rows_by_targets(self) -> Mapping[Targets, int]:
        """How many rows have each item of `targets`; there are few distinct ones."""
        return Counter(self.targets)

    @cached_property
    def partitions(self) -> Counter[tuple[str, int]]:
        """The number of records in each (topic, partition)."""
        found = Counter[tuple[str, int]]()
        for targets, rows in self.rows_by_targets.items():
            for partition in targets:
                found[partition] += rows
        return found

    @property
    def without_topic(self) -> int:
        """The number of rows without a record."""
        return self.rows_by_targets.get((), 0)

    @property
    def place(self) -> SortKey:
        """The sort key of the last row."""
        return self.rows.places[-1]

    @property
    def size(self) -> int:
        """Bytes of all records."""
        return sum(self.sizes)

    def __getitem__(self, part: slice) -> EncodedBlock[R]:
        return EncodedBlock(
            self.rows[part], self.records[part], self.sizes[part], self.targets[part]
        )

    def __iter__(self) -> Iterator[EncodedRow[R]]:
        columns = zip(self.rows, self.records, self.sizes, self.targets, strict=True)
        for row, records, size, targets in columns:
            key = row.persistence_id, row.sequence_nr
            yield EncodedRow(*key, row.place, records, size, targets, None, row)


type Encoded[R] = EncodedRow[R] | EncodedBlock[R]


def single_rows[R](encoded: Iterable[Encoded[R]]) -> list[EncodedRow[R]]:
    """Replace each block by its rows."""
    return [
        row for part in encoded for row in (part if isinstance(part, EncodedBlock) else (part,))
    ]


@dataclass(frozen=True, slots=True)
class BatchLimits:
    """Upper bounds of one transaction; the first row of a batch always fits."""

    max_records: int
    max_bytes: int
    max_partitions: int

    def halved(self) -> BatchLimits:
        """Return limits for half as much data; one row always fits."""
        return replace(
            self, max_records=max(1, self.max_records // 2), max_bytes=max(1, self.max_bytes // 2)
        )

    def grown(self, full: BatchLimits) -> BatchLimits:
        """Return limits one step closer to `full`."""
        records = self.max_records + full.max_records // _GROWTH + 1
        size = self.max_bytes + full.max_bytes // _GROWTH + 1
        return replace(
            self, max_records=min(full.max_records, records), max_bytes=min(full.max_bytes, size)
        )


class BatchStep[R](NamedTuple):
    """One row or one block of rows, and the position after it.

    Attributes:
        row: None if the step only advances the cursor.
        window: the base position for the row's sort key.
        end: the position after the row if it is the last of its page, else None.
        parking: the step's change to a parked entity; usually None.
        heads: for a step without a row, the published heads that move past deleted events.
    """

    row: Encoded[R] | None
    window: Position
    end: Position | None
    parking: ParkingChange | None = None
    heads: Mapping[str, PublishedHead] | None = None

    @property
    def without_topic(self) -> int:
        """How many rows it reads from the journal that go to no topic."""
        if self.parking and self.parking.released:
            return 0
        if isinstance(self.row, EncodedBlock):
            return self.row.without_topic
        return int(self.row is not None and not self.row.records)

    @property
    def position(self) -> Position:
        """The position after the step; computed on demand, as few steps become a cursor."""
        if self.end is not None:
            return self.end
        return self.window if self.row is None else self.window.after_row(self.row.place)

    @property
    def row_count(self) -> int:
        """The number of its rows."""
        row = self.row
        return len(row.rows) if isinstance(row, EncodedBlock) else int(row is not None)


@dataclass(frozen=True, slots=True)
class Batch[R]:
    """The steps of one transaction, in order."""

    steps: tuple[BatchStep[R], ...]


class _Chunk[R]:
    """Consecutive steps with their totals, so that limits need not be checked row by row."""

    __slots__ = ("partitions", "records", "size", "steps")

    def __init__(self, steps: list[BatchStep[R]]) -> None:
        self.steps = steps
        records = size = 0
        partitions: set[tuple[str, int]] = set()
        for step in steps:
            if (row := step.row) is not None:
                # A row without records still takes a step.
                if isinstance(row, EncodedBlock):
                    records += row.partitions.total() + row.without_topic
                else:
                    records += len(row.partitions) or 1
                size += row.size
                partitions.update(row.partitions)
            elif step.heads:
                records += len(step.heads)
        self.records, self.size, self.partitions = records, size, partitions

    def has_room(self, more: _Chunk[R], limits: BatchLimits) -> bool:
        """Return whether both together are within the limits; steps without records always fit."""
        return not more.records or (
            self.records + more.records <= limits.max_records
            and self.size + more.size <= limits.max_bytes
            and len(self.partitions) + len(more.partitions - self.partitions)
            <= limits.max_partitions
        )

    def extend(self, more: _Chunk[R]) -> None:
        self.steps += more.steps
        self.records += more.records
        self.size += more.size
        self.partitions |= more.partitions

    def halves(self) -> list[_Chunk[R]]:
        """Return two chunks with the same rows; none if this is a single row."""
        steps = self.steps
        if half := len(steps) // 2:
            return [_Chunk(steps[:half]), _Chunk(steps[half:])]
        [step] = steps
        if isinstance(block := step.row, EncodedBlock) and (half := len(block.rows) // 2):
            first = BatchStep(block[:half], step.window, None)
            return [_Chunk([first]), _Chunk([step._replace(row=block[half:])])]
        return []


class Batcher[R]:
    """The queue of steps waiting for a transaction.

    Attributes:
        limits: for the next transaction. They are halved after a failure, and then grow back.
    """

    def __init__(self, limits: BatchLimits) -> None:
        self.limits = self._full = limits
        self._taken = False
        self._chunks: deque[_Chunk[R]] = deque()
        self._records = 0
        self._bytes = 0

    def __len__(self) -> int:
        return sum(len(chunk.steps) for chunk in self._chunks)

    @property
    def full(self) -> bool:
        """Whether two full transactions are queued: the next one, and one read ahead."""
        limits = self.limits
        return self._records >= 2 * limits.max_records or self._bytes >= 2 * limits.max_bytes

    def add(self, steps: Iterable[BatchStep[R]]) -> None:
        """Append steps to the queue."""
        self._chunks.extend(self._counted(steps))

    def put_back(self, steps: Iterable[BatchStep[R]]) -> None:
        """Requeue steps at the front, in order, after a transaction was cut short."""
        self._chunks.extendleft(reversed(self._counted(steps)))

    def fit_quota(self) -> None:
        """Lower the limit on bytes at once."""
        self.limits = replace(self.limits, max_bytes=min(self.limits.max_bytes, _QUOTA_BYTES))

    def committed(self, *, throttled: bool = False) -> None:
        """Record that the last batch taken is committed; limits do not grow under a quota."""
        self._taken = False
        if self.limits != self._full and not throttled:
            self.limits = self.limits.grown(self._full)

    def clear(self) -> None:
        """Drop all steps. A batch that was taken but not committed counts as failed."""
        if self._taken:
            self.limits = self.limits.halved()
        self._taken = False
        self._chunks.clear()
        self._records = self._bytes = 0

    def take(self) -> Batch[R] | None:
        """Return the longest prefix of the queue within all limits; None if the queue is empty."""
        if not self._chunks:
            return None
        taken: _Chunk[R] = _Chunk([])
        while self._chunks:
            chunk = self._chunks.popleft()
            if taken.has_room(chunk, self.limits):
                taken.extend(chunk)
            elif halves := chunk.halves():  # the limit lies within
                self._chunks.extendleft(reversed(halves))
            elif not taken.steps:  # the first row always fits, because it cannot be split
                taken.extend(chunk)
            else:
                self._chunks.appendleft(chunk)
                break
        self._taken = True
        self._records -= taken.records
        self._bytes -= taken.size
        return Batch(tuple(taken.steps))

    def _counted(self, steps: Iterable[BatchStep[R]]) -> list[_Chunk[R]]:
        """Cut steps into chunks, and add them to the queue's totals."""
        steps = list(steps)
        chunks = [
            _Chunk(steps[at : at + _CHUNK_STEPS]) for at in range(0, len(steps), _CHUNK_STEPS)
        ]
        self._records += sum(chunk.records for chunk in chunks)
        self._bytes += sum(chunk.size for chunk in chunks)
        return chunks


def rows_taken[R](steps: Iterable[BatchStep[R]]) -> int:
    """Count the rows newly read from the journal; released rows were counted when parked."""
    return sum([step.row_count for step in steps if not (step.parking and step.parking.released)])
