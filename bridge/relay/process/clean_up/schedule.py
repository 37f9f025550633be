"""Decides when the clean-up works, so that it slows neither the application nor the relay.

A statement that may scan a table is followed by a pause of a multiple of its duration. So its share
of the database's time stays the same, however large the table is.
"""

import math
from collections.abc import Callable, Iterator, Sequence

from bridge.relay.shard.runtime import Runtime

__all__ = ["BUSY_ROWS", "PERIOD_MS", "POLL_MS", "RETRY_MS", "CleanUpSchedule"]

BATCH_ROWS = 500
"""Rows that one transaction deletes or marks, so that it takes some milliseconds."""

PERIOD_MS = 5_000.0
"""The least pause between two rounds with a trigger, unless the last has left rows."""

QUEUE_PERIOD_MS = 10_000.0
"""The same with a queue. On a quiet database, a round costs more than its rows."""

SWEEP_MS = 60_000.0
"""The least pause between two sweeps with a queue, while no row stays."""

POLL_MS = 1_000.0
"""How often the cursors are read while listed rows wait for them."""

GIVE_WAY_MS = 60_000.0
"""How long it rests during a backlog. If that lasts longer, the table must not grow unchecked."""

RETRY_MS = 600_000.0
"""How long a refused row, or an entry that was put back, is left alone."""

BUSY_ROWS = 10_000
"""A round of so many rows asks idle shards to commit, and the next one follows at once."""

_HURRIED_POLL_MS = 30.0
_BACKLOG_POLL_MS = 100.0

_SCAN_PAUSE = 10
"""Without an index a listing scans the table, so the pause after it is so many times as long."""

_SWEEP_PAUSE = 100
"""The same for a sweep beside a queue, which finds nearly all rows without one."""


class CleanUpSchedule:
    """The pauses and due times of one cleaner. Times are on the monotonic clock.

    Args:
        has_backlog, request_commits, has_queue: see `TableCleaner`.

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
        *,
        has_queue: bool,
    ) -> None:
        self._runtime = runtime
        self.is_stopping = is_stopping
        self._has_backlog = has_backlog
        self._request_commits = request_commits
        self.is_behind = False
        self._listing_took_ms = 0.0
        self._rested_ms = 0.0
        self._retry_due_ms = 0.0
        self._has_queue = has_queue
        self._swept_at_ms = -math.inf
        self._sweep_took_ms = 0.0
        self._has_kept_rows = False

    def now_ms(self) -> float:
        """Return the current time."""
        return self._runtime.clock_ms()

    # --- between steps -----------------------------------------------------------------------

    def listed(self, took_ms: float) -> None:
        """Record the duration of the listing that every round begins with."""
        self._listing_took_ms = took_ms

    @property
    def rest_ms(self) -> float:
        """The pause between two rounds."""
        least_ms = QUEUE_PERIOD_MS if self._has_queue else PERIOD_MS
        return max(least_ms, _SCAN_PAUSE * self._listing_took_ms)

    def pause_for_cursors(self, rows: int, listed_at_ms: float) -> float:
        """Return the pause before the cursors are read again for so many listed rows.

        An idle shard commits only every 10 s, which is too slow for the rows of a backlog. So it is
        asked to commit at once. The pause grows with the wait, because a shard may be paused.
        """
        if rows < BUSY_ROWS and not self.is_behind:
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

    def give_way(self) -> None:
        """Wait while the relay publishes a backlog, but only `GIVE_WAY_MS` for each backlog."""
        while self._has_backlog():
            if self.is_stopping() or self._rested_ms >= GIVE_WAY_MS:
                return
            self._runtime.pause(_BACKLOG_POLL_MS)
            self._rested_ms += _BACKLOG_POLL_MS
            if not self._has_backlog():
                # The last pages are read, but not yet published. Or one page was merely empty.
                self._runtime.pause(min(self._rested_ms, POLL_MS))
        self._rested_ms = 0.0

    # --- occasional work ---------------------------------------------------------------------

    def is_retry_due(self) -> bool:
        """Return whether the rows that the database has refused are tried again."""
        return self.now_ms() >= self._retry_due_ms

    def retry_later(self) -> None:
        """Record the first refusal since the last retry."""
        self._retry_due_ms = self.now_ms() + RETRY_MS

    def is_sweep_due(self) -> bool:
        """Return whether this round lists the table, to find the rows that are not in the queue."""
        least_ms = 0.0 if self._has_kept_rows else SWEEP_MS
        pause_ms = max(least_ms, _SWEEP_PAUSE * self._sweep_took_ms)
        return not self._has_queue or self.now_ms() >= self._swept_at_ms + pause_ms

    def swept(self, took_ms: float, *, has_kept_rows: bool) -> None:
        """Record a sweep. One that has left rows to the next has no pause after it."""
        self._swept_at_ms = -math.inf if self.is_behind else self.now_ms()
        self._sweep_took_ms = took_ms
        self._has_kept_rows = has_kept_rows

    def sweep_soon(self) -> None:
        """Record that rows of the queue stay: only a sweep reports them, and tries them again."""
        self._has_kept_rows = True
