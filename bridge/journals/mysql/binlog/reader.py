"""Pages of the binary log."""

import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition, progress_key
from bridge.core.model.rows import JournalRow, RowKey
from bridge.errors import BridgeError, OperatorError
from bridge.journals.mysql.binlog.transactions import Step, Transactions
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits

__all__ = ["LogPage", "LogReader"]

READ_S = 0.5
"""How long a page is waited for while the log goes on about other tables."""

RECALLED_TRANSACTIONS = 2_000
"""Transactions before the place to go on from that are read again, for the events in them."""

RECALL_S = 2.0
"""How long that may take."""


class LogPage(NamedTuple):
    """Rows, the place behind them, and whether it is the one that was to be reached."""

    rows: list[JournalRow]
    end: BinlogPosition
    reached: bool


class LogReader:
    """Reads on from a place; used by one thread at a time.

    Args:
        transactions: gives the rows.
        limits: bounds of a page.
        require_logged: raises GoneError unless the log goes on behind these transactions.
    """

    def __init__(
        self,
        transactions: Transactions,
        limits: PageLimits,
        require_logged: Callable[[GtidState], object],
    ) -> None:
        self._require_logged = require_logged
        self._transactions = transactions
        self._limits = limits
        self._steps: Iterator[Step] = iter(())
        self._held: Step | None = None
        self._end: BinlogPosition | None = None

    def begin(self, position: BinlogPosition, began: GtidState) -> list[RowKey]:
        """Go to a place; the events that were committed shortly before it, oldest first.

        Args:
            began: where this log began to be read: what is before it was not published from it.

        Raises:
            GoneError: the log is not there from that place on.
        """
        self._require_logged(position.taken)
        passed = self._recall(position, position.taken.earlier(RECALLED_TRANSACTIONS, began))
        if self._end != position:
            self._go(position)
        return passed

    def check(self, position: BinlogPosition) -> None:
        """Make sure that the log is there from a place on.

        Raises:
            GoneError: it is not.
        """
        self._require_logged(position.taken)
        self._go(position)

    def read(self, position: BinlogPosition, until: GtidState) -> LogPage:
        """The next page behind a place.

        Args:
            until: transactions that were committed: at them the log ends for now.
        """
        steps = self._go(position) if self._end != position else self._steps
        rows: list[JournalRow] = []
        end, room, deadline = position, self._limits.max_bytes, time.monotonic() + READ_S
        try:
            while self._held is not None or not end.taken.covers(until):
                row, size, behind = self._held or next(steps)
                self._held = None
                if row is not None:
                    room -= size
                    if rows and (room < 0 or len(rows) == self._limits.max_rows):
                        self._held = row, size, behind
                        break
                    rows.append(row)
                end = behind
                if not rows and time.monotonic() > deadline:
                    break
        except BridgeError:
            self._end = None
            if rows:  # what comes next is read anew, and fails then
                return LogPage(rows, end, reached=False)
            raise
        self._end = end
        reached = self._held is None and end.taken.covers(until)
        return LogPage(rows, end, reached)

    def interrupt(self) -> None:
        """Make a call that another thread is in fail soon."""
        self._transactions.interrupt()

    def close(self) -> None:
        """End the reading."""
        self._transactions.close()
        self._held = self._end = None

    def _go(self, position: BinlogPosition) -> Iterator[Step]:
        self._held = self._end = None
        self._steps = self._transactions.steps(position)
        self._end = position
        return self._steps

    def _recall(self, position: BinlogPosition, since: GtidState) -> list[RowKey]:
        earlier = BinlogPosition(since)
        passed = deque[RowKey](maxlen=RECENT_EVENTS)
        end, deadline = earlier, time.monotonic() + RECALL_S
        try:
            steps = self._go(earlier)
            while progress_key(end) < progress_key(position) and time.monotonic() < deadline:
                row, _, end = next(steps)
                if row is not None:
                    passed.append(RowKey(row.persistence_id, row.sequence_nr))
        except OperatorError:  # it was purged, or cannot be read: nothing of it is to be published
            self._end = None
        else:
            self._end = end
        return list(passed)
