"""A journal that is read from the binary log, as `bridge.journals.ports.health` describes it."""

from collections.abc import Iterator
from contextlib import closing
from itertools import islice

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import BackfillPosition, BinlogPosition, Position
from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.backlog import rows_behind
from bridge.journals.mysql.binlog.connect import open_log
from bridge.journals.mysql.binlog.gtid_range import end_now
from bridge.journals.mysql.binlog.reset_detector import require_same_log
from bridge.journals.mysql.binlog.start import began_at
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.ports.health import Lag
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.wrong_ordering import wrong_ordering

__all__ = ["BinlogHealth"]

MAX_COUNTED = 10_000
"""Rows of the log that are counted at most: each of them is decoded."""


class BinlogHealth(MysqlHealth):
    """See :class:`bridge.journals.ports.health.JournalHealth`."""

    def identity_problem(self, named: JournalIdentity) -> str | None:
        """See the port."""
        try:
            require_same_log(self._connected(), self._relay, self._table.table)
        except OperatorError as e:
            return e.what
        return super().identity_problem(named)

    def purge_problem(self, position: Position) -> str | None:
        """See the port; what may be purged is the log."""
        session = self._connected()
        place = self._place(position)
        if place is None:
            return None
        with closing(open_log(session, self._url, self._table, PageLimits(1, 1))) as log:
            try:
                log.check(place)
            except OperatorError as e:
                return e.what
        return None

    def lag(self, position: Position | None, limit: int) -> Lag:
        """See the port."""
        waiting = (
            Lag(0, False, None, None)
            if isinstance(position, BinlogPosition)
            else super().lag(position, limit)
        )
        times = list(islice(self._times_behind(position), min(limit, MAX_COUNTED)))
        rows = waiting.rows + len(times)
        known = [t for t in (waiting.oldest_ms, waiting.newest_ms) if t is not None] + times
        at_least = waiting.at_least or len(times) == min(limit, MAX_COUNTED)
        return Lag(rows, at_least, min(known, default=None), max(known, default=None))

    def _times_behind(self, position: Position | None) -> Iterator[int]:
        session, place = self._connected(), self._place(position)
        if place is not None:
            until = end_now(session)
            for row in rows_behind(session, self._url, self._table, place, until):
                yield row.timestamp_ms

    def _place(self, position: Position | None) -> BinlogPosition | None:
        """Where the log is read on from; None before there is a beginning."""
        match position:
            case BinlogPosition():
                return position
            case None | BackfillPosition():
                began = began_at(self._connected(), self._relay)
                return None if began is None else BinlogPosition(began)
            case _:
                raise wrong_ordering(self._table.table, position)
