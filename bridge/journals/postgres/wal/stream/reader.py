"""Read pages of the rows that were committed after an LSN.

The server spills a large transaction to its own disk and sends it after the commit; the relay holds
at most one page of it.
"""

import time
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate
from threading import Event
from typing import NamedTuple

from bridge.core.model.positions import WalPosition
from bridge.drivers.failures import outage
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.decoding import Decoder
from bridge.journals.postgres.wal.stream.pgoutput import (
    BEGIN,
    COMMIT,
    HEAD,
    MESSAGES,
    Begin,
    Commit,
    Insert,
    Keepalive,
    Message,
    RelationMessage,
    begin_of,
    commit_of,
    is_transactional,
    parse,
)
from bridge.journals.postgres.wal.stream.rows import WalRow, WalRows

__all__ = ["WalReader"]

READ_S = 0.5
"""How long to wait for rows while the server decodes the WAL of other tables."""

HELD_S = 0.02
"""How long to keep filling a page that has rows, once the server is silent."""

SILENCE_S = 0.02
"""How long the server may be silent before its position is requested."""

BACKLOG_ROWS = 200
"""A page with so many rows is part of a backlog, which is read in bursts."""

PASSED_ROWS = 1_000
"""Rows held while seeking. The process would keep the memory of larger blocks after freeing it."""

BURST_S = 0.001
"""Pause between two bursts. Waking up for each row would cost more than decoding it."""


class WalPage(NamedTuple):
    """Rows, the position after them, and whether that is the requested LSN."""

    rows: WalRows
    end: WalPosition
    reached: bool


