"""Read pages of the rows that were committed after an LSN.

The server spills a large transaction to its own disk and sends it after the commit; the relay holds
at most one page of it.
"""

import time
from collections import deque
from collections.abc import Callable, Sequence
from threading import Event
from typing import NamedTuple

from bridge.core.model.positions import WalPosition
from bridge.errors import UnavailableError
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.journals.postgres.wal.decoding import Decoder, WalRow
from bridge.journals.postgres.wal.pgoutput import (
    Begin,
    Commit,
    Insert,
    Keepalive,
    Message,
    RelationMessage,
)
from bridge.journals.postgres.wal.stream import WalStream

__all__ = ["WalPage", "WalReader"]

READ_S = 0.5
"""How long to wait for rows while the server decodes the WAL of other tables."""

HELD_S = 0.02
"""How long to keep filling a page that has rows, once the server is silent."""

SILENCE_S = 0.02
"""How long the server may be silent before its position is requested."""


class WalPage(NamedTuple):
    """Rows, the position after them, and whether that is the requested LSN."""

    rows: list[WalRow]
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
        make_durable: Callable[[], None],
        *,
        keys_only: bool = False,
    ) -> None:
        self._open = open_stream
        self._decoder = decoder
        self._limits = limits
        self._make_durable = make_durable
        self._keys_only = keys_only
        self._stream: WalStream | None = None
        self._end = WalPosition(0)
        self._commit = self._number = 0
        self._buffer: deque[WalRow] = deque()
        self._stopped = Event()

    def begin(self, position: WalPosition, earlier: int) -> list[WalRow]:
        """Seek to a position; return the keys committed between `earlier` and it, oldest first."""
        self.close()
        self._stopped.clear()
        self._stream = self._open(min(earlier, position.lsn))
        self._end, passed = position, deque[WalRow](maxlen=RECENT_EVENTS)
        target = position.lsn + (position.rows > 0)
        reached = False
        while not reached:
            message = self._next(self._stream)
            match message:
                case Insert():
                    place = self._next_sort_key()
                    if position.took(place):
                        passed.append(self._decoder.decode(place, message, keys_only=True))
                    else:
                        self._add(place, message)
                        reached = True
                case Begin(lsn) | Commit(lsn) | Keepalive(lsn):
                    reached = lsn >= target
        return list(passed)

    def read(self, until: int) -> WalPage:
        """Return the next page of the rows committed before `until`, a flushed LSN."""
        if self._stream is None:
            raise UnavailableError(
                "the write-ahead log is not being read",
                "the relay reconnects",
                code="database-unavailable",
            )
        self._collect(self._stream, until)
        found: list[WalRow] = []
        size = 0
        for row in self._buffer:
            size += row.size
            if found and (size > self._limits.max_bytes or len(found) == self._limits.max_rows):
                break
            found.append(row)
        for _ in found:
            self._buffer.popleft()
        if self._buffer:
            return WalPage(found, WalPosition(*found[-1].place), reached=False)
        return WalPage(found, self._end, reached=self._end.lsn >= until)

    def put_back(self, rows: Sequence[WalRow]) -> None:
        """Return the last rows of a page, to be the first of the next."""
        self._buffer.extendleft(reversed(rows))

    def stop(self) -> None:
        """Make another thread's running call fail soon."""
        self._stopped.set()

    def close(self) -> None:
        if self._stream is not None:
            self._stream.close()
        self._stream = None
        self._buffer.clear()
        self._commit = self._number = 0

    def _collect(self, stream: WalStream, until: int) -> None:
        """Buffer rows until a page is full, `until` is reached, or the time is up."""
        began, forced = time.monotonic(), False
        size = sum(row.size for row in self._buffer)
        while size <= self._limits.max_bytes and len(self._buffer) <= self._limits.max_rows:
            reached = self._end.lsn >= until
            message = stream.next(0.0 if reached else SILENCE_S)
            if message is not None:
                if isinstance(message, Insert):
                    size += self._add(self._next_sort_key(), message)
                    del message  # frees a large one before the next arrives
                else:
                    self._take(stream, message)
                    if not self._buffer and time.monotonic() > began + READ_S:
                        return  # before version 15, empty transactions are sent too
                continue
            if reached or time.monotonic() >= began + (HELD_S if self._buffer else READ_S):
                return
            self._require_not_stopped()
            if not forced:  # the last WAL record before that LSN may be only partly flushed
                self._make_durable()
                forced = True
            stream.request_reply(self._end.lsn)

    def _next(self, stream: WalStream) -> Message:
        while True:
            self._require_not_stopped()
            message = stream.next(SILENCE_S)
            if message is None:
                stream.request_reply(self._end.lsn)
                continue
            self._take(stream, message)
            return message

    def _take(self, stream: WalStream, message: Message) -> None:
        match message:
            case Begin(lsn):
                self._commit, self._number = lsn, 0
            case RelationMessage():
                self._decoder.describe(message)
            case Commit(lsn):
                self._reach(WalPosition(lsn))
            case Keepalive(lsn):
                self._reach(WalPosition(lsn))
                stream.reply(message, self._end.lsn)

    def _next_sort_key(self) -> tuple[int, int]:
        self._number += 1
        return self._commit, self._number

    def _add(self, place: tuple[int, int], row: Insert) -> int:
        logged = self._decoder.decode(place, row, keys_only=self._keys_only)
        self._buffer.append(logged)
        self._reach(WalPosition(*place))
        return logged.size

    def _reach(self, end: WalPosition) -> None:
        self._end = max(self._end, end)

    def _require_not_stopped(self) -> None:
        if self._stopped.is_set():
            raise UnavailableError(
                "the reading of the write-ahead log was interrupted",
                "try again",
                code="database-unavailable",
            )
