"""The `snapshot` ordering on an in-memory database."""

from dataclasses import replace

from bridge.core.model.cursor import Cursor
from bridge.core.model.pg_snapshot import GENESIS, in_window
from bridge.core.model.positions import Position, WindowPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.errors import OperatorError
from bridge.journals.ports.journal import RECENT_EVENTS, LivePage
from tests.doubles.journals.reader import MemoryReader

__all__ = ["MemoryJournal"]


class MemoryJournal(MemoryReader):
    """Reads the rows that became visible between two snapshots."""

    _own_window: WindowPosition | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        self._life = self._database.lives
        self._own_window = None
        identity = self._identity.establish(cursor.identity if cursor else None)
        if cursor is None:
            position = self._first_position()
            return Attached(replace(identity, log=self._log), position, ())
        return Attached(identity, cursor.position, self._recent(cursor.position))

    def read(self, position: Position, *, settle: bool) -> Page:
        with self._database.lock:
            self._require_attached()
            if not isinstance(position, WindowPosition):
                raise self._wrong_position(position)
            window = position if position.new else self._next_window(position)
            if window is None:
                if settle:
                    self._database.flush()
                return LivePage((), position, position, drained=True, log=self._log)
            rows, more = self._cut(self._remaining(window))
            if rows or settle:
                self._database.flush()
            done = WindowPosition(window.new or window.old)
            end = window.after_row(rows[-1].place) if more else done
            own = self._own_window is not None and self._own_window.new == window.new
            return LivePage(rows, window, end, drained=own and not more, log=self._log)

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
