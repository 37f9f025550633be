"""Decides when the clean-up works, so that it slows neither the application nor the relay.

A statement that may scan a table is followed by a pause of a multiple of its duration. So its share
of the database's time stays the same, however large the table is.
"""

from collections.abc import Callable, Iterator, Sequence

from bridge.relay.shard.runtime import Runtime

__all__ = ["PERIOD_MS", "CleanUpSchedule"]

BATCH_ROWS = 500
"""Rows that one transaction deletes or looks up, so that it takes some milliseconds."""

PERIOD_MS = 5_000.0
"""The least pause before the next listing, unless the last was full."""

POLL_MS = 1_000.0
"""How often the cursors are read while listed rows wait for them."""

GIVE_WAY_MS = 60_000.0
"""How long it rests during a backlog. If that lasts longer, the table must not grow unchecked."""

RETRY_MS = 600_000.0
"""How long a row that the database has refused is left alone."""

ORPHANS_PERIOD_MS = 3_600_000.0
"""How often to delete the receipts of rows that the application has deleted or changed."""

_HURRIED_ROWS = 10_000
"""A listing of so many rows asks idle shards to commit."""

_HURRIED_POLL_MS = 100.0
_BACKLOG_POLL_MS = 100.0
_SPLIT_PAUSE_MS = 10.0

_SCAN_PAUSE = 10
"""Without an index a listing scans the table, so the pause after it is so many times as long."""

_SEARCH_PAUSE = 100
"""The same for a search of all bundles."""


class CleanUpSchedule:
    """The pauses and due times of one cleaner. Times are on the monotonic clock.

    Args:
        has_backlog, request_commits: see `TableCleaner`.

    Attributes:
        is_stopping: returns whether the process is about to end.
        is_behind: the last round has left rows to the next.
    """

    def __init__(
        self,
        runtime: Runtime,
        is_stopping: Callable[[], bool],
        has_backlog: Callable[[], bool],
        request_commits: Callable[[], None],
    ) -> None:
        self._runtime = runtime
        self.is_stopping = is_stopping
        self._has_backlog = has_backlog
        self._request_commits = request_commits
        self.is_behind = False
        self._listing_took_ms = 0.0
        self._rested_ms = 0.0
        self._retry_due_ms = 0.0
        self._orphans_due_ms = 0.0
        self._search_due_ms = 0.0

    def now_ms(self) -> float:
        """Return the current time."""
        return self._runtime.clock_ms()

    # --- between steps -----------------------------------------------------------------------

    def listed(self, began_ms: float) -> float:
        """Record that a listing has just ended, and return the current time."""
        ended_ms = self.now_ms()
        self._listing_took_ms = ended_ms - began_ms
        return ended_ms

    @property
    def rest_ms(self) -> float:
        """The pause between two rounds."""
        return max(PERIOD_MS, _SCAN_PAUSE * self._listing_took_ms)

    def pause_for_cursors(self, rows: int, listed_at_ms: float) -> float:
        """Return the pause before the cursors are read again for so many listed rows.

        An idle shard commits only every 10 s, which is too slow for the rows of a backlog. So it is
        asked to commit at once. The pause grows with the wait, because a shard may be paused.
        """
        if rows < _HURRIED_ROWS and not self.is_behind:
            return POLL_MS
        self._request_commits()
        waited_ms = self.now_ms() - listed_at_ms
        return min(POLL_MS, max(_HURRIED_POLL_MS, waited_ms / 10))

    # --- between statements ------------------------------------------------------------------

    def batches[T](self, items: Sequence[T]) -> Iterator[Sequence[T]]:
        """Yield the items of each transaction, and leave a fifth of the time to others."""
        for first in range(0, len(items), BATCH_ROWS):
            self.give_way()
            if self.is_stopping():
                return
            began_ms = self.now_ms()
            yield items[first : first + BATCH_ROWS]
            self._runtime.pause((self.now_ms() - began_ms) / 4)

    def pause_after_split(self) -> None:
        """Wait after some bundles of receipts were split."""
        self._runtime.pause(_SPLIT_PAUSE_MS)
        self.give_way()

    def give_way(self) -> None:
        """Wait while the relay publishes a backlog, but only `GIVE_WAY_MS` for each backlog."""
        while self._has_backlog():
            if self.is_stopping() or self._rested_ms >= GIVE_WAY_MS:
                return
            self._runtime.pause(_BACKLOG_POLL_MS)
            self._rested_ms += _BACKLOG_POLL_MS
        if self._rested_ms:  # the last pages are read, but not yet published
            self._runtime.pause(min(self._rested_ms, POLL_MS))
        self._rested_ms = 0.0

    # --- occasional work ---------------------------------------------------------------------

    def is_retry_due(self) -> bool:
        """Return whether the rows that the database has refused are tried again."""
        return self.now_ms() >= self._retry_due_ms

    def retry_later(self) -> None:
        """Record the first refusal since the last retry."""
        self._retry_due_ms = self.now_ms() + RETRY_MS

    def is_search_due(self) -> bool:
        """Return whether all bundles may be searched for missing receipts."""
        return self.now_ms() >= self._search_due_ms

    def searched(self, began_ms: float) -> None:
        """Record that such a search has just ended."""
        now_ms = self.now_ms()
        self._search_due_ms = now_ms + _SEARCH_PAUSE * (now_ms - began_ms)

    def are_orphans_due(self) -> bool:
        """Return whether the receipts without a row are deleted in this round."""
        return self.now_ms() >= self._orphans_due_ms

    def begin_orphans(self) -> float:
        """Return the current time, and plan the next attempt: a failure must not block the rows."""
        began_ms = self.now_ms()
        self._orphans_due_ms = began_ms + ORPHANS_PERIOD_MS
        return began_ms

    def continue_orphans_soon(self, began_ms: float) -> None:
        """Record that the attempt has left some to the next."""
        self._orphans_due_ms = began_ms + _SCAN_PAUSE * (self.now_ms() - began_ms)
