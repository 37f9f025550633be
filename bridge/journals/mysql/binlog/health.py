"""The health queries of a journal with the `binlog` ordering."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import islice

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import BackfillPosition, BinlogPosition, Position
from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.gtid_range import end_now
from bridge.journals.mysql.binlog.setup.reset_detector import require_same_log
from bridge.journals.mysql.binlog.setup.start import start_position
from bridge.journals.mysql.binlog.stream.reader import open_log, pending_rows
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.ports.health import Lag
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.messages import wrong_ordering

__all__ = ["BinlogHealth"]

MAX_COUNTED = 10_000
"""Limit for counting lag in the log, because each row has to be decoded."""


class BinlogHealth(MysqlHealth):
    """A `JournalHealth` that measures lag by reading the binary log."""

    def identity_problem(self, named: JournalIdentity) -> str | None:
        try:
            require_same_log(self._connected(), self._state.relay, self._table.table)
        except OperatorError as e:
            return e.what
        return super().identity_problem(named)

    def purge_problem(self, position: Position) -> str | None:
        """Check whether the binary log after the position was purged."""
        session = self._connected()
        start = self._binlog_position(position)
        if start is None:
            return None
        with closing(open_log(session, self._url, self._table, PageLimits(1, 1))) as log:
            try:
                log.check(start)
            except OperatorError as e:
                return e.what
        return None

    def lag(self, position: Position | None, limit: int) -> Lag:
        waiting = (
            Lag(0, False, None, None)
            if isinstance(position, BinlogPosition)
            else super().lag(position, limit)
        )
        times = list(islice(self._times_after(position), min(limit, MAX_COUNTED)))
        rows = waiting.rows + len(times)
        known = [t for t in (waiting.oldest_ms, waiting.newest_ms) if t is not None] + times
        at_least = waiting.at_least or len(times) == min(limit, MAX_COUNTED)
        return Lag(rows, at_least, min(known, default=None), max(known, default=None))

    def _times_after(self, position: Position | None) -> Iterator[int]:
        session, start = self._connected(), self._binlog_position(position)
        if start is not None:
            until, table = end_now(session), self._table
            if table.is_unnumbered:  # without a time column, a row has its commit time
                table = replace(table, columns=replace(table.layout, timestamp=None))
            for row in pending_rows(session, self._url, table, start, until):
                yield row.timestamp_ms

    def _binlog_position(self, position: Position | None) -> BinlogPosition | None:
        """Return the position to read the log from; None until `init` has set a start."""
        match position:
            case BinlogPosition():
                return position
            case None | BackfillPosition():
                began = start_position(self._connected(), self._state.relay)
                return None if began is None else BinlogPosition(began)
            case _:
                raise wrong_ordering(self._table.table, position)
