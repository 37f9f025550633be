"""Read pages of rows from the binary log."""

import time
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from itertools import accumulate, chain
from typing import NamedTuple
from weakref import WeakMethod

from bridge.core.model.columns import Rows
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
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows, Step
from bridge.journals.mysql.binlog.stream.conversion import RowEvaluator
from bridge.journals.mysql.binlog.stream.copied_rows import CopiedRows
from bridge.journals.mysql.binlog.stream.transactions import ServerLog, Transactions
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
_ROW_BYTES = _BLOCK.max_bytes // _BLOCK.max_rows
"""With this much added for each row, the limit of bytes keeps that of rows too."""

_NO_ROWS = Rows.of([])
_WHOLE_VALUES = replace(_BLOCK, event=EventLimits(payload_bytes=2**32, metadata_bytes=2**32))


class LogPage(NamedTuple):
    """Rows, the position after them, and whether that is the requested GTID set."""

    rows: Rows
    end: BinlogPosition
    reached: bool


class _PageRows:
    """Collects the rows of a page, up to its limits."""

    def __init__(self, limits: PageLimits) -> None:
        self.blocks: list[CommittedRows] = []
        self._rows_left = limits.max_rows
        self._bytes_left = limits.max_bytes

    def add(self, rows: CommittedRows) -> CommittedRows | None:
        """Add the rows that fit, and return any others. The page's first row always fits."""
        size, rest = sum(rows.sizes), None
        if size > self._bytes_left or len(rows) > self._rows_left:
            count = bisect_right(list(accumulate(rows.sizes)), self._bytes_left)
            count = max(min(count, self._rows_left), 0 if self.blocks else 1)
            rows, rest = rows[:count], rows[count:]
            size = sum(rows.sizes)
        if rows:
            self.blocks.append(rows)
            self._rows_left -= len(rows)
            self._bytes_left -= size
        return rest or None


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
        events_of: Callable[[Sequence[CommittedRows], int | None], Rows],
    ) -> None:
        self.last_rows: Sequence[CommittedRows] = ()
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
        return next(step.end.taken for step in steps if not step.end.rows)

    def read(self, position: BinlogPosition, until: GtidState, first: int | None = None) -> LogPage:
        """Return the next page after a position, up to the committed GTID set `until`.

        Args:
            first: see `RowEvaluator.events`.
        """
        steps = self._seek(position) if self._end != position else self._steps
        self._transactions.wanted = until
        page = _PageRows(self._limits)
        self.last_rows = page.blocks
        end = BinlogPosition(position.taken, position.rows)
        if self._passed is not None:
            if not until.covers(self._passed):  # logged, but still waiting for a replica
                return LogPage(_NO_ROWS, position, reached=True)
            end, self._passed = BinlogPosition(self._passed, position.rows), None
        if end.taken.covers(until):
            self._end = end
            return LogPage(_NO_ROWS, end, reached=True)
        reached, deadline = False, time.monotonic() + READ_S
        held, self._held = self._held, None
        self._end = None  # after a failure, also of the conversion, the next call seeks
        try:
            for step in chain([held], steps) if held else steps:
                if step.rows and (rest := page.add(step.rows)):
                    self._held, end = Step(rest, step.end), rest.start
                    break
                end = step.end
                reached = not end.rows and end.taken.covers(until)
                if reached or (not page.blocks and time.monotonic() > deadline):
                    break
        except BridgeError:
            if page.blocks:  # the next call reads the rest again, and fails then
                return LogPage(self._events_of(page.blocks, first), end, reached=False)
            raise
        events = self._events_of(page.blocks, first)
        self._end = end
        return LogPage(events, end, reached)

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
                step = next(self._steps)
                if step.rows is None:
                    self._passed = step.end.taken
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
        blocks: list[CommittedRows] = []
        room = _BLOCK.max_bytes

        def keep_keys() -> None:
            events = self._events_of(blocks, None)
            last.extend(events[-KEPT_EVENTS:])
            passed.extend(map(RowKey, events.persistence_ids, events.sequence_nrs, strict=True))
            blocks.clear()

        try:
            steps = self._seek(earlier)
            self._transactions.wanted = position.taken
            while progress_key(end) < progress_key(position) and time.monotonic() < deadline:
                rows, end = self._cut_at(position, next(steps))
                if rows:
                    blocks.append(rows)
                    room -= sum(rows.sizes) + _ROW_BYTES * len(rows)
                if room < 0:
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

    def _cut_at(self, position: BinlogPosition, step: Step) -> Step:
        """Hold back the rows of a step that follow a position inside their transaction."""
        rows, end = step
        if not (rows and end.rows and progress_key(end) > progress_key(position)):
            return step
        count = bisect_right(rows.numbers, position.rows)
        self._held = Step(rows[count:], end)
        return Step(rows[:count], BinlogPosition(end.taken, position.rows))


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
    transactions = Transactions(log, limits, skipped)
    log.decoder.later_renames = WeakMethod(transactions.later_renames)
    require_logged = partial(end_after, session, table.table)
    if copied_columns(table.layout):
        copier = CopiedRows(table.row_maker, limits)
        return LogReader(transactions, limits, require_logged, copier.events)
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
