"""Create the binlog reader for a journal's table."""

from functools import partial

from bridge.core.model.gtids import GtidState
from bridge.errors import SetupError
from bridge.journals.mysql.binlog.gtid_range import end_after
from bridge.journals.mysql.binlog.reader import LogReader
from bridge.journals.mysql.binlog.rows import RowDecoder
from bridge.journals.mysql.binlog.stream import BinlogStream
from bridge.journals.mysql.binlog.transactions import Transactions
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits

__all__ = ["open_log"]


def open_log(session: MysqlSession, url: str, table: MysqlTable, limits: PageLimits) -> LogReader:
    """Return a reader that has not started; it uses `session` for queries while it lives."""
    found = session.rows(load("binlog", "stored_name"), {"table": table.table})
    if not found:
        raise SetupError(
            f"table {table.table} does not exist",
            "run `bridge init`, or correct `table`",
            code="journal-unfit",
        )
    [(database, name)], is_mariadb = found, session.is_mariadb
    charsets: dict[int, str] = dict(session.rows(load("binlog", "collations")))
    decoder = RowDecoder(table.layout, table.table, limits.event, charsets, is_mariadb=is_mariadb)

    def open_stream(state: GtidState) -> BinlogStream:
        return BinlogStream(url, (database, name), state, decoder, is_mariadb=is_mariadb)

    transactions = Transactions(open_stream, table.row_maker, limits)
    return LogReader(transactions, limits, partial(end_after, session, table.table))
