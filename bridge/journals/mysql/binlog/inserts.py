"""Follow a table's inserts in the binary log of MySQL or MariaDB, from its present end."""

import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Final

from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import BinlogPosition
from bridge.journals.mysql.binlog.gaps import SkippedEntries
from bridge.journals.mysql.binlog.setup.checks import column_problem
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows
from bridge.journals.mysql.binlog.stream.reader import server_log
from bridge.journals.mysql.binlog.stream.transactions import Transactions
from bridge.journals.mysql.db.catalog import columns
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.ports.inserts import InsertedRow
from bridge.layouts import FixedTags, Layout
from bridge.layouts.references import written

__all__ = ["BinlogInserts"]

_ROWS: Final = 2_000
_BYTES: Final = 16 * 2**20
_READ_S: Final = 0.2


class BinlogInserts:
    """`LoggedInserts`, without the columns of a type that the relay could not read either."""

    def __init__(self, url: str, table: str) -> None:
        with ExitStack() as opened:
            session = opened.enter_context(MysqlSession(url, f"watching {table}"))
            layout, limits = _of_all_columns(session, table), PageLimits(_ROWS, _BYTES)
            log = server_log(session, url, table, layout, limits)
            transactions = Transactions(log, limits, SkippedEntries())
            self._transactions = opened.enter_context(closing(transactions))
            self._steps = transactions.steps(BinlogPosition(log.end()))
            # Nothing needs to end a wait early, so this never becomes readable.
            self._wakeup, _ = map(opened.enter_context, socket.socketpair())
            self._opened = opened.pop_all()
        self._is_in_transaction = False

    def new_rows(self) -> Sequence[InsertedRow]:
        rows: list[InsertedRow] = []
        until_s = time.monotonic() + _READ_S
        while len(rows) < _ROWS and (
            self._is_in_transaction or self._transactions.begins(until_s, self._wakeup.fileno())
        ):
            found, end = next(self._steps)
            self._is_in_transaction = end.rows > 0
            if found and not found.form.is_update:
                rows += _by_name(found)
        return rows

    def close(self) -> None:
        self._opened.close()


def _by_name(rows: CommittedRows) -> Iterator[InsertedRow]:
    for values in zip(*rows.values, strict=True):
        pairs = zip(rows.form.columns, values, strict=True)
        yield {column.name: value for column, value in pairs if isinstance(value, int | bytes)}


def _of_all_columns(session: MysqlSession, table: str) -> Layout:
    names = [
        written(name, ())
        for name, column in columns(session, table).items()
        if name.isprintable() and not {'"', "\\"} & set(name)  # a layout cannot name others
        if not column_problem(column, is_read=True, is_mariadb=session.is_mariadb)
    ]
    return Layout(table, (names[0],), None, names[0], FixedTags(()), placed=tuple(names))
