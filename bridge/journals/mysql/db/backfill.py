"""Read the rows from before the installation, page by page."""

from collections.abc import Sequence

from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.db.row_fetcher import RowFetcher
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.rows.raw import SORT_KEY, RawRow, key_of

__all__ = ["MysqlBackfill"]

_ORDERS = {False: "time, exact_pid, nr", True: "exact_pid, nr"}
_KEYSETS = {False: "%(after_0)s, %(after_1)s, %(after_2)s", True: "%(after_0)s, %(after_1)s"}


class MysqlBackfill:
    """Sorts the backfill once into a temporary table of its connection, and reads from that."""

    def __init__(
        self, session: MysqlSession, statements: MysqlStatements, rows: RowFetcher
    ) -> None:
        self._session = session
        self._statements = statements
        self._rows = rows
        self._at: BackfillPosition | None = None
        self._number = 0

    def beginning(self) -> BackfillPosition:
        """Return the first position: by time, unless times decrease within an entity."""
        by_entity = bool(self._session.value(self._statements.get("backfill", "times_go_back")))
        return BackfillPosition(by_entity)

    def read(
        self, position: BackfillPosition, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return a page of the rows after `position`, and whether more follow."""
        if self._at != position:
            self._sort(position)
        statement = self._statements.get("backfill", "page")
        number = self._number

        def make(raw: RawRow, payload: bytes | None) -> JournalRow:
            nonlocal number
            _, number, time = raw[SORT_KEY:]
            sort_key = key_of(raw) if position.by_entity else (time, *key_of(raw))
            return self._rows.make((*raw[:SORT_KEY], *sort_key), payload)

        rows, more = self._rows.page(statement, {"after": number}, limits, make)
        if rows:
            self._at, self._number = position.after_row(rows[-1].place), number
        return rows, more

    def count_listed(self, table: MysqlTable, after: int, last: int) -> int:
        """Count the rows that `bridge init` listed with a number above `after`, up to `last`."""
        name = "count_listed" if table.reader else "count_keys"
        statement = self._statements.get("backfill", name)
        return int(self._session.value(statement, {"after": after, "last": last}))

    def _sort(self, position: BackfillPosition) -> None:
        order = _ORDERS[position.by_entity]
        self._session.rows(self._statements.get("backfill", "drop"))
        # Under REPEATABLE READ, the copied rows would be locked.
        self._session.rows("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        self._session.rows(self._statements.get("backfill", "sort", order=order))
        self._at, self._number = position, 0
        if position.after is not None:
            sort_key = _KEYSETS[position.by_entity]
            count_before = self._statements.get(
                "backfill", "count_before", order=f"({order})", sort_key=f"({sort_key})"
            )
            params = {f"after_{i}": part for i, part in enumerate(position.after)}
            self._number = int(self._session.value(count_before, params))
