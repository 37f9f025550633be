"""Deletes published rows from the application's outbox table, on its own thread and connection.

It lists some rows, notes the journal's head, and deletes them once every cursor has passed that
head, unless they have bypassed the log. A successor lists the rows again. Two cleaners at once do
no harm.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TypeVar

from bridge.core.model.numbering import last_number
from bridge.core.model.positions import has_passed
from bridge.errors import BridgeError
from bridge.journals.ports.outbox_table import Listing, OutboxTable
from bridge.logs import get_logger
from bridge.logs.repeats import LogRateLimiter
from bridge.relay.process.outbox_purger import JournalProgress
from bridge.relay.process.purger_thread import QUIET_S, PurgerThread
from bridge.relay.shard.runtime import Runtime

__all__ = ["TableCleaner"]

_log = get_logger("bridge.relay")

LISTED_ROWS = 50_000
DELETED_ROWS = 500
"""Rows of one transaction, which then takes some milliseconds."""

PERIOD_MS = 5_000.0
"""The least pause before the next listing, unless the last was full."""

POLL_MS = 1_000.0
"""How often the cursors are read while listed rows wait for them."""

_SCAN_PAUSE = 10
"""Without an index a listing scans the table, so the pause after it is so many times as long."""

_ORPHANS = 200_000
_ORPHANS_PERIOD_MS = 3_600_000.0
"""How often to delete the receipts of rows that the application has deleted or changed."""

_NAMED_ROWS = 10
_UNREAD_HINT = (
    "they bypassed the log, were changed after their insert, or were read without "
    "`delete_after_ms`. `bridge verify` finds the unpublished ones. With a trigger, they predate "
    "its repair or upgrade, and are unpublished only if the table's ids had restarted. Write those "
    "again, and delete the rows yourself"
)

T = TypeVar("T")


class TableCleaner(PurgerThread):
    """Cleans up while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_table: creates the adapter; called again after each failure.
        published: fetches the progress of all shards from Kafka.
    """

    def __init__(
        self,
        open_table: Callable[[], OutboxTable],
        published: Callable[[], JournalProgress | None],
        runtime: Runtime,
    ) -> None:
        super().__init__("bridge-clean-up", runtime)
        self._open = open_table
        self._published = published
        self._table: OutboxTable | None = None
        self._listing: Listing | None = None
        self._parked: Collection[str] = ()
        self._scan_ms = 0.0
        self._orphans_due_ms = self._unread_due_ms = runtime.clock_ms()
        self._log_limiter = LogRateLimiter(QUIET_S)

    def finish(self) -> None:
        """Do nothing: no cursor moves any more, so none would pass a head that is noted now."""

    def step(self) -> float:
        """List rows, or delete the listed ones if that is safe; return the pause in ms."""
        try:
            self._table = table = self._table or self._open()
            if self._listing is None:
                self._delete_orphans(table)
                return self._list(table)
            return self._delete_if_published(table, self._listing)
        except BridgeError as e:
            self._drop()
            if self._log_limiter.due(e.hint):
                _log.warning("table_not_cleaned", error=e.what, hint=e.hint)
            return max(PERIOD_MS, _SCAN_PAUSE * self._scan_ms)

    def _run(self) -> None:
        while not self._stopping:
            if self._leads:
                self._wake.get(self.step())
            else:
                self._drop()
                self._wake.get(PERIOD_MS)
        self._drop()

    def _list(self, table: OutboxTable) -> float:
        began_ms = self._runtime.clock_ms()
        # Rows that were reported as unread must not fill each listing.
        listing = table.old_rows(
            self._parked, LISTED_ROWS, only_read=began_ms < self._unread_due_ms
        )
        self._scan_ms = self._runtime.clock_ms() - began_ms
        # An empty listing waits too while entities are left out: that shows their release.
        self._listing = listing if listing.rows or self._parked else None
        return POLL_MS if listing.rows else max(PERIOD_MS, _SCAN_PAUSE * self._scan_ms)

    def _delete_if_published(self, table: OutboxTable, listing: Listing) -> float:
        if (published := self._published()) is None:
            return PERIOD_MS
        self._parked = {one.persistence_id for one in published.parked}
        table.require_identity(published.cursor.identity)  # else positions say nothing
        if listing.rows and not has_passed(published.cursor.position, listing.head):
            return POLL_MS
        self._listing = None
        deleted = self._delete(table, listing, last_number(published.cursor.position))
        has_more = deleted and len(listing.rows) == LISTED_ROWS
        return 0.0 if has_more else max(PERIOD_MS, _SCAN_PAUSE * self._scan_ms)

    def _delete(self, table: OutboxTable, listing: Listing, number: int) -> int:
        """Delete the rows that were read, report the others, and return how many were deleted."""
        deleted = 0
        unread: list[str] = []
        for rows in self._batches(listing.rows):
            found = table.confirm(rows, self._parked, number)
            unread += found.unread
            count = table.delete(found.rows, self._parked) if found.rows else 0
            if found.keys and count == len(found.rows):  # else some of them are still needed
                table.delete_receipts(found.keys)
            deleted += count
        _log.debug("table_cleaned", rows=deleted)
        if unread and (now_ms := self._runtime.clock_ms()) >= self._unread_due_ms:
            self._unread_due_ms = now_ms + QUIET_S * 1000
            first = unread[:_NAMED_ROWS]
            _log.warning("unread_rows_kept", rows=len(unread), first=first, hint=_UNREAD_HINT)
        return deleted

    def _delete_orphans(self, table: OutboxTable) -> None:
        if (began_ms := self._runtime.clock_ms()) < self._orphans_due_ms:
            return
        self._orphans_due_ms = began_ms + _ORPHANS_PERIOD_MS  # a failure must not block the rows
        orphans = table.orphans(_ORPHANS)
        pause_ms = _SCAN_PAUSE * (self._runtime.clock_ms() - began_ms)
        for keys in self._batches(orphans):
            table.delete_receipts(keys)
        least_ms = 0.0 if len(orphans) == _ORPHANS else _ORPHANS_PERIOD_MS
        self._orphans_due_ms = began_ms + max(least_ms, pause_ms)

    def _batches(self, items: Sequence[T]) -> Iterator[Sequence[T]]:
        """Yield the items of each transaction, and leave half of the time to others."""
        for first in range(0, len(items), DELETED_ROWS):
            if self._stopping:
                return
            began_ms = self._runtime.clock_ms()
            yield items[first : first + DELETED_ROWS]
            self._runtime.pause(self._runtime.clock_ms() - began_ms)

    def _drop(self) -> None:
        table, self._table, self._listing = self._table, None, None
        if table is not None:
            table.close()
