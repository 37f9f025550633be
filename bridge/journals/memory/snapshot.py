"""The `snapshot` ordering on an in-memory database."""

from collections.abc import Callable

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.paging import cut_page
from bridge.core.model.pg_snapshot import GENESIS, in_window
from bridge.core.model.positions import Position, WindowPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.memory.database import MemoryDatabase
from bridge.journals.memory.identity import MemoryIdentity
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.journals.shared.witness import new_token

__all__ = ["MemoryJournal"]


class MemoryJournal:
    """A `JournalReader` over a :class:`MemoryDatabase`.

    Args:
        start: ``beginning`` or ``now``: where to start without a cursor.
        token: creates witnesses.
    """

    def __init__(
        self,
        *,
        app: str,
        name: str,
        database: MemoryDatabase,
        limits: PageLimits,
        start: str = "beginning",
        token: Callable[[], str] = new_token,
        shard: int = 0,
    ) -> None:
        self._name = name
        self._database = database
        self._limits = limits
        self._start = start
        self._identity = MemoryIdentity((app, name), database, token, shard)
        self._life: int | None = None
        self._own_window: WindowPosition | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        self._life = self._database.lives
        self._own_window = None
        identity = self._identity.establish(cursor.identity if cursor else None)
        if cursor is None:
            return Attached(identity, self._first_position(), ())
        return Attached(identity, cursor.position, self._recent(cursor.position))

    def read(self, position: Position, *, settle: bool) -> Page:
        with self._database.lock:
            self._require_attached()
            if not isinstance(position, WindowPosition):
                raise OperatorError(
                    f"journal {self._name} in memory cannot resume from {position}",
                    "the cursor was written for another journal",
                    code="ordering-changed",
                )
            window = position if position.new else self._next_window(position)
            if window is None:
                if settle:
                    self._database.flush()
                return Page((), position, position, drained=True)
            rows, more = self._cut(self._remaining(window))
            if rows or settle:
                self._database.flush()
            done = WindowPosition(window.new or window.old)
            end = window.after_row(rows[-1].place) if more else done
            own = self._own_window is not None and self._own_window.new == window.new
            return Page(rows, window, end, drained=own and not more)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[list[JournalRow], bool]:
        with self._database.lock:
            self._require_attached()
            rows = [s.row for s in self._database.rows() if s.row.persistence_id == persistence_id]
            found = [row for row in rows if first <= row.sequence_nr <= last]
            return self._cut(sorted(found, key=lambda row: row.sequence_nr))

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._require_attached()
        return self._identity.renew(committed)

    def interrupt(self) -> None:
        """Do nothing: no call blocks."""

    def close(self) -> None:
        self._life = None

    def _first_position(self) -> WindowPosition:
        if self._start != "now":
            return WindowPosition(GENESIS)
        with self._database.lock:
            snapshot = self._database.snapshot()
            self._database.flush()
            return WindowPosition(snapshot)

    def _next_window(self, position: WindowPosition) -> WindowPosition | None:
        snapshot = self._database.snapshot()
        if snapshot == position.old:
            return None
        if not snapshot.follows(position.old):
            raise OperatorError(
                f"journal {self._name}: snapshot {snapshot} is older than the cursor's "
                f"{position.old}",
                "the database was restored or replaced",
                code="database-changed",
            )
        self._own_window = WindowPosition(position.old, snapshot)
        return self._own_window

    def _remaining(self, window: WindowPosition) -> list[JournalRow]:
        new = window.new or window.old
        rows = [s.row for s in self._database.rows() if in_window(s.txid, window.old, new)]
        after = window.after
        return sorted(
            (row for row in rows if after is None or row.place > after), key=lambda row: row.place
        )

    def _cut(self, rows: list[JournalRow]) -> tuple[list[JournalRow], bool]:
        return cut_page(rows, self._limits)

    def _recent(self, position: Position) -> list[RowKey]:
        if not isinstance(position, WindowPosition):
            return []
        # Compare sort keys, not event keys: a duplicated row is published by its first copy.
        waiting = {row.place for row in self._remaining(position)} if position.new else set()
        until = position.new or position.old
        seen = sorted(
            (s.txid, s.row.place, s.row) for s in self._database.rows() if until.sees(s.txid)
        )
        keys = [RowKey(*row[:2]) for _, _, row in seen if row.place not in waiting]
        return keys[-RECENT_EVENTS:]

    def _require_attached(self) -> None:
        if self._life != self._database.lives:
            raise not_connected(self._name)
