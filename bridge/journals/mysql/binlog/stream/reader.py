"""Read pages of rows from the binary log."""

import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple
from weakref import WeakMethod

from bridge.core.model.gtids import GtidState
from bridge.core.model.limits import EventLimits
from bridge.core.model.positions import BinlogPosition, progress_key
from bridge.core.model.restore_digests import KEPT_EVENTS
from bridge.core.model.rows import JournalRow, RowKey
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.log.silence import LogSilence
from bridge.journals.mysql.binlog.events.replaced_rows import ReplacedRows
from bridge.journals.mysql.binlog.events.rows import RowDecoder, copied_columns
from bridge.journals.mysql.binlog.gaps import SkippedEntries
from bridge.journals.mysql.binlog.gtid_range import end_after
from bridge.journals.mysql.binlog.stream.conversion import RowEvaluator
from bridge.journals.mysql.binlog.stream.transactions import ServerLog, Step, Transactions
from bridge.journals.mysql.db.catalog import columns
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.layouts import Layout, reference

__all__ = ["LogReader", "open_log", "pending_rows", "server_log"]

READ_S = 0.5
"""How long to wait for rows while the log holds only other tables' transactions."""

RECENT_TRANSACTIONS = 2_000
"""Transactions before the start position that are read again, to load the recent events."""

RECENT_READ_S = 2.0
"""Time limit for that."""

_BLOCK = PageLimits(max_rows=5_000, max_bytes=8_388_608)
_WHOLE_VALUES = replace(_BLOCK, event=EventLimits(payload_bytes=2**32, metadata_bytes=2**32))


class LogPage(NamedTuple):
    """Rows, the position after them, and whether that is the requested GTID set."""

    rows: list[JournalRow]
    end: BinlogPosition
    reached: bool


class LogReader:
    """Reads forward from a position; used by one thread at a time.

    Args:
        require_logged: raises `GoneError` unless the log continues after these GTIDs.
        events_of: converts the rows of `transactions`, and leaves out those that are no events. It
            gets the number of the first, for a table without sequence numbers.

    Attributes:
        last_rows: the rows from which `events_of` made the last page.
        preceding: the last events before the position of `begin`; empty if one may be missing.
    """

    def __init__(
        self,
        transactions: Transactions,
        limits: PageLimits,
        require_logged: Callable[[GtidState], object],
        events_of: Callable[[list[Any], int], list[JournalRow]],
    ) -> None:
        self.last_rows: list[Any] = []
        self.preceding: list[JournalRow] = []
        self._events_of = events_of
        self._require_logged = require_logged
        self._transactions = transactions
        self._limits = limits
        self._steps: Iterator[Step] = iter(())
        self._held: Step | None = None
        self._passed: GtidState | None = None  # other tables' transactions, during a wait
        self._end: BinlogPosition | None = None

    def begin(self, position: BinlogPosition, began: GtidState) -> list[RowKey]:
        """Seek to a position, and return the events committed shortly before it, oldest first.

        Args:
            began: the start position; earlier transactions were not published from the log.

        Raises:
            GoneError: the log after the position is not available.
        """
        self._require_logged(position.taken)
        self._transactions.published = position.taken
        passed = self._read_recent(position, position.taken.earlier(RECENT_TRANSACTIONS, began))
        if self._end != position:
            self._seek(position)
        return passed

    def check(self, position: BinlogPosition) -> None:
        """Raise `GoneError` unless the log after a position is available."""
        self._require_logged(position.taken)
        self._seek(position)

    def after_next(self, taken: GtidState) -> GtidState:
        """Return `taken` with the log's next transaction, which must exist."""
        steps = self._seek(BinlogPosition(taken))
        self._end = None
        return next(after for row, _, after, _ in steps if row is None)

    def read(self, position: BinlogPosition, until: GtidState, first: int = 0) -> LogPage:
        """Return the next page after a position, up to the committed GTID set `until`.

        Args:
            first: see `RowEvaluator.events`.
        """
        steps = self._seek(position) if self._end != position else self._steps
        rows: list[Any] = []
        self.last_rows = rows
        taken, number = position.taken, position.rows
        if self._passed is not None:
            if not until.covers(self._passed):  # logged, but still waiting for a replica
                return LogPage([], position, reached=True)
            taken, self._passed = self._passed, None
        if covered := taken.covers(until):
            self._end = BinlogPosition(taken, number)
            return LogPage([], self._end, reached=True)
        room, deadline = self._limits.max_bytes, time.monotonic() + READ_S
        step, self._held = self._held, None
        try:
            while step is not None or not covered:
                row, size, after, count = step = step or next(steps)
                if row is None:
                    covered = after.covers(until)
                else:
                    room -= size
                    if rows and (room < 0 or len(rows) == self._limits.max_rows):
                        self._held = step
                        break
                    rows.append(row)
                step, taken, number = None, after, count
                if not rows and time.monotonic() > deadline:
                    break
        except BridgeError:
            self._end = None
            if rows:  # the next call reads the rest again, and fails then
                events = self._events_of(rows, first)
                return LogPage(events, BinlogPosition(taken, number), reached=False)
            raise
        self._end = None  # if the conversion fails, the next call reads these rows again
        events = self._events_of(rows, first)
        self._end = BinlogPosition(taken, number)
        return LogPage(events, self._end, reached=covered and self._held is None)

    @property
    def can_wait(self) -> bool:
        """Whether the last page ended with a transaction, and nothing after it was read."""
        is_ahead = self._held is not None or self._passed is not None
        return self._end is not None and not self._end.rows and not is_ahead

    def await_row(self, limit_s: float, wakeup: int) -> None:
        """Read ahead until the table has a row; see `Page.wait`. Only `read` moves the position."""
        deadline = time.monotonic() + limit_s
        end, self._end = self._end, None  # after a failure, the next read seeks
        with suppress(OperatorError):  # that read raises it, once the transaction is committed
            while self._held is None and self._transactions.begins(deadline, wakeup):
                row, _, after, _ = step = next(self._steps)
                if row is None:
                    self._passed = after
                else:
                    self._held = step
            self._end = end

    def take_possible_miss(self) -> bool:
        """Return whether `events_possibly_missed` was logged since the last call."""
        found, self._transactions.may_have_missed = self._transactions.may_have_missed, False
        return found

    def interrupt(self) -> None:
        """Make another thread's running call fail soon."""
        self._transactions.interrupt()

    def close(self) -> None:
        self._transactions.close()
        self._held = self._end = self._passed = None

    def _seek(self, position: BinlogPosition) -> Iterator[Step]:
        self._held = self._end = self._passed = None
        self._steps = self._transactions.steps(position)
        self._end = position
        return self._steps

    def _read_recent(self, position: BinlogPosition, since: GtidState) -> list[RowKey]:
        earlier = BinlogPosition(since)
        passed, last = deque[RowKey](maxlen=RECENT_EVENTS), deque[JournalRow](maxlen=KEPT_EVENTS)
        end, deadline = earlier, time.monotonic() + RECENT_READ_S
        rows: list[Any] = []
        room = _BLOCK.max_bytes

        def keep_keys() -> None:
            last.extend(events := self._events_of(rows, 0))
            passed.extend(RowKey(*row[:2]) for row in events)
            rows.clear()

        try:
            steps = self._seek(earlier)
            while progress_key(end) < progress_key(position) and time.monotonic() < deadline:
                row, size, taken, number = next(steps)
                end, room = BinlogPosition(taken, number), room - size
                if row is not None:
                    rows.append(row)
                if room < 0 or len(rows) == _BLOCK.max_rows:
                    keep_keys()
                    room = _BLOCK.max_bytes
        except OperatorError:  # it was purged or is unreadable, but none of it is to be published
            self._end = None
        else:
            self._end = end
        with suppress(OperatorError):
            keep_keys()
            # Several sources are rewound separately, which can leave out transactions in between.
            if self._end == position and position.taken.size - since.size <= RECENT_TRANSACTIONS:
                self.preceding = list(last)
        return list(passed)


