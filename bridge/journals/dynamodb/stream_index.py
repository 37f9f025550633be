"""Use a table's stream as an index of events by the time at which they were stored.

It finds events early, and has those that were deleted since. Its position is not stored: a starting
relay reads from the oldest record, and skips those older than its cursor. Sweeps wait for the index
and are what guarantees delivery, so the stream must never delay them for long.
"""

import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from concurrent.futures import Executor

from bridge.core.watermark.requests import IndexKey, IndexRead
from bridge.journals.dynamodb.stream_shards import POLL_MS, StreamShards
from bridge.logs import get_logger
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["StreamFeed"]

_log = get_logger("bridge.journals.dynamodb")

_BEGINNING: IndexKey = (0, "", 0)
_STREAM_RETENTION_MS = 86_400_000

_CATCH_UP_LIMIT_MS = 10_000
"""How long a starting relay reads without reaching a new event before it skips the rest: the last
day of a busy table would take hours.
"""

_KEPT = 50_000
"""Unread keys at which polling pauses. As many read keys are kept, for backtracking and for a relay
that has to read again.
"""


class StreamFeed:
    """Follows one stream, once it is `connected`.

    Args:
        now_ms: the store's clock.

    Attributes:
        images: of the events whose keys it keeps.
        delivered_ms: see `StreamShards.delivered_ms`.
    """

    def __init__(self, shards: StreamShards, now_ms: Callable[[], int]) -> None:
        self._shards = shards
        self.images = shards.images
        self.delivered_ms = shards.delivered_ms
        self._now_ms = now_ms
        self._keys: list[IndexKey] = []
        self._polled: list[IndexKey] = []

    def connected(self, threads: Executor) -> None:
        """Reset for a starting relay, whose next request is at its cursor's position."""
        self._threads = threads
        self._cursor: IndexKey | None = None
        self._returned = _BEGINNING  # all keys from the cursor up to here were returned
        self._catches_up = True
        self._idle_since_ms: int | None = None

    def read(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """Return up to `limit` index keys after `after`, up to time `until_ms`."""
        now_ms, start = self._now_ms(), after or _BEGINNING
        if self._cursor is None:
            self._cursor = self._returned = start
            if after is not None and start[0] < now_ms - _STREAM_RETENTION_MS:
                _log.warning("stream_trimmed", from_ms=start[0], found_by="the next sweep")
        with dynamodb_errors("following the table's stream"):
            self._poll(now_ms)
        self._merge(self._cursor)
        response = self._select(start, until_ms, limit)
        if start <= self._returned:
            self._returned = max(self._returned, response.end or (until_ms + 1, "", 0))
        if response.keys or response.end is None:
            self._idle_since_ms = None
        else:
            self._idle_since_ms = self._idle_since_ms or now_ms
            time.sleep(POLL_MS / 1_000)  # the planner repeats its request immediately
        return response

    def _poll(self, now_ms: int) -> None:
        since_ms = self._idle_since_ms
        skips = (
            self._catches_up and since_ms is not None and now_ms - since_ms >= _CATCH_UP_LIMIT_MS
        )
        if skips:
            _log.warning("stream_skipped", from_ms=self._returned[0], found_by="the next sweep")
            self._shards.skip()
        room = len(self._keys) - bisect_right(self._keys, self._returned) < _KEPT
        # otherwise the buffered keys would wait for a shard that is not polled
        if room or since_ms is not None:
            self._shards.poll(self._polled, self._threads, now_ms, all_=room)
        if skips or self._shards.read_up_to_ms is None:
            self._catches_up = False

    def _merge(self, cursor: IndexKey) -> None:
        """Merge in the polled keys; a key that arrives late is moved just ahead of the relay."""
        if not self._polled:
            return
        returned = self._returned
        self._keys += [
            (returned[0] + 1, *k[1:]) if cursor < k <= returned else k for k in self._polled
        ]
        self._polled.clear()
        self._keys.sort()
        old = max(0, bisect_right(self._keys, returned) - _KEPT)
        self.images.forget(key[1:] for key in self._keys[:old])
        del self._keys[:old]

    def _select(self, after: IndexKey, until_ms: int, limit: int) -> IndexRead:
        """While catching up, return keys only up to the slowest shard, so that they come in
        order.
        """
        read_up_to_ms = self._shards.read_up_to_ms if self._catches_up else None
        known_ms = until_ms if read_up_to_ms is None else min(until_ms, read_up_to_ms)
        end = (known_ms + 1, "", 0)
        found = self._keys[bisect_right(self._keys, after) : bisect_left(self._keys, end)]
        if len(found) > limit:
            return IndexRead(found[:limit], found[limit - 1])
        return IndexRead(found, None if known_ms == until_ms else max(after, end))