class WalReader:
    """Reads forward from a position; used by one thread at a time.

    Args:
        open_stream: opens a stream at an LSN.
        make_durable: makes the server flush its WAL.
        keys_only: leave out long values.
    """

    def __init__(
        self,
        open_stream: Callable[[int], WalStream],
        decoder: Decoder,
        limits: PageLimits,
        make_durable: Callable[[], object],
        *,
        keys_only: bool = False,
    ) -> None:
        self._open = open_stream
        self._decoder = decoder
        self._limits = limits
        self._make_durable = make_durable
        self._keys_only = keys_only
        self._small_bytes = 0 if keys_only else decoder.small_bytes
        self._stream: WalStream | None = None
        self._end = (0, 0)  # the fields of a `WalPosition`, which is slow to create
        # The transaction that is being received:
        self._commit_lsn = 0
        self._committed_ms = 0
        self._row_in_transaction = 0
        self._buffer = WalRows()
        self._room = 0  # the bytes that `_collect` may still add to it
        self._stopped = Event()

    def begin(
        self,
        position: WalPosition,
        earlier: int,
        take_passed: Callable[[list[WalRow]], None] = lambda _: None,
        *,
        keys_only: bool = True,
    ) -> None:
        """Seek to a position.

        Args:
            take_passed: gets the keys committed between `earlier` and it, in blocks, oldest first.
            keys_only: otherwise it gets whole rows, one at a time.
        """
        self.close()
        self._stopped.clear()
        self._stream = self._open(min(earlier, position.lsn))
        self._end = (position.lsn, position.rows)
        passed: list[WalRow] = []
        # A position inside a transaction is not reached by that transaction's Begin.
        target = position.lsn + 1 if position.rows else position.lsn
        reached = False
        while not reached:
            message = self._next(self._stream)
            match message:
                case Insert() if is_transactional(message):
                    sort_key = self._commit_lsn, self._row_in_transaction + 1
                    if position.took(sort_key):
                        self._row_in_transaction += 1
                        if row := self._decoder.decode(sort_key, message, keys_only=keys_only):
                            passed.append(row)
                        if len(passed) == PASSED_ROWS or not keys_only:
                            take_passed(passed)
                            passed = []
                    else:
                        self._add(message)
                        reached = True
                case Begin(lsn) | Commit(lsn) | Keepalive(lsn):
                    reached = lsn >= target
        take_passed(passed)

    def read(self, until: int) -> WalPage:
        """Return the next page of the rows committed before `until`, a flushed LSN."""
        if self._stream is None:
            raise outage("the write-ahead log is not being read", "the relay reconnects")
        self._stream.reply(self._end[0])
        self._collect(self._stream, until)
        sizes = list(accumulate(self._buffer.sizes[: self._limits.max_rows]))
        # A row that alone exceeds the limit gets a page of its own.
        count = max(1, bisect_right(sizes, self._limits.max_bytes))
        found, self._buffer = self._buffer[:count], self._buffer[count:]
        end = WalPosition(*found.last_key) if self._buffer else WalPosition(*self._end)
        reached = not self._buffer and end.lsn >= until
        return WalPage(self._decoder.unsent(found), end, reached)

    def await_row(
        self, limit_s: float, wakeup: int, has_changed: Callable[[], bool], period_s: float
    ) -> int | None:
        """Wait for a row as `Page.wait` does, and return the LSN for `read` that includes it.

        Args:
            has_changed: ends the wait. The log omits a change of the tables, but its end moves.
                So this is asked after other transactions, at most once in `period_s`.
        """
        stream = self._stream
        asked_end, asked_at = self._end, time.monotonic()
        deadline = asked_at + limit_s
        while stream is not None and not self._buffer:
            has_log_moved = self._end != asked_end
            due = min(deadline, asked_at + period_s) if has_log_moved else deadline
            left_s = due - time.monotonic()
            message = stream.next(left_s, wakeup) if left_s > 0 else None
            if message is None:
                asked_end, asked_at = self._end, time.monotonic()
                was_woken = asked_at < due
                if was_woken or asked_at >= deadline or has_changed():
                    return None
            elif type(message) is Insert:
                self._add(message)
            else:
                self._take(stream, message)
        return self._commit_lsn + 1

    def confirm(self, lsn: int) -> None:
        """Advance the stream's copy of the slot; only to what `FlushLimit` has just allowed."""
        if self._stream is not None:
            self._stream.confirm(lsn, self._end[0])

    def put_back(self, rows: Sequence[WalRow]) -> None:
        """Return the last rows of a page, to be the first of the next."""
        self._buffer = WalRows.of(rows).followed_by(self._buffer)

    def stop(self) -> None:
        """Make another thread's running call fail soon."""
        self._stopped.set()

    def close(self) -> None:
        if self._stream is not None:
            self._stream.close()
        self._stream = None
        self._buffer = WalRows()
        self._commit_lsn = self._row_in_transaction = 0

    def _collect(self, stream: WalStream, until: int) -> None:
        """Buffer rows until a page is full, `until` is reached, or the time is up."""
        began = time.monotonic()
        has_forced_flush = False
        buffer, max_rows = self._buffer, self._limits.max_rows
        self._room = self._limits.max_bytes - sum(buffer.sizes)
        while self._room >= 0 and len(buffer) <= max_rows:
            message = self._add_arrived(stream) if buffer else stream.next(0.0)
            if message is None and (self._room < 0 or len(buffer) > max_rows):
                return
            message = message or self._await(stream, until)
            if type(message) is Insert and self._add(message):
                del message  # frees a large one before the next arrives
                continue
            if message is not None:
                self._take(stream, message)
                # The server also sends other tables' rows, and before version 15 empty commits.
                # A flood of either must not keep the call from returning.
                is_other_traffic = not buffer or type(message) is Insert
                if is_other_traffic and time.monotonic() > began + READ_S:
                    return
                continue
            reached = self._end[0] >= until
            if reached or time.monotonic() >= began + (HELD_S if buffer else READ_S):
                return
            self._require_not_stopped()
            if not has_forced_flush:  # the last WAL record before `until` may be partly flushed
                self._make_durable()
                has_forced_flush = True
            stream.request_reply(self._end[0])

    def _add_arrived(self, stream: WalStream) -> Message | None:
        """Take small rows of known relations, and their commits; return the first other message.

        Every row of a backlog passes here, so no object is built for a message.
        """
        add, plans, small_bytes = self._buffer.add, self._decoder.known_plans, self._small_bytes
        rows_left = self._limits.max_rows - len(self._buffer)
        message = None
        for data in stream.arrived():
            head = data[HEAD] if type(data) is bytes and len(data) <= small_bytes else b""
            if (plan := plans.get(head)) is not None:
                self._row_in_transaction += 1
                add(self._commit_lsn, self._row_in_transaction, self._committed_ms, plan, data)
                self._room -= len(data)
                rows_left -= 1
                if rows_left < 0 or self._room < 0:
                    break
            elif head.startswith(BEGIN):
                self._commit_lsn, self._committed_ms = begin_of(data)
                self._row_in_transaction = 0
            elif head.startswith(COMMIT):
                self._reach((commit_of(data), 0))
            elif (message := parse(data)) is not None:
                break
        self._reach(self._buffer.last_key)
        return message

    def _await(self, stream: WalStream, until: int) -> Message | None:
        """Wait briefly for a message, unless `until` is reached."""
        if self._end[0] >= until:
            return None
        if len(self._buffer) >= BACKLOG_ROWS:
            time.sleep(BURST_S)
        return stream.next(SILENCE_S)

    def _next(self, stream: WalStream) -> Message:
        """Wait for a message while seeking, and note its position."""
        while True:
            self._require_not_stopped()
            message = stream.next(SILENCE_S)
            if message is None:
                stream.request_reply(self._end[0])
                continue
            stream.reply(self._end[0])  # the server's request may wait behind megabytes of rows
            self._take(stream, message)
            return message

    def _take(self, stream: WalStream, message: Message) -> None:
        """Note what a message says about the position and the tables; ignore a row."""
        if type(message) is Begin:
            self._commit_lsn = message.lsn
            self._committed_ms = message.time_ms
            self._row_in_transaction = 0
        elif type(message) is Commit:
            self._reach((message.lsn, 0))
        elif type(message) is Keepalive:
            self._reach((message.lsn, 0))
            stream.reply(message.lsn, requested=message.requests_reply)
        elif type(message) is RelationMessage:
            self._decoder.describe(message)

    def _add(self, row: Insert) -> bool:
        """Count the next row of the transaction, and buffer it if it is the journal's."""
        # A logical message outside a transaction arrives as an Insert too, but has no place in one.
        counts = row.relation != MESSAGES or is_transactional(row)
        self._row_in_transaction += counts
        sort_key, size = (self._commit_lsn, self._row_in_transaction), len(self._buffer)
        if row.relation != MESSAGES and len(row.message) <= self._small_bytes:
            if plan := self._decoder.plan_of(row, self._commit_lsn):
                self._buffer.add(*sort_key, self._committed_ms, plan, row.message)
        elif logged := self._decoder.decode(sort_key, row, keys_only=self._keys_only):
            logged.committed_ms = self._committed_ms
            self._buffer.add_decoded(logged)
        if counts:
            self._reach(sort_key)
        self._room -= sum(self._buffer.sizes[size:])
        return len(self._buffer) > size

    def _reach(self, end: tuple[int, int]) -> None:
        if end > self._end:  # noqa: PLR1730 - `max` takes three times as long
            self._end = end

    def _require_not_stopped(self) -> None:
        if self._stopped.is_set():
            raise outage("the reading of the write-ahead log was interrupted", "try again")
