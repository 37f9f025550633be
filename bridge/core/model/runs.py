"""Sets of sequence numbers as ranges; large ones in chunks, so that a change touches only one.

Where one counter numbers the events of all entities, nearly every event is a range of its own.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from operator import attrgetter
from struct import Struct

from bridge.core.model.id_ranges import IdRange, in_ranges, merged

__all__ = [
    "CHUNK_RUNS",
    "MAX_RUNS",
    "ChunkedRuns",
    "RunChunk",
    "RunChunks",
    "Runs",
    "chunk_changes",
    "chunked",
    "in_runs",
    "with_number",
    "without_first",
]

Runs = tuple[IdRange, ...]
"""Sequence numbers of one entity as the `ranges` of an `IdRanges`.

They are not wrapped in one, which would check all ranges again for each released event.
"""

MAX_RUNS = 1_000
"""Most ranges in the record of a parked entity. Further ones are in chunks."""

CHUNK_RUNS = 100
"""Most ranges in a chunk, which is written again for each event that is added to it."""

_RUN = Struct("qq")
_FIRST = attrgetter("first")


@dataclass(frozen=True, slots=True)
class RunChunk:
    """Consecutive ranges, packed into 16 bytes each. `first` identifies it among an entity's."""

    first: int
    last: int
    packed: bytes

    @classmethod
    def of(cls, runs: Runs) -> RunChunk:
        """Pack at least one range."""
        return cls(runs[0][0], runs[-1][1], b"".join([_RUN.pack(*run) for run in runs]))

    @property
    def runs(self) -> Runs:
        """The unpacked ranges."""
        return tuple(_RUN.iter_unpack(self.packed))


@dataclass(frozen=True, slots=True)
class RunChunks:
    """Sorted chunks. The last is kept apart, so that changing it copies none of the others."""

    earlier: tuple[RunChunk, ...]
    last: RunChunk

    @classmethod
    def of(cls, chunks: Iterable[RunChunk]) -> RunChunks | None:
        """Sort the chunks; None if there are none."""
        found = sorted(chunks, key=_FIRST)
        return cls(tuple(found[:-1]), found[-1]) if found else None

    def __iter__(self) -> Iterator[RunChunk]:
        return chain(self.earlier, (self.last,))

    def around(self, number: int) -> RunChunk | None:
        """Return the last chunk that starts at or before a number."""
        if number >= self.last.first:
            return self.last
        after = bisect_right(self.earlier, number, key=_FIRST)
        return self.earlier[after - 1] if after else None

    def put(self, chunk: RunChunk) -> RunChunks:
        """Add a chunk, or replace the one with the same first number."""
        if chunk.first == self.last.first:
            return RunChunks(self.earlier, chunk)
        if chunk.first > self.last.first:
            return RunChunks((*self.earlier, self.last), chunk)
        others = (run for run in self.earlier if run.first != chunk.first)
        return RunChunks(tuple(sorted([*others, chunk], key=_FIRST)), self.last)

    def without(self, first: int) -> RunChunks | None:
        """Remove the chunk that starts with a number; None if no other is left."""
        return RunChunks.of(run for run in self if run.first != first)


@dataclass(frozen=True, slots=True)
class ChunkedRuns:
    """Ranges that began to exceed `MAX_RUNS`: the lowest ones, and the others in chunks."""

    head: Runs
    chunks: RunChunks

    def __iter__(self) -> Iterator[IdRange]:
        return chain(self.head, chain.from_iterable(chunk.runs for chunk in self.chunks))


def chunked(runs: Runs) -> Runs | ChunkedRuns:
    """Move the ranges beyond `MAX_RUNS` into chunks."""
    chunks = RunChunks.of(_cut(runs[MAX_RUNS:]))
    return runs if chunks is None else ChunkedRuns(runs[:MAX_RUNS], chunks)


def in_runs(runs: Runs | ChunkedRuns, sequence_nr: int) -> bool:
    """Return whether one of the ranges contains the sequence number."""
    if isinstance(runs, ChunkedRuns):
        chunk = runs.chunks.around(sequence_nr)
        if chunk is not None and sequence_nr > chunk.last:
            return False
        runs = runs.head if chunk is None else chunk.runs
    return in_ranges(runs, sequence_nr)


def with_number(runs: Runs | ChunkedRuns, number: int) -> Runs | ChunkedRuns:
    """Add a number that the ranges do not contain."""
    if not isinstance(runs, ChunkedRuns):
        return chunked(merged([*runs, (number, number)]))
    head, chunks = runs.head, runs.chunks
    if (chunk := chunks.around(number)) is None:
        head = merged([*head, (number, number)])
        head, changed = head[:MAX_RUNS], head[MAX_RUNS:]
    else:
        changed = merged([*chunk.runs, (number, number)])
    for run in _cut(changed):
        chunks = chunks.put(run)
    return ChunkedRuns(head, chunks)


def without_first(runs: Runs | ChunkedRuns) -> Runs | ChunkedRuns:
    """Remove the lowest number."""
    if not isinstance(runs, ChunkedRuns):
        return _without_first(runs)
    if head := _without_first(runs.head):
        return ChunkedRuns(head, runs.chunks)
    chunk = next(iter(runs.chunks))
    others = runs.chunks.without(chunk.first)
    return chunk.runs if others is None else ChunkedRuns(chunk.runs, others)


def chunk_changes(
    before: RunChunks | None, after: RunChunks | None
) -> tuple[list[RunChunk], list[int]]:
    """Return the chunks that are new or changed, and the first numbers of those that are gone."""
    old: Iterable[RunChunk] = before or ()
    new: Iterable[RunChunk] = after or ()
    if before and after and before.earlier is after.earlier:
        old, new = [before.last], [after.last]
    gone = {chunk.first: chunk for chunk in old}
    return [chunk for chunk in new if gone.pop(chunk.first, None) != chunk], list(gone)


def _without_first(runs: Runs) -> Runs:
    first, last = runs[0]
    return runs[1:] if first == last else ((first + 1, last), *runs[1:])


def _cut(runs: Runs) -> Iterator[RunChunk]:
    return (RunChunk.of(runs[at : at + CHUNK_RUNS]) for at in range(0, len(runs), CHUNK_RUNS))
