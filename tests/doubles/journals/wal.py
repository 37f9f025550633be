"""The `wal` and `binlog` orderings on an in-memory database."""

from collections.abc import Iterator

from bridge.core.model.cursor import Cursor
from bridge.core.model.gtids import Gtid, GtidState
from bridge.core.model.positions import BinlogPosition, Position, SortKey, WalPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.journals.ports.journal import RECENT_EVENTS, LivePage
from tests.doubles.journals.reader import MemoryReader

__all__ = ["MemoryBinlogJournal", "MemoryWalJournal"]


class MemoryWalJournal(MemoryReader):
    """Reads the log of commits; a transaction's LSN is its index in the log."""

    def attach(self, cursor: Cursor | None) -> Attached:
        self._life = self._database.lives
        with self._database.lock:
            identity = self._identity.establish(cursor.identity if cursor else None)
            self._database.flush()
            if cursor is None:
                begin = len(self._database.durable()) if self._start == "now" else 0
                return Attached(identity, self.after(begin), ())
            position = self._require_position(cursor.position)
            passed = [RowKey(*row[:2]) for row in self._rows() if position.took(row.place)]
            return Attached(identity, position, passed[-RECENT_EVENTS:])

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """`settle` needs no work: only the flushed log is read."""
        with self._database.lock:
            self._require_attached()
            here = self._require_position(position)
            unread = [row for row in self._rows() if not here.took(row.place)]
            rows, more = self._cut(unread)
            end = self.after(len(self._database.durable()))
            end = here.after_row(rows[-1].place) if more else end
            return LivePage(rows, here, end, drained=not more, log=self._log)

    def _rows(self) -> Iterator[JournalRow]:
        """Yield the durable rows in commit order, each with its sort key."""
        for lsn, stored in enumerate(self._database.durable()):
            for number, row in enumerate(stored, start=1):
                yield row.row._replace(place=self._sort_key(lsn, number))

    @staticmethod
    def after(transactions: int) -> WalPosition | BinlogPosition:
        """Return the position after so many transactions."""
        return WalPosition(transactions)

    def _sort_key(self, transactions: int, number: int) -> SortKey:
        """Return a row's sort key from its transaction's index, and its own index in that."""
        return (transactions, number)

    def _require_position(self, position: Position) -> WalPosition | BinlogPosition:
        kind = type(self.after(0))
        if not isinstance(position, kind):
            raise self._wrong_position(position)
        return position


class MemoryBinlogJournal(MemoryWalJournal):
    """The same with GTIDs as positions; transactions alternate between two domains."""

    @staticmethod
    def after(transactions: int) -> BinlogPosition:
        numbers = ((transactions + 1) // 2, transactions // 2)
        last = tuple(Gtid(domain, 1, number) for domain, number in enumerate(numbers) if number)
        return BinlogPosition(GtidState(last))

    def _sort_key(self, transactions: int, number: int) -> SortKey:
        return (str(self.after(transactions).taken), number)
