"""Advance the replication slot, so that the server can remove WAL that is published.

The slot may hold an event's only copy, and it cannot move back. So it follows the slowest committed
cursor, never a reader (decision 30). The relay also keeps the slot active in between, because some
services drop a slot that has no client (decision 107).
"""

import time
from collections import deque
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress

from psycopg import Connection, errors, sql
from psycopg.rows import TupleRow

from bridge.core.clean_up_queue import QueuedPosition
from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import WalPosition
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.ports.outbox_table import QUEUED_KEY
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.retention.flush_limit import FlushLimit
from bridge.journals.postgres.wal.retention.senders import end_holder
from bridge.journals.postgres.wal.retention.slot_holder import SlotHolder
from bridge.journals.postgres.wal.retention.standby_wait import (
    StandbyWait,
    log_running_transactions,
)
from bridge.journals.postgres.wal.setup.seal import WalSeal
from bridge.journals.postgres.wal.slot import (
    SlotStatus,
    WalDatabase,
    require_retained,
    require_slot,
    slot_name,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.lazy_connection import LazyConnection
from bridge.journals.shared.restores.witness import Witness
from bridge.retry import attempts

__all__ = ["KEPT_BYTES", "WalRetention"]

KEPT_BYTES = 16_777_216
"""WAL that is retained before the cursor, so that a starting relay can see the latest events."""

KEPT_S = 30.0
"""How long that margin is retained at most. A quiet server takes days to write 16 MiB. A slot that
stands still so long keeps its last burst, leaves a standby's copy unusable, and is dropped by Neon.
"""

_URGENT_KEPT_S = 2.0
"""Replaces `KEPT_S` while a standby waits. A command that has just read a cursor needs its WAL."""

_URGENT_PASSES = 3
"""An advance moves `restart_lsn` and `catalog_xmin` to only one of the records that it confirms.
The next one moves `restart_lsn` to the last, and the third decodes with a snapshot from there.
"""

_BACKLOG_BYTES = 1_073_741_824
"""With so much unpublished WAL the slot is not held: a held slot frees its WAL only in few, large
steps, and the server would decode the backlog twice.
"""

_UNQUEUED_BYTES = 1_073_741_824
"""So much published WAL is retained at most for a clean-up whose queue cannot be written."""

_RELEASE_S = 1.0

_FREE_SENDERS = (
    "SELECT current_setting('max_wal_senders')::int - count(*) FROM pg_catalog.pg_stat_replication"
)


class WalRetention(LazyConnection[Connection[TupleRow]]):
    """An `Outbox` that advances the journal's slot after the committed cursors.

    It deletes no row. A parked event is read from the journal's table or from the dead-letter
    topic, so it retains no WAL. The role needs REPLICATION.

    Args:
        kept: bytes of WAL before the cursors that are retained.
        kept_s: see `KEPT_S`.
    """

    def __init__(
        self, target: SqlTarget[JournalTable], kept: int = KEPT_BYTES, kept_s: float = KEPT_S
    ) -> None:
        self._target = target
        self._url = target.url
        self._table = target.table
        self._label = f"bridge purge {'/'.join(target.relay)}"
        self._state = PostgresState(target.relay, target.table)
        self._witness = Witness(self._state)
        self._kept = kept
        self._kept_s = kept_s
        self._published = 0
        self._published_at: deque[tuple[float, int]] = deque()
        self._holder: SlotHolder | None = None
        self._limit = FlushLimit()
        self._takes_over = True
        self._wait = StandbyWait()

    def hold(self) -> None:
        """Keep the slot active until `close`; call it periodically."""
        if self._holder is not None and self._holder.is_alive:
            return
        self._let_go()
        database, status = self._query_slot()
        # The former holder is ended only once, in case this relay has been replaced too.
        if status.active and self._takes_over:
            with self._errors():
                end_holder(self._connected(), database.slot)
            status = self._when_free()
        self._takes_over = False
        if not (status.active or _is_backlog(status)) and self._has_spare_sender():
            self._holder = SlotHolder(self._url, f"{self._label} slot", database.slot)

    def is_urgent(self) -> bool:
        """Return whether a standby waits for the slot to advance; `purge` then hurries."""
        with self._errors():
            conn = self._connected()
            return self._wait.check(conn, slot_name(conn, self._table))

    def checkpoint(self) -> PurgeCheckpoint | None:
        """Return None if the slot is at the end of the WAL, so that the round is skipped.

        Otherwise return a dummy: the slot itself is the checkpoint, and each advance is checked.
        """
        database, status = self._query_slot()
        if status.idle_limit_s:  # this thread keeps running while Kafka is down and nothing is read
            with self._errors():
                database.keep_alive()
        return PurgeCheckpoint("", "") if status.flushed > (status.confirmed or 0) else None

    def release(
        self, _checkpoint: PurgeCheckpoint, cursor: Cursor, _parked: Sequence[ParkedEntity], /
    ) -> None:
        if isinstance(cursor.position, WalPosition):
            with self._errors():
                self._witness.establish(self._connected(), cursor.identity)
            self._published = cursor.position.lsn
            self._published_at.append((time.monotonic(), self._published))
            long_ago = time.monotonic() - self._kept_s
            while len(self._published_at) > 1 and self._published_at[1][0] <= long_ago:
                self._published_at.popleft()

    def purge(self) -> bool:
        """Advance the slot. Return False, because one call leaves no work to a next one."""
        database, status = self._query_slot()
        # A margin stays before the cursors, bounded both in bytes and in time.
        lsn = max(self._published - self._kept, self._published_before(self._kept_s))
        hurries = self._wait.is_urgent and (status.retained or 0) <= _BACKLOG_BYTES
        if hurries:
            lsn = max(lsn, self._published_before(min(self._kept_s, _URGENT_KEPT_S)))
            log_running_transactions(self._url, f"{self._label} standby")
        lsn = self._before_unqueued(lsn, status)
        if lsn <= (status.confirmed or 0):
            return False
        if self._holder is not None:
            stays_held = not (hurries or _is_backlog(status))
            if stays_held and (allowed := self._allowed(lsn)) is not None:
                if allowed > (status.confirmed or 0):
                    self._holder.advance(allowed)
                return False
            self._let_go()  # until the next `hold`
            self._when_free()
        # Another relay may be holding or advancing it right now.
        with self._errors(), suppress(errors.ObjectInUse):
            for _ in range(_URGENT_PASSES if hurries else 1):
                database.execute("advance", lsn=sql.Literal(lsn_text(lsn)))
        return False

    def seal(self) -> WalSeal:
        """Return the journal's seal; see `Sealable`."""
        return WalSeal(self._target)

    def close(self) -> None:
        self._let_go()
        super().close()

    def _published_before(self, seconds: float) -> int:
        limit = time.monotonic() - seconds
        return max((lsn for at, lsn in self._published_at if at <= limit), default=0)

    def _before_unqueued(self, lsn: int, status: SlotStatus) -> int:
        """Hold the slot back for the events that a successor would have to queue (decision 170).

        The rows in the table matter less than the server's disk, or the slot itself.
        """
        if self._table.delete_after_ms is None and not self._table.mark_sent:
            return lsn
        with self._errors():
            text = self._state.get(self._connected(), QUEUED_KEY)
        queued = QueuedPosition.parse(text).position if text else None
        if not isinstance(queued, WalPosition) or queued.lsn < (status.confirmed or 0):
            return lsn
        is_endangered = status.left is not None and status.left < (status.retained or 0)
        return lsn if is_endangered or lsn - queued.lsn > _UNQUEUED_BYTES else min(lsn, queued.lsn)

    def _let_go(self) -> None:
        if self._holder is not None:
            self._holder.close()
            self._holder = None

    def _when_free(self) -> SlotStatus:
        """Wait briefly for the server to release the slot of a sender that is ending."""
        for _ in attempts(_RELEASE_S, 0.002):
            _, status = self._query_slot()
            if not status.active:
                break
        return status

    def _has_spare_sender(self) -> bool:
        """Return whether holding the slot would leave one for a reader or a standby."""
        with self._errors():
            [(free,)] = self._connected().execute(_FREE_SENDERS)
        return bool(free > 1)

    def _allowed(self, lsn: int) -> int | None:
        with self._errors():
            return self._limit.allowed(self._connected(), lsn)

    def _query_slot(self) -> tuple[WalDatabase, SlotStatus]:
        with self._errors():
            database, slot = require_slot(self._connected(), self._table)
            status = database.slot_status()
        require_retained(self._table.display_name, slot, status, WalPosition(status.confirmed or 0))
        return database, status

    def _connect(self) -> Connection[TupleRow]:
        return connect(self._url, self._label)

    def _prepare(self, conn: Connection[TupleRow]) -> None:
        self._table = self._state.locate(conn)

    def _errors(self) -> AbstractContextManager[None]:
        return database_errors(f"moving the replication slot of journal {self._table.display_name}")


def _is_backlog(status: SlotStatus) -> bool:
    return status.flushed - (status.confirmed or 0) > _BACKLOG_BYTES
