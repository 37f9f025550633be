"""Store the receipts of a log's events for the clean-up, while the shard publishes those events.

No cursor passes an event before its receipt is stored. If that fails, or the relay is killed, the
event is read again. So no published row stays in the table for lack of a receipt.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import closing
from dataclasses import replace
from functools import partial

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
"""How long a transaction stays open for its receipts."""

_IDLE_MS = 60_000.0
_CLOSE_WAIT_MS = 1_000.0

_Writes = Inbox[tuple[Callable[[], None], Future[None]] | tuple[()]]
"""Each write with its result. An empty tuple ends the thread."""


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
        while self._first_numbers:  # their events are read again
            self._first_numbers.popitem()[0].cancel()
        # The first delay may be a dead connection. A second one is a lock, and each further
        # attempt would leave one more connection waiting for it.
        wait(self._delayed[1:])
        attached = self._reader.attach(cursor)
        self._writes.put(())  # that thread's connection may lead to a former primary
        self._writes, self._table = self._runtime.inbox(), self._open_table()
        run = partial(_store, self._writes, self._table)
        self._task = self._runtime.spawn("bridge-receipts", run)
        remap = attached.remap or list
        return replace(attached, remap=lambda copies: self._record(remap(copies)))

    def read(self, position: Position, *, settle: bool) -> Page:
        page = self._reader.read(position, settle=settle)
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
            self._writes.put((self._table.prepare_receipts(events), stored))
        return rows


def _store(writes: _Writes, table: OutboxTable) -> None:
    with closing(table):
        while (write := writes.get(_IDLE_MS)) != ():
            if not write or not write[1].set_running_or_notify_cancel():
                continue
            store, stored = write
            try:
                try:
                    store()
                except BridgeError:  # the server or a proxy may have closed an idle connection
                    table.close()
                    store()
            except Exception as e:  # noqa: BLE001 - raised by `await_stored`
                stored.set_exception(e)
            else:
                stored.set_result(None)
