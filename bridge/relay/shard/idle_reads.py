"""Spare the database full reads while a journal has no new rows."""

import socket
from collections.abc import Callable
from contextlib import suppress

from bridge.core.model.rows import Page
from bridge.core.relay.effects import ReadPage
from bridge.journals.ports.journal import JournalReader, LivePage

__all__ = ["IdleReads"]

FULL_READ_MS = 500.0
"""Probes stand in for reads at most this long, since only a read checks the preconditions."""


class IdleReads:
    """After the journal's last page, waits for its log or probes its table before the next read.

    Neither moves a position. Only `wake` may be called from another thread.
    """

    def __init__(self, journal: JournalReader, clock_ms: Callable[[], float]) -> None:
        self._journal = journal
        self._clock_ms = clock_ms
        self._last: LivePage | None = None  # without its rows
        self._full_read_at_ms = 0.0
        self._is_woken = False
        self._sockets: tuple[socket.socket, socket.socket] | None = None

    @property
    def can_wait(self) -> bool:
        """Whether the next read obeys `ReadPage.wait_ms`."""
        return self._last is not None and self._last.wait is not None

    def read(self, effect: ReadPage) -> Page:
        """Return the next page."""
        last = self._last
        if last is not None and last.end == effect.position and not effect.settle:
            if last.wait is not None and effect.wait_ms:
                self._wait(last.wait, effect.wait_ms)
            elif last.probe and self._clock_ms() < self._full_read_at_ms and not last.probe():
                return last
        self._last = None
        page = self._journal.read(effect.position, settle=effect.settle)
        if page.drained and isinstance(page, LivePage) and (page.wait or page.probe):
            end, log = page.end, page.log
            self._last = LivePage((), end, end, True, log=log, wait=page.wait, probe=page.probe)
            self._full_read_at_ms = self._clock_ms() + FULL_READ_MS
        return page

    def wake(self) -> None:
        """End the wait that is in progress, or else the next one."""
        self._is_woken = True
        if (sockets := self._sockets) is not None:
            with suppress(OSError):  # full or closed
                sockets[1].send(b"!")

    def forget(self) -> None:
        """Make the next read a full one, because the journal is attached again."""
        self._last = None

    def close(self) -> None:
        sockets, self._sockets, self._last = self._sockets, None, None
        for end in sockets or ():
            end.close()

    def _wait(self, wait: Callable[[float, int], None], wait_ms: float) -> None:
        if self._sockets is None:
            sockets = socket.socketpair()
            for end in sockets:
                end.setblocking(False)
            self._sockets = sockets
        wakeup = self._sockets[0]
        if not self._is_woken:
            wait(wait_ms / 1000, wakeup.fileno())
        self._is_woken = False
        with suppress(BlockingIOError):
            wakeup.recv(4096)
