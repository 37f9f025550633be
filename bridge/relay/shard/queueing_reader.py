"""Hands the events that a shard reads from a log to the clean-up's queue (decision 170)."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace

from bridge.core.clean_up_queue import Entries, QueuedPosition
from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BinlogPosition, Position, WalPosition
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached
from bridge.errors import BridgeError, UnavailableError
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.logs import get_logger
from bridge.relay.shard.queue_writer import QueueWriter
from bridge.relay.shard.runtime import Runtime

__all__ = ["QueueingReader"]

_log = get_logger("bridge.relay")


class QueueingReader(ForwardingReader):
    """Wraps a log's reader. The rows of the backfill need no entry: `bridge init` has listed them.

    Args:
        table: connected only for a moment, at an attachment or a release.
        writer: each shard reads every row, so only shard 0 has one.
    """

    def __init__(
        self,
        journal: JournalReader,
        table: OutboxTable,
        writer: QueueWriter | None,
        runtime: Runtime,
    ) -> None:
        super().__init__(journal)
        self._table = table
        self._writer = writer
        self._runtime = runtime
        self._origin_number = 0
        self._timeline = 0

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._reader.attach(cursor)
        self._origin_number = last_number(cursor.origin if cursor else attached.position)
        self._timeline = attached.identity.timeline
        self._enter_log(attached.position)
        remap = attached.remap or list
        return replace(attached, remap=lambda copies: self._enqueue_released(remap(copies)))

    def read(self, position: Position, *, settle: bool) -> Page:
        page = self._reader.read(position, settle=settle)
        if not isinstance(position, WalPosition | BinlogPosition):
            self._enter_log(page.end)
        elif self._writer is not None:
            entries = self._table.entries_of(page.rows) if page.rows else Entries()
            self._writer.note_page(position.last_number, entries, last_number(page.end))
        return page

    def close(self) -> None:
        self._reader.close()
        if self._writer is not None:
            self._writer.close()

    def _enter_log(self, position: Position) -> None:
        """Let the queue begin at a position of the log, unless it has begun earlier.

        This is stored before any cursor passes it, so a successor always knows where to read again.
        """
        if self._writer is None or not isinstance(position, WalPosition | BinlogPosition):
            return
        with closing(self._table) as table:
            table.prepare_entries()
            queued = table.queued_position()
            if queued is None or queued.position.last_number < self._origin_number:
                table.enqueue((), QueuedPosition(position, self._timeline))
        self._writer.begin_at(position.last_number)

    def _enqueue_released(self, rows: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Write the entries of parked events, whose values may have been unreadable at first.

        They come from their copies, and no log would give them to a successor. So they cannot wait
        for the commit.
        """
        try:
            with closing(self._table) as table:
                table.prepare_entries()
                table.enqueue(table.entries_of(rows).bundles(self._runtime.wall_ms()))
        except UnavailableError:
            raise  # the release is tried again
        except BridgeError as e:  # no event waits for a missing table or privilege
            error = f"cannot queue the released rows, which may stay: {e.what}"
            _log.warning("table_not_cleaned", error=error, hint=e.hint)
        return rows
