"""Store the receipts of a log's events for the clean-up, while the shard publishes those events.

A receipt says that the relay has read a row from the log, and under which sequence number. Without
it, the clean-up could delete a row that never reached the log, such as one that was loaded with
logging off (decision 142).

Shard 0's cursor passes no event before its receipt is stored. If that fails, or the relay is
killed, the event is read again. The write starts when a page is read, and the transaction waits for
it only just before its commit. Only a role that may not write receipts publishes without them: it
logs a warning, and its rows stay in the table.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import JournalRow, Page, UnreadableRow
from bridge.core.relay.effects import Attached, Failed, Verdict
from bridge.errors import BridgeError, UnavailableError
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.relay.shard.runtime import Inbox, Runtime, Task

__all__ = ["ReceiptRecorder", "ReceiptsDelayedError"]

WAIT_S = 10.0
"""How long a transaction waits for the receipts of one page. It must stay below
`TRANSACTION_TIMEOUT_MS`, after which the broker aborts the transaction."""

_IDLE_MS = 60_000.0
_CLOSE_WAIT_MS = 1_000.0


class _Write(NamedTuple):
    """Stores the receipts of one page; `stored` gets the result."""

    store: Callable[[], None]
    stored: Future[None]


_Writes = Inbox[_Write | tuple[()]]
"""An empty tuple ends the thread."""


class ReceiptsDelayedError(UnavailableError):
    """The receipts wait, as for the lock of a `VACUUM FULL` or a backup."""


class ReceiptRecorder(ForwardingReader):
    """Wraps a log's reader, and writes on its own thread and connection.

    Args:
        records_pages: each shard reads every row, so only one records them. The others record
            the parked events that they release, whose values may have been unreadable at first.
    """

    def __init__(
        self,
        journal: JournalReader,
        open_table: Callable[[], OutboxTable],
        runtime: Runtime,
        *,
        records_pages: bool,
    ) -> None:
        super().__init__(journal)
        self._open_table = open_table
        self._table = open_table()
        self._runtime = runtime
        self._records_pages = records_pages
        self._writes: _Writes = runtime.inbox()
        self._task: Task | None = None
        self._first_numbers: dict[Future[None], int] = {}  # of the writes that no cursor has passed
        self._delayed: list[Future[None]] = []  # since the last write that was in time

    def attach(self, cursor: Cursor | None) -> Attached:
        while self._first_numbers:
            stored, _ = self._first_numbers.popitem()
            stored.cancel()  # its events are read again
        # The first delay may be a dead connection. A second one is a lock, and each further
        # attempt would leave one more connection waiting for it. So this blocks until it is free.
        wait(self._delayed[1:])
        attached = self._reader.attach(cursor)
        self._restart_thread()
        # Parked events come back from their copies, and need receipts like those of a page.
        remap = attached.remap or list
        return replace(attached, remap=lambda copies: self._record(remap(copies)))

    def _restart_thread(self) -> None:
        """Replace the thread and its connection, which may lead to a former primary."""
        self._writes.put(())
        self._writes = self._runtime.inbox()
        self._table = self._open_table()
        run = partial(_store_all, self._writes, self._table)
        self._task = self._runtime.spawn("bridge-receipts", run)

    def read(self, position: Position, *, settle: bool) -> Page:
        page = self._reader.read(position, settle=settle)
        # The rows of the backfill have their numbers in `bridge_before` already.
        if self._records_pages and not isinstance(position, BackfillPosition):
            self._record(page.rows)
        return page

    def await_stored(self, position: Position) -> Failed | None:
        """Wait for the receipts of the events before a position, just before it is committed."""
        passed = last_number(position)
        try:
            for stored, first in self._first_numbers.copy().items():
                if first <= passed:
                    stored.result(WAIT_S)
                    del self._first_numbers[stored]
                    self._delayed.clear()
        except TimeoutError:
            self._delayed.append(stored)
            what = f"the clean-up's receipts were not stored in bridge_before within {WAIT_S:.0f} s"
            return Failed(Verdict.NEW_PRODUCER, ReceiptsDelayedError(what, code="journal-stalled"))
        except BridgeError as e:
            return Failed(Verdict.NEW_PRODUCER, e)
        return None

    def close(self) -> None:
        self._reader.close()
        self._writes.put(())
        if self._task is not None:
            self._task.join(_CLOSE_WAIT_MS)

    def _record(self, rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
        if events := [row for row in rows if type(row) is not UnreadableRow]:
            stored = Future[None]()
            self._first_numbers[stored] = events[0].sequence_nr
            self._writes.put(_Write(self._table.prepare_receipts(events), stored))
        return rows


def _store_all(writes: _Writes, table: OutboxTable) -> None:
    with closing(table):
        while (write := writes.get(_IDLE_MS)) != ():
            if isinstance(write, _Write) and write.stored.set_running_or_notify_cancel():
                try:
                    _store_with_retry(write, table)
                except Exception as e:  # noqa: BLE001 - raised by `await_stored`
                    write.stored.set_exception(e)
                else:
                    write.stored.set_result(None)


def _store_with_retry(write: _Write, table: OutboxTable) -> None:
    try:
        write.store()
    except BridgeError:  # the server or a proxy may have closed an idle connection
        table.close()
        write.store()
