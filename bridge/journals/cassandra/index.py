"""Read a layout's index by time across its partitions.

A partition holds one *lane* (a slot in layout `bridge`, otherwise a tag) of one time *bucket*. The
index only finds events sooner: the sweep finds any that it misses.
"""

import heapq
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from itertools import groupby, islice
from operator import itemgetter

from cassandra import ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.watermark.requests import IndexKey, IndexRead
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.logs import get_logger
from bridge.writer.cassandra.driver import bound
from bridge.writer.cassandra.index import HOUR_MS, SLOTS

__all__ = ["TagIndex", "TimeIndex"]

_log = get_logger("bridge.journals.cassandra")

_BUCKETS_BACK = 48
"""Limit for the buckets to scan; each costs a request for each lane, even if it is empty."""

_MAX_TAGS = 64
"""Each tag costs a request at every scan, ten times a second."""

_BUCKET_SIZES_MS = (2**62, 24 * HOUR_MS, HOUR_MS, 60_000, 1_000, 1)
"""The bucket sizes that applications may use; the first stands for no buckets at all."""

_SAMPLE_PERIOD_S = 2.0
_MIN_FETCHED = 1_000


class TimeIndex:
    """The index of layout `bridge`, over one session."""

    def __init__(self, session: Session, table: CassandraTable) -> None:
        self._session = session
        self._table = table
        self._bucket_ms = HOUR_MS
        self._warned: set[str] = set()

    def read(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """Return up to `limit` index keys after `after`, up to time `until_ms`."""
        start = after or (0, "", 0)
        with cassandra_errors("reading the index by time"):
            later = (key for key in self._keys(start[0], until_ms, limit) if key > start)
            keys = list(islice(later, limit))
        return IndexRead(keys, keys[-1] if len(keys) == limit else None)

    def _lanes(self) -> Collection[int | str]:
        return range(SLOTS)

    def _keys(self, from_ms: int, until_ms: int, limit: int) -> Iterator[IndexKey]:
        """Yield keys sorted and deduplicated: partitions sort by time only, and tags overlap."""
        lanes = self._lanes()
        # One round trip usually suffices: lanes are about equally full.
        fetched = max(_MIN_FETCHED, limit * 6 // 5 // max(1, len(lanes)))
        size_ms = self._bucket_ms
        first_ms = max(from_ms, until_ms - _BUCKETS_BACK * size_ms) // size_ms * size_ms
        for bucket_ms in range(first_ms, until_ms + 1, size_ms):
            pending = [self._query(lane, bucket_ms, from_ms, until_ms, fetched) for lane in lanes]
            merged = heapq.merge(*map(self._results, pending), key=itemgetter(0))
            for _, of_one_time in groupby(merged, itemgetter(0)):
                yield from sorted(set(of_one_time))

    def _query(
        self, lane: int | str, bucket_ms: int, from_ms: int, until_ms: int, fetched: int
    ) -> ResponseFuture:
        partition = {"lane": lane, "bucket_ms": bucket_ms, "hour": bucket_ms // HOUR_MS}
        values = {**partition, "from_ms": from_ms, "until_ms": until_ms}
        statement = bound(self._session, self._table.statement("index"), values)
        statement.fetch_size = fetched
        return self._session.execute_async(statement)

    def _results(self, pending: ResponseFuture) -> Iterator[IndexKey]:
        with self._ignoring_tombstones():
            yield from pending.result()

    @contextmanager
    def _ignoring_tombstones(self) -> Iterator[None]:
        """Tombstones in the index must not stop a journal whose events can be read."""
        try:
            yield
        except ReadFailure:
            self._leave_to_sweep("replicas refuse to read a part of it, for tombstones perhaps")

    def _leave_to_sweep(self, why: str) -> None:
        if why not in self._warned:
            self._warned.add(why)
            _log.warning("index_is_read_in_part", table=self._table.index_table, why=why)


class TagIndex(TimeIndex):
    """An application's own table of events by tag. Its tags are discovered: nothing lists them."""

    def __init__(self, session: Session, table: CassandraTable) -> None:
        super().__init__(session, table)
        self._tags: set[str] = set()
        self._sample_at_s = float("-inf")

    def add_tags(self, tags: Iterable[str]) -> None:
        """Add tags to scan."""
        for tag in tags:
            if len(self._tags) < _MAX_TAGS:
                self._tags.add(tag)
            elif tag not in self._tags:
                self._leave_to_sweep(f"there are more than {_MAX_TAGS} tags")

    def _lanes(self) -> Collection[str]:
        if time.monotonic() >= self._sample_at_s:
            with self._ignoring_tombstones():
                self._sample()
            self._sample_at_s = time.monotonic() + _SAMPLE_PERIOD_S
        return self._tags

    def _sample(self) -> None:
        """Sample partitions for their tags, and infer the bucket size from their start times."""
        found = self._session.execute(bound(self._session, self._table.statement("tags"))).all()
        self.add_tags(tag for tag, *_ in found)
        starts_ms = {start_ms for _, *bucket in found for start_ms in bucket}
        self._bucket_ms = next(
            size for size in _BUCKET_SIZES_MS if not any(start % size for start in starts_ms)
        )
