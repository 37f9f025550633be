"""Check after each page that nothing has hidden rows from the journal's slot."""

import time
from dataclasses import replace
from typing import NamedTuple

from psycopg import sql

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

FULL_CHECK_S = 5.0
"""How often the full check runs although the probe shows no change. It then finds what hides no
rows from this reader, such as a new setting, or the record of another shard's relay."""


class _Probed(NamedTuple):
    """The server's flush LSN, and a value that changes with anything that can hide rows."""

    flushed: int
    versions: tuple[str | None, str]


class _Probe:
    """Reads the versions of the tables, the publication and the slot.

    That costs the server half as much as checking them, which matters with a page for each event.
    """

    def __init__(self, database: WalDatabase) -> None:
        self._database = database
        [(self._publication,)] = database.execute("publication_oid")
        self._statement = self._with_version("version_of_table")

    def read(self) -> _Probed:
        [(flushed, tables, rest)] = self._database.conn.execute(self._statement, prepare=True)
        if tables is None:  # the next result differs in any case
            self._statement = self._with_version("version_of_tables")
        return _Probed(flushed, (tables, rest))

    def _with_version(self, name: str) -> bytes:
        version = sql.SQL(self._database.statement(name))
        oid = sql.Literal(self._publication)
        return self._database.statement("probe", table_version=version, publication=oid).encode()


class SlotGuard:
    """The guard of a command, which changes nothing in the database."""

    watch: TableWatch | MemberWatch | None = None

    def __init__(self, database: WalDatabase) -> None:
        self._database = database

    def has_changed(self) -> bool:
        """Ask whether `check` may find something new, although the log has had no row."""
        return False

    def forget(self) -> None:
        """Make the next `check` a full one."""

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
        self._probe = _Probe(database)
        self._versions: object = None
        self._status: SlotStatus | None = None
        self._checked_s = 0.0
        if not (table := database.table).message_prefix:
            self.watch = (MemberWatch if table.is_pattern else TableWatch)(database)
            self.watch.check()

    def has_changed(self) -> bool:
        """A pattern needs no query: its rows come with their table's name."""
        return isinstance(self.watch, TableWatch) and self._probe.read().versions != self._versions

    def forget(self) -> None:
        self._status = None

    def check(self, slot: Slot, position: Position, *, moves: bool) -> SlotStatus:
        if isinstance(self.watch, MemberWatch):
            self.watch.check(moves=moves)
        now = self._current_status()
        require_retained(self._database.table.display_name, slot, now, position)
        if now.version and now.version != now.seen_version:
            self._database.commit_state({PUBLICATION_KEY: now.version})
            self.forget()
        due = self._kept_alive + now.idle_limit_s * _KEEP_ALIVE_SHARE
        if now.idle_limit_s and time.monotonic() > due:
            self._database.keep_alive()
            self._kept_alive = time.monotonic()
        return now

    def _current_status(self) -> SlotStatus:
        """Check the tables and query the slot, unless nothing has changed since the last time."""
        # First, so that a change during the check shows in the next probe.
        flushed, versions = self._probe.read()
        is_recent = time.monotonic() < self._checked_s + FULL_CHECK_S
        if self._status is not None and versions == self._versions and is_recent:
            return replace(self._status, flushed=flushed)
        if isinstance(self.watch, TableWatch):
            self.watch.check()
        self._status = self._database.slot_status()
        self._versions, self._checked_s = versions, time.monotonic()
        return self._status
