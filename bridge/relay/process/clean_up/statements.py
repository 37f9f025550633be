"""Runs the clean-up's statements in small transactions, at the pace of its schedule."""

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from itertools import batched
from typing import Any

from bridge.core.clean_up import KeptBecause, OldRow
from bridge.journals.ports.outbox_table import OutboxTable, RowRefusedError
from bridge.relay.process.clean_up.schedule import CleanUpSchedule

__all__ = ["CleanUpStatements"]

_UNLISTED_ROWS = 5_000
"""Entries of the backfill that are deleted at once. No writer waits for those."""


class CleanUpStatements:
    """Owns the clean-up's connection.

    Args:
        on_changed: gets the number of rows after each transaction.
        on_refused: gets each row that the database refuses to change, as for a foreign key.
        marks: it sets the poller's mark in place of deleting.
    """

    def __init__(
        self,
        open_table: Callable[[], OutboxTable],
        schedule: CleanUpSchedule,
        on_changed: Callable[[int], None],
        on_refused: Callable[[OldRow, RowRefusedError], None],
        *,
        marks: bool,
    ) -> None:
        self._open_table = open_table
        self._schedule = schedule
        self._on_changed = on_changed
        self._on_refused = on_refused
        self._table: OutboxTable | None = None
        self._marks = marks

    @property
    def table(self) -> OutboxTable:
        """The adapter; a new one after `close`."""
        if self._table is None:
            self._table = self._open_table()
        return self._table

    def close(self) -> None:
        """Close the connection."""
        table, self._table = self._table, None
        if table is not None:
            table.close()

    def change(self, rows: Sequence[OldRow]) -> tuple[set[tuple[Any, ...]], Counter[KeptBecause]]:
        """Delete or mark rows; return the locations of those, and count the others by reason."""
        done: set[tuple[Any, ...]] = set()
        kept: Counter[KeptBecause] = Counter()
        for batch in self._schedule.batches(rows):
            kept.update(self._change_batch(batch, done))
        return done, kept

    def unlist(self, rows: Sequence[OldRow], done: Collection[tuple[Any, ...]]) -> None:
        """Remove the rows that are done from the list of the backfill, in its index's order."""
        if not (done and self.table.listed_after("", 0, 1)):
            return
        keys = {row.key for row in rows if row.location in done}
        keys -= {row.key for row in rows if row.location not in done}
        for batch in batched(sorted(keys), _UNLISTED_ROWS, strict=False):
            self.table.unlist(batch)

    def _change_batch(
        self, rows: Sequence[OldRow], done: set[tuple[Any, ...]]
    ) -> list[KeptBecause]:
        """Return why each unchanged row stays, and add the others to `done`.

        One refused or locked row fails its whole transaction. So that it keeps no other row, the
        batch is halved until that row is alone.
        """
        try:
            count = self.table.mark(rows) if self._marks else self.table.delete(rows)
        except RowRefusedError as e:
            if len(rows) == 1:
                self._on_refused(rows[0], e)
                return ["refused"]
            count = None
        if count is None:
            if len(rows) == 1 or self._schedule.is_stopping():
                return ["locked"]
            half = len(rows) // 2
            return self._change_batch(rows[:half], done) + self._change_batch(rows[half:], done)

        self._on_changed(count)
        if count == len(rows):  # else nothing shows which are left, so all keep their numbers
            done.update(row.location for row in rows)
        return []
