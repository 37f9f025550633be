"""Count the events that only the binary log holds, because their rows were deleted."""

from itertools import islice

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.journals.mysql.binlog.gaps import SkippedEntries
from bridge.journals.mysql.binlog.reader import pending_keys, pending_rows
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import MysqlTable

__all__ = ["DeletedEvents"]

_BLOCK_ROWS = 10_000


class DeletedEvents:
    """Compares a part of the log with the table."""

    def __init__(
        self, session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements
    ) -> None:
        self._session = session
        self._source = session, url, table
        self._is_numbered = table.numbers_events
        self._sql = sql

    def count(
        self, since: BinlogPosition, until: GtidState, skipped: SkippedEntries | None = None
    ) -> int:
        """Count those after `since`, up to the GTID set `until`.

        Raises:
            OperatorError: that part of the log is gone or unreadable.
        """
        session, sql, count = self._session, self._sql, 0
        if self._is_numbered:
            keys = pending_keys(*self._source, since, until, skipped)
            while block := list(islice(keys, _BLOCK_ROWS)):
                found = session.rows(sql.get("binlog", "kept_keys"), {"keys": block})
                kept = {key for (key,) in found}
                count += sum(key not in kept for key in block)
            return count
        events = (row[:2] for row in pending_rows(*self._source, since, until, skipped))
        while pairs := list(islice(events, _BLOCK_ROWS)):
            wanted = {"keys": [(sql.raw_id(pid), number) for pid, number in pairs]}
            present = set(session.rows(sql.get("binlog", "kept_events"), wanted))
            count += sum(pair not in present for pair in pairs)
        return count
