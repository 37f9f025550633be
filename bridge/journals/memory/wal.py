"""Journals in memory that are read from their log, as the orderings `wal` and `binlog` read it."""

from collections.abc import Callable, Iterator

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.gtids import Gtid, GtidState
from bridge.core.model.paging import cut_page
from bridge.core.model.positions import BinlogPosition, Position, SortKey, WalPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.core.relay.effects import Attached
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError
from bridge.journals.memory.database import MemoryDatabase
from bridge.journals.memory.identity import MemoryIdentity
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.journals.shared.witness import new_token

__all__ = ["MemoryBinlogJournal", "MemoryWalJournal"]


class MemoryWalJournal:
    """See :class:`bridge.journals.ports.journal.JournalReader`; a transaction's place is its number
    in the log.

    Args:
        limits: bounds of a page.
        start: ``beginning`` or ``now``: where to begin without a cursor.
        token: makes witnesses.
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

    def attach(self, cursor: Cursor | None) -> Attached:
        """See the protocol."""
        self._life = self._database.lives
        identity = self._identity.establish(cursor.identity if cursor else None)
        with self._database.lock:
            self._database.flush()
            if cursor is None:
                begin = len(self._database.durable()) if self._start == "now" else 0
                return Attached(identity, self._after(begin), ())
            position = self._require_place(cursor.position)
            passed = [RowKey(*row[:2]) for row in self._rows() if position.took(row.place)]
            return Attached(identity, position, passed[-RECENT_EVENTS:])

    def read(self, position: Position, *, settle: bool) -> Page:  # noqa: ARG002
        """See the protocol; only what is durable is in the log that is read."""
        with self._database.lock:
            self._require_attached()
            here = self._require_place(position)
            behind = [row for row in self._rows() if not here.took(row.place)]
            rows, more = cut_page(behind, self._limits)
            end = self._after(len(self._database.durable()))
            return Page(rows, here, here.behind(rows[-1].place) if more else end, drained=not more)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[list[JournalRow], bool]:
        """See the protocol."""
        with self._database.lock:
            self._require_attached()
            rows = [s.row for s in self._database.rows() if s.row.persistence_id == persistence_id]
            found = [row for row in rows if first <= row.sequence_nr <= last]
            return cut_page(sorted(found, key=lambda row: row.sequence_nr), self._limits)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See the protocol."""
        self._require_attached()
        return self._identity.renew(committed)

    def interrupt(self) -> None:
        """See the protocol; nothing here takes time."""

    def close(self) -> None:
        """See the protocol."""
        self._life = None

    def _rows(self) -> Iterator[JournalRow]:
        """Durable rows in the order of their commits, each with its place there."""
        for lsn, stored in enumerate(self._database.durable()):
            for number, one in enumerate(stored, start=1):
                yield one.row._replace(place=self._place(lsn, number))

    def _after(self, transactions: int) -> WalPosition | BinlogPosition:
        return WalPosition(transactions)

    def _place(self, transactions: int, number: int) -> SortKey:
        """Of a row, by the transactions before its own and its number there."""
        return (transactions, number)

    def _require_place(self, position: Position) -> WalPosition | BinlogPosition:
        kind = type(self._after(0))
        if not isinstance(position, kind):
            raise OperatorError(
                f"journal {self._name} in memory cannot go on from {position}",
                "the cursor was written for another journal",
                code="ordering-changed",
            )
        return position

    def _require_attached(self) -> None:
        if self._life != self._database.lives:
            raise not_connected(self._name)


class MemoryBinlogJournal(MemoryWalJournal):
    """Places are global transaction ids; transactions take turns between two domains."""

    def _after(self, transactions: int) -> BinlogPosition:
        numbers = ((transactions + 1) // 2, transactions // 2)
        last = tuple(Gtid(domain, 1, number) for domain, number in enumerate(numbers) if number)
        return BinlogPosition(GtidState(last))

    def _place(self, transactions: int, number: int) -> SortKey:
        return (str(self._after(transactions).taken), number)
