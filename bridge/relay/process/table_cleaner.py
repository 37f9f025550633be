"""Deletes published rows from the application's outbox table, on its own thread and connection.

It lists some rows, notes the journal's head, and deletes them once every cursor has passed that
head. Nothing is stored: a successor lists the rows again. Two cleaners at once do no harm.
"""

from collections.abc import Callable, Collection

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
        self._log_limiter = LogRateLimiter(QUIET_S)

    def finish(self) -> None:
        """Do nothing: no cursor moves any more, so none would pass a head that is noted now."""

    def step(self) -> float:
        """List rows, or delete the listed ones if that is safe; return the pause in ms."""
        try:
            self._table = table = self._table or self._open()
            if self._listing is None:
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
        listing = table.old_rows(self._parked, LISTED_ROWS)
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
        self._listing, deleted = None, 0
        for first in range(0, len(listing.rows), DELETED_ROWS):
            if self._stopping:
                break
            began_ms = self._runtime.clock_ms()
            deleted += table.delete(listing.rows[first : first + DELETED_ROWS], self._parked)
            self._runtime.pause(self._runtime.clock_ms() - began_ms)
        _log.debug("table_cleaned", rows=deleted)
        has_more = deleted and len(listing.rows) == LISTED_ROWS
        return 0.0 if has_more else max(PERIOD_MS, _SCAN_PAUSE * self._scan_ms)

    def _drop(self) -> None:
        table, self._table, self._listing = self._table, None, None
        if table is not None:
            table.close()
