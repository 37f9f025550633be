"""Check after each page that nothing has hidden rows from the journal's slot."""

import time

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.positions import Position, WalPosition
from bridge.journals.postgres.wal.publication.member_watch import MemberWatch
from bridge.journals.postgres.wal.publication.table_watch import TableWatch
from bridge.journals.postgres.wal.slot import (
    PUBLICATION_KEY,
    Slot,
    SlotStatus,
    WalNames,
    commit_state,
    keep_alive,
    require_retained,
    slot_status,
)

__all__ = ["RelaySlotGuard", "SlotGuard"]

_KEEP_ALIVE_SHARE = 0.25
"""The share of `idle_replication_slot_timeout` after which the slot is used again."""


class SlotGuard:
    """The guard of a command, which changes nothing in the database."""

    watch: TableWatch | MemberWatch | None = None

    def __init__(self, conn: Connection[TupleRow], names: WalNames) -> None:
        self._conn = conn
        self._names = names

    def has_changed(self) -> bool:
        """Ask whether a single table has changed. A pattern's rows come with their table's name."""
        return isinstance(self.watch, TableWatch) and self.watch.has_changed()

    def check(self, slot: Slot, position: Position, *, moves: bool) -> SlotStatus:  # noqa: ARG002
        """Raise if the page after `position` may lack rows; `moves` if it ends further on."""
        now = slot_status(self._conn, self._names)
        if isinstance(position, WalPosition):  # a relay may advance the slot during the backfill
            require_retained(self._names.table.display_name, slot, now, position)
        return now


class RelaySlotGuard(SlotGuard):
    """The guard of a relay. It also watches the publication, and keeps the slot from expiring."""

    def __init__(self, conn: Connection[TupleRow], names: WalNames) -> None:
        super().__init__(conn, names)
        self._kept_alive = float("-inf")
        if not (table := names.table).message_prefix:
            self.watch = (MemberWatch if table.is_pattern else TableWatch)(conn, table, names)
            self.watch.check()

    def check(self, slot: Slot, position: Position, *, moves: bool) -> SlotStatus:
        seen = self.watch.check(moves=moves) if self.watch is not None else None
        now = seen or slot_status(self._conn, self._names)
        require_retained(self._names.table.display_name, slot, now, position)
        if now.version and now.version != now.seen_version:
            commit_state(self._conn, self._names, {PUBLICATION_KEY: now.version})
        due = self._kept_alive + now.idle_limit_s * _KEEP_ALIVE_SHARE
        if now.idle_limit_s and time.monotonic() > due:
            keep_alive(self._conn, self._names)
            self._kept_alive = time.monotonic()
        return now
