"""Pages of what was committed behind a place of the write-ahead log.

The server sends a transaction once it is committed, however large, and keeps it on its disk; here
is never more of it than a page.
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
"""How long a page is waited for while the server goes through the log of other tables."""

HELD_S = 0.02
"""How long a page that has rows is waited for, when the server falls silent."""

SILENCE_S = 0.02
"""How long the server may be silent before it is asked how far it is."""


class WalPage(NamedTuple):
    """Rows, the place behind them, and whether it is the one that was to be reached."""

    rows: list[WalRow]
    end: WalPosition
    reached: bool


class WalReader:
    """Reads on from a place; used by one thread at a time.

    Args:
        open_stream: begins at a place of the log.
        make_durable: makes the server write out the log up to now.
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
        self._held: deque[WalRow] = deque()
        self._stopped = Event()

    def begin(self, position: WalPosition, earlier: int) -> list[WalRow]:
        """Go to a place; return the keys of the rows committed shortly before it, oldest first.

        Args:
            earlier: place of the log from which on those are wanted.
        """
        self.close()
        self._stopped.clear()
        self._stream = self._open(min(earlier, position.lsn))
        self._end, passed = position, deque[WalRow](maxlen=RECENT_EVENTS)
        behind = position.lsn + (position.rows > 0)
        reached = False
        while not reached:
            message = self._next(self._stream)
            match message:
                case Insert():
                    place = self._place()
                    if position.took(place):
                        passed.append(self._decoder.decode(place, message, keys_only=True))
                    else:
                        self._hold(place, message)
                        reached = True
                case Begin(lsn) | Commit(lsn) | Keepalive(lsn):
                    reached = lsn >= behind
        return list(passed)

    def read(self, until: int) -> WalPage:
        """The next page.

        Args:
            until: place of the log that is durable: what was committed before it is wanted now.
        """
        if self._stream is None:
            raise UnavailableError(
                "the write-ahead log is not being read",
                "it is begun anew",
                code="database-unavailable",
            )
        self._collect(self._stream, until)
        found: list[WalRow] = []
        size = 0
        for row in self._held:
            size += row.size
            if found and (size > self._limits.max_bytes or len(found) == self._limits.max_rows):
                break
            found.append(row)
        for _ in found:
            self._held.popleft()
        if self._held:
            return WalPage(found, WalPosition(*found[-1].place), reached=False)
        return WalPage(found, self._end, reached=self._end.lsn >= until)

    def put_back(self, rows: Sequence[WalRow]) -> None:
        """Make the last rows of a page the first of the next."""
        self._held.extendleft(reversed(rows))

    def stop(self) -> None:
        """Make a call that another thread is in fail soon."""
        self._stopped.set()

    def close(self) -> None:
        """End the reading."""
        if self._stream is not None:
            self._stream.close()
        self._stream = None
        self._held.clear()
        self._commit = self._number = 0

    def _collect(self, stream: WalStream, until: int) -> None:
        """Take what comes until a page is full, the place is reached, or it takes too long."""
        began, forced = time.monotonic(), False
        size = sum(row.size for row in self._held)
        while size <= self._limits.max_bytes and len(self._held) <= self._limits.max_rows:
            reached = self._end.lsn >= until
            message = stream.next(0.0 if reached else SILENCE_S)
            if message is not None:
                if isinstance(message, Insert):
                    size += self._hold(self._place(), message)
                    del message  # frees a large one before the next arrives
                else:
                    self._take(stream, message)
                    if not self._held and time.monotonic() > began + READ_S:
                        return  # before version 15 it tells of each transaction of other tables
                continue
            if reached or time.monotonic() >= began + (HELD_S if self._held else READ_S):
                return
            self._require_wanted()
            if not forced:  # the last record before that place may be durable in part only
                self._make_durable()
                forced = True
            stream.ask(self._end.lsn)

    def _next(self, stream: WalStream) -> Message:
        while True:
            self._require_wanted()
            message = stream.next(SILENCE_S)
            if message is None:
                stream.ask(self._end.lsn)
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
                stream.answer(message, self._end.lsn)

    def _place(self) -> tuple[int, int]:
        self._number += 1
        return self._commit, self._number

    def _hold(self, place: tuple[int, int], row: Insert) -> int:
        logged = self._decoder.decode(place, row, keys_only=self._keys_only)
        self._held.append(logged)
        self._reach(WalPosition(*place))
        return logged.size

    def _reach(self, end: WalPosition) -> None:
        self._end = max(self._end, end)

    def _require_wanted(self) -> None:
        if self._stopped.is_set():
            raise UnavailableError(
                "the reading of the write-ahead log was interrupted",
                "try again",
                code="database-unavailable",
            )
