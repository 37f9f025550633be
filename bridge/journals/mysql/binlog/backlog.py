"""List the events that were committed after a binlog position, for `status` and `verify`."""

from collections.abc import Iterator
from contextlib import closing

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.binlog.connect import open_log
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits

__all__ = ["pending_rows"]

_BLOCK = PageLimits(max_rows=5_000, max_bytes=8_388_608)


def pending_rows(
    session: MysqlSession, url: str, table: MysqlTable, position: BinlogPosition, until: GtidState
) -> Iterator[JournalRow]:
    """Yield the rows of all transactions after `position`, up to the GTID set `until`.

    Raises:
        GoneError: some of them are no longer in the binary log.
    """
    with closing(open_log(session, url, table, _BLOCK)) as log:
        reached = position.taken.covers(until)
        while not reached:
            rows, position, reached = log.read(position, until)
            yield from rows
