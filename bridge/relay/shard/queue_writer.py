"""Writes the clean-up's queue after the commits in Kafka, on its own thread and connection.

The entries wait in memory, and go to the database in bundles, followed by the position that they
reach. No transaction waits for that. Entries that a kill, an overflow or a failover has lost lie
after the stored position, so they are read from the log again (decision 170).
"""

from collections.abc import Callable, Collection
from contextlib import closing, suppress
from dataclasses import replace
from threading import Lock
from typing import NamedTuple

from bridge.core.clean_up_queue import Entries, PendingEntries, QueuedPosition
from bridge.core.model.columns import Rows
from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BinlogPosition, Position, WalPosition
from bridge.core.plurals import count_of
from bridge.errors import BridgeError
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.logs import get_logger
from bridge.logs.rate_limit import LogRateLimiter
from bridge.relay.shard.runtime import Inbox, Runtime, Task

__all__ = ["EarlierLog", "QueueWriter"]

_log = get_logger("bridge.relay")

PERIOD_MS = 10_000.0
"""How long entries wait at most. A write costs the database about the same for 1 or 200."""

FLUSH_EVENTS = 20_000
"""So many committed events are written at once, which keeps a backlog out of memory."""

MAX_EVENTS = 200_000
"""Bounds the memory, at some 40 MB, while the queue cannot be written."""

_CLOSE_WAIT_MS = 5_000.0
"""How long a stop waits for the last write; a successor makes up for it."""

_QUIET_S = 600.0
_LOST_HINT = "their rows stay until you run `bridge verify --write-receipts`"


class EarlierLog(NamedTuple):
    """What the writer needs to read committed events again.

    Attributes:
        gap: returns why the log after a position cannot be read; None if it can.
        open_reader: returns a reader beside the shard's own, which moves nothing.
        held: returns the entities that have a parked or a discarded event.
    """

    gap: Callable[[Position], str | None]
    open_reader: Callable[[], JournalReader]
    held: Callable[[], Collection[str]]


class QueueWriter:
    """Gets pages from the reader's thread and commits from the driver's; neither ever waits."""

    def __init__(self, table: OutboxTable, log: EarlierLog, runtime: Runtime) -> None:
        self._table = table
        self._earlier_log = log
        self._runtime = runtime
        self._wake: Inbox[tuple[()]] = runtime.inbox()
        self._task: Task | None = None
        self._lock = Lock()  # for the next two
        self._pending = PendingEntries(MAX_EVENTS)
        self._committed: Cursor | None = None
        self._written: Position | None = None
        self._is_in_backlog = self._is_woken = self._has_failed = self._stopping = False
        self._log_limiter = LogRateLimiter(_QUIET_S)

    def begin_at(self, number: int) -> None:
        """Note that the reader continues after the event with this number."""
        with self._lock:
            self._pending.add(number, Entries(), number)
        if self._task is None:
            self._task = self._runtime.spawn("bridge-queue", self._run)

    def note_page(self, after: int, entries: Entries, last: int) -> None:
        """See `PendingEntries.add`."""
        with self._lock:
            self._pending.add(after, entries, last)

    def note_commit(self, cursor: Cursor) -> None:
        """Let the entries before a cursor be written."""
        number = last_number(cursor.position)
        with self._lock:
            self._committed = cursor
            is_full = number - self._pending.after >= FLUSH_EVENTS
            ends_backlog = self._is_in_backlog and number == self._pending.last
        if is_full or ends_backlog:
            self._is_in_backlog = not ends_backlog
            if not (self._is_woken or self._has_failed):
                self._is_woken = True
                self._wake.put(())

    def close(self) -> None:
        """Write the last entries, and end the thread."""
        self._stopping = True
        self._wake.put(())
        if self._task is not None:
            self._task.join(_CLOSE_WAIT_MS)

    def _run(self) -> None:
        is_last = False
        with closing(self._table):
            while not is_last:
                self._wake.get(PERIOD_MS)
                is_last, self._is_woken = self._stopping, False
                self._attempt()

    def _attempt(self) -> None:
        with suppress(BridgeError):  # the connection may be closed, or lead to a former primary
            self._write()
            return
        self._table.close()
        try:
            self._write()
        except BridgeError as e:
            self._table.close()
            if self._has_failed:  # a first failure may be an outage, which the shard reports
                self._warn(f"cannot queue the published rows: {e.what}", e.hint)
            self._has_failed = True

    def _write(self) -> None:
        with self._lock:
            cursor, after = self._committed, self._pending.after
            if cursor is None or not isinstance(cursor.position, WalPosition | BinlogPosition):
                return
            number = cursor.position.last_number
            if cursor.position == self._written or not after <= number <= self._pending.last:
                return
            entries = self._pending.up_to(number)

        table = self._table
        table.require_identity(cursor.identity)  # in another database the position means nothing
        queued = table.queued_position()
        if queued and last_number(cursor.origin) <= queued.position.last_number < after:
            self._read_again(cursor, queued, after)
        reached = QueuedPosition(cursor.position, cursor.identity.timeline)
        table.enqueue(entries.bundles(self._runtime.wall_ms()), reached)

        self._written, self._has_failed = cursor.position, False
        with self._lock:
            self._pending.forget(number)

    def _read_again(self, cursor: Cursor, queued: QueuedPosition, last: int) -> None:
        """Write the entries after the stored position, up to the number `last`."""
        position, table = queued.position, self._table
        if why := self._earlier_log.gap(position):
            lost = last - position.last_number
            events = count_of(lost, "published event")
            self._warn(f"cannot read {events} from the log again: {why}", _LOST_HINT)
            return
        # A replica may have logged the transactions in another order. A discarded event could then
        # get the number of a published one.
        is_new_primary = queued.timeline != cursor.identity.timeline
        may_be_reordered = is_new_primary and isinstance(position, BinlogPosition)
        held = self._earlier_log.held() if may_be_reordered else ()

        table.prepare_entries()
        with closing(self._earlier_log.open_reader()) as reader:
            reader.attach(replace(cursor, position=position, last_events=None))
            while position.last_number < last:
                page = reader.read(position, settle=False)
                rows = Rows.of(page.rows)
                rows = rows.where([entity not in held for entity in rows.persistence_ids])
                entries = table.entries_of(rows).between(position.last_number, last)
                bundles = entries.bundles(self._runtime.wall_ms())
                end = page.end
                if page.drained or not isinstance(end, type(position)) or end.last_number > last:
                    table.enqueue(bundles)
                    return
                table.enqueue(bundles, queued._replace(position=end))
                position = end

    def _warn(self, error: str, hint: str | None) -> None:
        if self._log_limiter.due(hint or ""):
            _log.warning("table_not_cleaned", error=error, hint=hint)
