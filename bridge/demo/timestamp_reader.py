"""The demo's "usual way": poll for rows after the latest timestamp seen."""

import bisect
import threading
from collections.abc import Collection, Iterable
from contextlib import closing
from dataclasses import dataclass

from bridge.clock import wall_clock_ms
from bridge.core.model.rows import RowKey
from bridge.demo.background import Background
from bridge.demo.databases import BEGINNING, DemoDatabase
from bridge.demo.scenario import Deposit
from bridge.demo.writers import CommittedEvent

__all__ = ["MissedEvent", "TimestampReader"]

POLL_S = 0.1


@dataclass(frozen=True, slots=True)
class MissedEvent:
    """A lost event.

    Attributes:
        cursor_ms: the timestamp of the reader's cursor when the event committed.
    """

    event: CommittedEvent
    cursor_ms: int


class TimestampReader:
    """Polls the journal with a timestamp cursor.

    Attributes:
        arrivals: the events that it has read, in order.
    """

    def __init__(self, database: DemoDatabase) -> None:
        self.arrivals: list[Deposit] = []
        self._database = database
        self._cursor = BEGINNING
        self._moves: list[tuple[int, int]] = []  # when the cursor moved, and to which timestamp
        self._written = threading.Event()
        self._thread = Background("timestamp-reader", self._read)

    def check(self) -> None:
        """Re-raise a failure of the polling thread."""
        self._thread.check()

    def finish(self) -> None:
        """Poll a last time and stop. Call it after the writers have finished."""
        self._written.set()
        self._thread.join()

    def skipped(self, committed: Iterable[CommittedEvent]) -> list[CommittedEvent]:
        """Return the events that it will never read: not after its cursor, and not delivered."""
        cursor = self._cursor
        got = {deposit.key for deposit in list(self.arrivals)}
        return [c for c in committed if (c.timestamp_ms, *c.key) <= cursor and c.key not in got]

    def example(
        self, committed: Collection[CommittedEvent], lost: Collection[RowKey]
    ) -> MissedEvent | None:
        """Return the lost event that was furthest below the cursor when it committed."""
        ours = [MissedEvent(c, self._cursor_at(c.committed_ms)) for c in committed if c.key in lost]
        beyond = [missed for missed in ours if missed.cursor_ms > missed.event.timestamp_ms]
        return max(beyond, key=lambda m: m.cursor_ms - m.event.timestamp_ms, default=None)

    def _cursor_at(self, wall_ms: int) -> int:
        index = bisect.bisect_right(self._moves, wall_ms, key=lambda move: move[0])
        return self._moves[index - 1][1] if index else 0

    def _read(self) -> None:
        with closing(self._database.connect()) as session:
            last = False
            while not last:
                last = self._written.is_set()  # all earlier commits are visible now
                self._take(session.after(self._cursor))
                self._written.wait(POLL_S)

    def _take(self, found: list[Deposit]) -> None:
        if not found:
            return
        self.arrivals += found
        newest = found[-1]
        self._cursor = (newest.timestamp_ms, newest.persistence_id, newest.sequence_nr)
        self._moves.append((wall_clock_ms(), newest.timestamp_ms))
