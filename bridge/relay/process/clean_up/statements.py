"""Runs the clean-up's statements in small transactions, at the pace of its schedule.

A *receipt* records the sequence number under which the relay has read a row. Unless their rows
are due soon, the relay appends receipts in *bundles*, which is cheap. Once the rows are old enough,
the clean-up splits the bundles into single receipts, which can be joined with the rows.
"""

from collections import Counter
from collections.abc import Callable, Sequence

from bridge.core.clean_up import KeptBecause, OldRow
from bridge.journals.ports.outbox_table import OutboxTable, RowRefusedError
from bridge.relay.process.clean_up.schedule import CleanUpSchedule

__all__ = ["CleanUpStatements"]

_RECEIPTS = 5_000
"""Receipts that are deleted at once. No writer waits for those."""

_ORPHANS = 200_000
"""Bounds the memory for the receipts without a row."""


class CleanUpStatements:
    """Owns the clean-up's connection.

    Args:
        on_deleted: gets the number of rows after each transaction.
        on_refused: gets each row that the database refuses to delete, as for a foreign key.
    """

    def __init__(
        self,
        open_table: Callable[[], OutboxTable],
        schedule: CleanUpSchedule,
        on_deleted: Callable[[int], None],
        on_refused: Callable[[OldRow, RowRefusedError], None],
    ) -> None:
        self._open_table = open_table
        self._schedule = schedule
        self._on_deleted = on_deleted
        self._on_refused = on_refused
        self._table: OutboxTable | None = None
        self._orphans_up_to: int | None = None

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

    def split_due_bundles(self) -> None:
        """Split the bundles whose rows are old enough."""
        while not self._schedule.is_stopping() and self.table.split_bundles():
            self._schedule.pause_after_split()

    def with_receipts(self, rows: Sequence[OldRow]) -> list[OldRow]:
        """Return the rows with the receipts that they have by now.

        A row whose time was changed after the insert is due before its bundle. So the other bundles
        are searched for rows without a receipt, but only for a small share of the time.
        """
        found = self._look_up(rows)
        missing = {row.key for row in found if not row.numbers}
        if missing and self._schedule.is_search_due() and self._search_bundles(missing):
            return self._look_up(found)
        return found

    def _look_up(self, rows: Sequence[OldRow]) -> list[OldRow]:
        batches = self._schedule.batches(rows)
        return [row for batch in batches for row in self.table.with_receipts(batch)]

    def _search_bundles(self, keys: set[str]) -> bool:
        """Split the bundles that have one of these keys; return whether there were any."""
        began_ms, has_split = self._schedule.now_ms(), False
        for was_split in self.table.search_bundles(keys):
            has_split |= was_split
            if self._schedule.is_stopping():
                break
        self._schedule.searched(began_ms)
        return has_split

    def delete(self, rows: Sequence[OldRow]) -> Counter[KeptBecause]:
        """Delete rows, and then their receipts; count the rows that stay, by reason.

        In this order, a failure in between leaves only orphans. In the other, it would leave rows
        that can never be proven.
        """
        kept: Counter[KeptBecause] = Counter()
        spent_keys: list[str] = []
        for batch in self._schedule.batches(rows):
            kept.update(self._delete_batch(batch, spent_keys))
        spent_keys.sort()
        for first in range(0, len(spent_keys), _RECEIPTS):
            self.table.delete_receipts(spent_keys[first : first + _RECEIPTS])
        return kept

    def _delete_batch(self, rows: Sequence[OldRow], spent_keys: list[str]) -> list[KeptBecause]:
        """Return why each undeleted row stays, and add the keys whose receipts can go.

        One refused or locked row fails its whole transaction. So that it keeps no other row, the
        batch is halved until that row is alone.
        """
        try:
            count = self.table.delete(rows)
        except RowRefusedError as e:
            if len(rows) == 1:
                self._on_refused(rows[0], e)
                return ["refused"]
            count = None
        if count is None:
            if len(rows) == 1 or self._schedule.is_stopping():
                return ["locked"]
            half = len(rows) // 2
            kept = self._delete_batch(rows[:half], spent_keys)
            return kept + self._delete_batch(rows[half:], spent_keys)

        self._on_deleted(count)
        if count == len(rows):  # else some of the receipts are still needed
            # Several receipts may be those of several rows. They become orphans after the last one.
            spent_keys += [row.key for row in rows if len(row.numbers) == 1]
        return []

    def delete_orphans(self, passed: range | None) -> None:
        """If it is due, delete the receipts of rows that the application has deleted or changed.

        A row can be in the log before other sessions see it, and its receipt then looks like an
        orphan. So only the receipts that the cursors had passed at the previous call are deleted.

        Args:
            passed: see `DeletionProof`.
        """
        if not self._schedule.are_orphans_due():
            return
        began_ms = self._schedule.begin_orphans()
        if passed is None:
            return
        orphans = self.table.orphans(self._orphans_up_to, _ORPHANS) if self._orphans_up_to else ()
        for keys in self._schedule.batches(orphans):
            self.table.delete_receipts(keys)
        if len(orphans) == _ORPHANS:
            self._schedule.continue_orphans_soon(began_ms)
        else:
            self._orphans_up_to = passed.stop - 1
