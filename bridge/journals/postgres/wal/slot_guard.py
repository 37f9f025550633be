"""Check after each page that nothing has hidden rows from the journal's slot."""

import time

from bridge.core.model.positions import Position, WalPosition
from bridge.journals.postgres.wal.publication.member_watch import MemberWatch
from bridge.journals.postgres.wal.publication.table_watch import TableWatch
from bridge.journals.postgres.wal.slot import (
    PUBLICATION_KEY,
    Slot,
    SlotStatus,
    WalDatabase,
    require_retained,
)

__all__ = ["RelaySlotGuard", "SlotGuard"]

_KEEP_ALIVE_SHARE = 0.25
"""The share of `idle_replication_slot_timeout` after which the slot is used again."""


class SlotGuard:
    """The guard of a command, which changes nothing in the database."""

    watch: TableWatch | MemberWatch | None = None

    def __init__(self, database: WalDatabase) -> None:
        self._database = database

    def has_changed(self) -> bool:
        """Ask whether a single table has changed. A pattern's rows come with their table's name."""
        return isinstance(self.watch, TableWatch) and self.watch.has_changed()

    def check(self, slot: Slot, position: Position, *, moves: bool) -> SlotStatus:  # noqa: ARG002
        """Raise if the page after `position` may lack rows; `moves` if it ends further on."""
        now = self._database.slot_status()
        if isinstance(position, WalPosition):  # a relay may advance the slot during the backfill
            require_retained(self._database.table.display_name, slot, now, position)
        return now


class RelaySlotGuard(SlotGuard):
    """The guard of a relay. It also watches the publication, and keeps the slot from expiring."""

    def __init__(self, database: WalDatabase) -> None:
        super().__init__(database)
        self._kept_alive = float("-inf")
        if not (table := database.table).message_prefix:
            self.watch = (MemberWatch if table.is_pattern else TableWatch)(database)
            self.watch.check()

    def check(self, slot: Slot, position: Position, *, moves: bool) -> SlotStatus:
        seen = self.watch.check(moves=moves) if self.watch is not None else None
        now = seen or self._database.slot_status()
        require_retained(self._database.table.display_name, slot, now, position)
        if now.version and now.version != now.seen_version:
            self._database.commit_state({PUBLICATION_KEY: now.version})
        due = self._kept_alive + now.idle_limit_s * _KEEP_ALIVE_SHARE
        if now.idle_limit_s and time.monotonic() > due:
            self._database.keep_alive()
            self._kept_alive = time.monotonic()
        return now
