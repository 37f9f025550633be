"""Rows of the log, read by the same expressions as rows of the table.

The log has the values of columns as texts. They go back to the server as rows of the table's type:
so each layout is understood here as it is everywhere, also when its row has been deleted since.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from psycopg import Connection, errors

from bridge.core.rows import JournalRow, RowKey
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.postgres.queries import INFINITE_BYTES, ReadQueries
from bridge.journals.postgres.source import logged_source
from bridge.journals.postgres.table import JournalTable
from bridge.journals.postgres.wal.messages import Insert
from bridge.journals.postgres.wal.slot import WalNames, look

__all__ = ["LoggedRow", "RowReader"]

_MAX_QUOTED = 200

LoggedRow = tuple[tuple[int, int], str]
"""Place of a row, where it was committed and its number there; and the row as a text."""


class RowReader:
    """Turns values into rows.

    Args:
        columns: see `SlotNow`.
    """

    def __init__(
        self,
        conn: Connection[Any],
        table: JournalTable,
        names: WalNames,
        queries: ReadQueries,
        columns: Sequence[str | None],
    ) -> None:
        self._conn = conn
        self._shown = table.shown
        self._make = queries.row_maker
        logged = logged_source(table)
        self._statement = names.statement(
            "streamed", logged=logged, columns=queries.columns, is_history=queries.is_history
        ).encode()
        self._names = names
        self._keys = names.statement("streamed_keys", logged=logged).encode()
        self._columns = columns
        self._order: list[int | None] = []

    def take_columns(self, names: Sequence[str]) -> None:
        """The log says what its values are from here on.

        Raises:
            OperatorError: the table has other columns since, and which is which cannot be told.
        """
        here = {name for name in self._columns if name is not None}
        if here - set(names) and set(names) - here:
            raise OperatorError(
                f"journal {self._shown}: when rows were written its columns were "
                f"{', '.join(names)}, and they are {', '.join(sorted(here))} now",
                "give renamed columns their names back until these rows are published",
                code="log-unreadable",
            )
        places = {name: place for place, name in enumerate(names)}
        self._order = [None if name is None else places.get(name) for name in self._columns]

    def require_columns(self, now: Sequence[str | None]) -> None:
        """Make sure that the table has kept its columns while rows were read."""
        if now != self._columns:
            raise UnavailableError(
                f"journal {self._shown}: its columns have changed while rows were read",
                "a new attempt reads them again",
                code="database-unavailable",
            )

    def text(self, row: Insert, value_bytes: int = 0) -> str:
        """The row as PostgreSQL reads one; longer values are left out, unless that is 0."""
        values = row.values
        parts = [
            _quoted(value)
            if place is not None
            and (value := values[place]) is not None
            and (not value_bytes or len(value) <= value_bytes)
            else b""
            for place in self._order
        ]
        return f"({b','.join(parts).decode()})"

    def rows(self, found: Sequence[LoggedRow]) -> tuple[list[JournalRow], int]:
        """The events among them that were not there before the log was read; how many were read.

        Raises:
            OperatorError: the first of them cannot be read; a later one ends the reading before it.
        """
        params = {"rows": [text for _, text in found], "inline_bytes": INFINITE_BYTES}
        with self._conn.cursor(binary=True) as cursor:
            try:
                cursor.execute(self._statement, params)
            except errors.DataError as e:
                self.require_columns(look(self._conn, self._names).columns)
                raise OperatorError(
                    f"journal {self._shown}: rows were written while its columns had other types: "
                    f"{(e.diag.message_detail or str(e))[:_MAX_QUOTED]}",
                    "give the columns their types back until these rows are published",
                    code="log-unreadable",
                ) from None
            raws = cursor.fetchall()
        rows: list[JournalRow] = []
        for raw in raws:
            place = found[raw[-1] - 1][0]
            try:
                rows.append(self._make((*raw[:-1], *place), raw[2]))
            except ValueError as e:
                if rows:
                    return rows, raw[-1] - 1
                raise OperatorError(
                    f"journal event {raw[0]!r}/{raw[1]} cannot be read: {e}",
                    "the write-ahead log keeps it as it was written: correct the row, drop the "
                    f"replication slot {self._names.slot}, then run `bridge init` and `bridge "
                    "cursors reanchor`",
                    code="log-unreadable",
                ) from None
        return rows, len(found)

    def keys(self, texts: Iterable[str]) -> list[RowKey]:
        """Which events they are."""
        found = self._conn.execute(self._keys, {"rows": list(texts)}).fetchall()
        return [RowKey(pid, number) for pid, number in found]


def _quoted(value: bytes) -> bytes:
    return b'"' + value.replace(b"\\", b"\\\\").replace(b'"', b'\\"') + b'"'