def open_log(
    session: MysqlSession,
    url: str,
    table: MysqlTable,
    limits: PageLimits,
    *,
    as_keys: bool = False,
    silence: LogSilence | None = None,
    skipped: SkippedEntries | None = None,
) -> LogReader:
    """Return a reader that has not started; it uses `session` for queries while it lives.

    Args:
        as_keys: see `RowEvaluator`.
        silence: a relay's; a command waits longer.
        skipped: by default, the entries that `bridge init` has found unreadable.
    """
    log = server_log(session, url, table.table, table.layout, limits, silence)
    if (event_id := table.layout.identity) and not reference(event_id).members:
        log.replaced = ReplacedRows(event_id, log.charsets, is_mariadb=session.is_mariadb)
    skipped = skipped or SkippedEntries.stored(session, table)
    transactions = Transactions(log, table.row_maker, limits, skipped)
    log.decoder.later_renames = WeakMethod(transactions.later_renames)
    require_logged = partial(end_after, session, table.table)
    if copied_columns(table.layout):
        return LogReader(transactions, limits, require_logged, lambda rows, _: rows)
    evaluator = RowEvaluator(session, table, limits, as_keys=as_keys)
    return LogReader(transactions, limits, require_logged, evaluator.events)


def pending_rows(
    session: MysqlSession,
    url: str,
    table: MysqlTable,
    position: BinlogPosition,
    until: GtidState,
    skipped: SkippedEntries | None = None,
    *,
    as_keys: bool = False,
) -> Iterator[JournalRow]:
    """Yield the rows of all transactions after `position`, up to the GTID set `until`.

    Args:
        as_keys: see `RowEvaluator`.

    Raises:
        GoneError: some of them are no longer in the binary log.
    """
    limits = _WHOLE_VALUES if as_keys else _BLOCK
    with closing(open_log(session, url, table, limits, as_keys=as_keys, skipped=skipped)) as log:
        reached = position.taken.covers(until)
        while not reached:
            rows, position, reached = log.read(position, until)
            yield from rows


def server_log(
    session: MysqlSession,
    url: str,
    table: str,
    layout: Layout,
    limits: PageLimits,
    silence: LogSilence | None = None,
) -> ServerLog:
    """Return the server's log, with a decoder for a table's rows."""
    found = session.rows(load("binlog", "stored_name"), {"table": table})
    if not found:
        raise SetupError(
            f"table {table} does not exist",
            "run `bridge init`, or correct `table`",
            code="journal-unfit",
        )
    [(database, name)], is_mariadb = found, session.is_mariadb
    charsets: dict[int, str] = dict(session.rows(load("binlog", "collations")))
    names = partial(columns, session, table)
    decoder = RowDecoder(layout, table, limits.event, charsets, names, is_mariadb=is_mariadb)
    return ServerLog(
        session, url, (database, name), decoder, silence or LogSilence(), table, charsets
    )
