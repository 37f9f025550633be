"""The rows from before the installation of the outbox, page by page."""

from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.db.row_fetcher import RowFetcher
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.row_mapper import RawRow

__all__ = ["MysqlBackfill"]

_PLACE = 9
_ORDERS = {False: "time, exact_pid, nr", True: "exact_pid, nr"}
_PLACES = {False: "%(after_0)s, %(after_1)s, %(after_2)s", True: "%(after_0)s, %(after_1)s"}


class MysqlBackfill:
    """Reads the history over one connection, which keeps it sorted."""

    def __init__(
        self, session: MysqlSession, statements: MysqlStatements, rows: RowFetcher
    ) -> None:
        self._session = session
        self._statements = statements
        self._rows = rows
        self._at: BackfillPosition | None = None
        self._number = 0

    def beginning(self) -> BackfillPosition:
        """Where to begin: by time, unless times go backwards within an entity."""
        by_entity = bool(self._session.value(self._statements.get("history", "times_go_back")))
        return BackfillPosition(by_entity)

    def read(self, position: BackfillPosition, limits: PageLimits) -> tuple[list[JournalRow], bool]:
        """Rows behind `position`, and whether there are more behind them."""
        if self._at != position:
            self._sort(position)
        statement = self._statements.get("history", "page")
        number = self._number

        def make(raw: RawRow, payload: bytes | None) -> JournalRow:
            nonlocal number
            _, number, time = raw[_PLACE:]
            place = raw[:2] if position.by_entity else (time, *raw[:2])
            return self._rows.make((*raw[:_PLACE], *place), payload)

        rows, more = self._rows.page(statement, {"after": number}, limits, make)
        if rows:
            self._at, self._number = position.behind(rows[-1].place), number
        return rows, more

    def _sort(self, position: BackfillPosition) -> None:
        order = _ORDERS[position.by_entity]
        self._session.rows(self._statements.get("history", "drop"))
        # Else the rows that are copied would be locked.
        self._session.rows("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        self._session.rows(self._statements.get("history", "sort", order=order))
        self._at, self._number = position, 0
        if position.after is not None:
            place = _PLACES[position.by_entity]
            behind = self._statements.get(
                "history", "behind", order=f"({order})", place=f"({place})"
            )
            params = {f"after_{i}": part for i, part in enumerate(position.after)}
            self._number = int(self._session.value(behind, params))
