"""The stream of a table as an index of events by their time in the table.

It helps to find events soon, and has those that were deleted meanwhile. Its place is not kept: a
relay that starts reads it from its oldest record on, and leaves out what is older than its cursor.
Sweeps wait behind the index, so the stream must never hold that up for long: they are what makes
delivery certain.
"""

import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from concurrent.futures import Executor

import structlog

from bridge.core.watermark.requests import IndexKey, IndexRead
from bridge.journals.dynamodb.stream_shards import POLL_MS, StreamShards
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["StreamFeed"]

_log = structlog.get_logger("bridge.journals.dynamodb")

_BEGINNING: IndexKey = (0, "", 0)
_KEPT_BY_DYNAMODB_MS = 86_400_000

_PATIENCE_MS = 10_000
"""How long a relay that starts reads the stream without coming to a new event, before it skips the
rest: the last day of a busy table would take hours."""

_KEPT = 50_000
"""Keys that wait to be looked up before no more are read; as many are kept behind them, for a look
back and for a relay that has to read again."""


class StreamFeed:
    """Follows one stream, once it is `connected`.

    Args:
        now_ms: the store's clock.

    Attributes:
        images: of the events whose keys it keeps.
    """

    def __init__(self, shards: StreamShards, now_ms: Callable[[], int]) -> None:
        self._shards = shards
        self.images = shards.images
        self._now_ms = now_ms
        self._keys: list[IndexKey] = []
        self._heard: list[IndexKey] = []

    def connected(self, threads: Executor) -> None:
        """A relay starts: the next question names the place of its cursor."""
        self._threads = threads
        self._cursor: IndexKey | None = None
        self._told = _BEGINNING  # all keys from the cursor up to here were in answers
        self._catches_up = True
        self._in_vain_since_ms: int | None = None

    def read(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """See :class:`bridge.core.watermark.requests.ReadIndex`."""
        now_ms, place = self._now_ms(), after or _BEGINNING
        if self._cursor is None:
            self._cursor = self._told = place
            if after is not None and place[0] < now_ms - _KEPT_BY_DYNAMODB_MS:
                _log.warning("stream_trimmed", from_ms=place[0], found_by="the next sweep")
        with dynamodb_errors("following the table's stream"):
            self._hear(now_ms)
        self._file(self._cursor)
        answer = self._answer(place, until_ms, limit)
        if place <= self._told:
            self._told = max(self._told, answer.end or (until_ms + 1, "", 0))
        if answer.keys or answer.end is None:
            self._in_vain_since_ms = None
        else:
            self._in_vain_since_ms = self._in_vain_since_ms or now_ms
            time.sleep(POLL_MS / 1_000)  # the next question comes at once
        return answer

    def _hear(self, now_ms: int) -> None:
        since_ms = self._in_vain_since_ms
        skips = self._catches_up and since_ms is not None and now_ms - since_ms >= _PATIENCE_MS
        if skips:
            _log.warning("stream_skipped", from_ms=self._told[0], found_by="the next sweep")
            self._shards.skip()
        room = len(self._keys) - bisect_right(self._keys, self._told) < _KEPT
        if room or since_ms is not None:  # else all that wait would wait for a shard nobody reads
            self._shards.hear(self._heard, self._threads, now_ms, all_=room)
        if skips or self._shards.behind_ms is None:
            self._catches_up = False

    def _file(self, cursor: IndexKey) -> None:
        """Sort in what was heard; what a shard tells late goes in front of the relay."""
        if not self._heard:
            return
        told = self._told
        self._keys += [(told[0] + 1, *k[1:]) if cursor < k <= told else k for k in self._heard]
        self._heard.clear()
        self._keys.sort()
        old = max(0, bisect_right(self._keys, told) - _KEPT)
        self.images.forget(key[1:] for key in self._keys[:old])
        del self._keys[:old]

    def _answer(self, after: IndexKey, until_ms: int, limit: int) -> IndexRead:
        """While a relay catches up the slowest shard sets the pace: so events come by time."""
        behind_ms = self._shards.behind_ms if self._catches_up else None
        known_ms = until_ms if behind_ms is None else min(until_ms, behind_ms)
        end = (known_ms + 1, "", 0)
        found = self._keys[bisect_right(self._keys, after) : bisect_left(self._keys, end)]
        if len(found) > limit:
            return IndexRead(found[:limit], found[limit - 1])
        return IndexRead(found, None if known_ms == until_ms else max(after, end))
