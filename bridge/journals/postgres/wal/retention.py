"""Advance the replication slot, so that the server can remove WAL that is published."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress

from psycopg import Connection, errors, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import WalPosition
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.slot import (
    SlotStatus,
    WalNames,
    keep_alive,
    require_retained,
    require_slot,
    slot_status,
)
from bridge.journals.postgres.wal.stream import lsn_text
from bridge.journals.shared.witness import Witness

__all__ = ["KEPT_BYTES", "WalRetention"]

KEPT_BYTES = 16_777_216
"""WAL that is retained before the cursor, so that a starting relay can see the latest events."""


class WalRetention:
    """An `Outbox` that advances the journal's slot after the committed cursors.

    A parked event is read from the journal's table, so it retains no WAL.

    Args:
        url: the writable primary's; the role needs REPLICATION.
        kept: bytes of WAL before the cursors that are retained.
    """

    def __init__(
        self, *, app: str, name: str, url: str, table: JournalTable, kept: int = KEPT_BYTES
    ) -> None:
        self._url = url
        self._table = table
        self._label = f"bridge purge {app}/{name}"
        self._state = PostgresState((app, name), table)
        self._witness = Witness(self._state)
        self._kept = kept
        self._conn: Connection[TupleRow] | None = None
        self._published = 0

    def checkpoint(self) -> PurgeCheckpoint | None:
        """Return a dummy: the slot itself is the checkpoint, and each advance is checked."""
        names, now = self._query_slot()
        if now.idle_limit_s:  # this thread keeps running while Kafka is down and nothing is read
            with self._errors():
                keep_alive(self._live(), names)
        return PurgeCheckpoint("", "") if now.flushed - (now.confirmed or 0) > self._kept else None

    def release(
        self, _checkpoint: PurgeCheckpoint, cursor: Cursor, _parked: Sequence[ParkedEntity], /
    ) -> None:
        if isinstance(cursor.position, WalPosition):
            with self._errors():
                self._witness.establish(self._live(), cursor.identity)
            self._published = cursor.position.lsn

    def purge(self) -> bool:
        names, now = self._query_slot()
        lsn = self._published - self._kept
        if lsn > (now.confirmed or 0):
            advance = names.statement("advance", lsn=sql.Literal(lsn_text(lsn)))
            # Another relay may be advancing or copying it right now.
            with self._errors(), suppress(errors.ObjectInUse):
                self._live().execute(advance.encode())
        return False

    def close(self) -> None:
        if self._conn is not None:
            self._conn.close()
            self._conn = None

    def _query_slot(self) -> tuple[WalNames, SlotStatus]:
        with self._errors():
            conn = self._live()
            names, slot = require_slot(conn, self._table)
            now = slot_status(conn, names)
        require_retained(self._table.display_name, slot, now, WalPosition(now.confirmed or 0))
        return names, now

    def _live(self) -> Connection[TupleRow]:
        if self._conn is None:
            self._conn = connect(self._url, self._label)
            self._table = self._state.locate(self._conn)
        return self._conn

    def _errors(self) -> AbstractContextManager[None]:
        return database_errors(f"moving the replication slot of journal {self._table.display_name}")
