"""Keep a journal's slot active, although readers stream from copies of it.

Cluster managers such as Patroni drop slots that they do not know and that no client uses. An active
slot can be advanced only by its client, so the holder does that too.
"""

from contextlib import suppress
from threading import Event, Lock, Thread

from bridge.errors import BridgeError
from bridge.journals.log.silence import LogSilence
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.pgoutput import Keepalive

__all__ = ["SlotHolder"]

_AFTER_EVERYTHING = 2**63
"""A start LSN with which the server sends no transaction, only its position."""

_REPLY_S = 0.5
"""Pause between two replies. A server that shuts down waits for one."""

_SILENCE_S = 60.0
"""The owner replaces a connection that is silent for this long."""


class SlotHolder:
    """A connection that uses the slot, and a thread that responds to the server.

    Raises:
        BridgeError: the server refuses, for instance because another relay holds the slot.
    """

    def __init__(self, url: str, label: str, slot: str) -> None:
        silence = LogSilence(_SILENCE_S)
        self._stream = WalStream(url, label, slot, _AFTER_EVERYTHING, copy=None, silence=silence)
        self._reached = 0
        self._using = Lock()
        self._closing = Event()
        self._thread = Thread(target=self._run, name="bridge-slot", daemon=True)
        self._thread.start()

    @property
    def is_alive(self) -> bool:
        """Whether it still holds the slot."""
        return self._thread.is_alive()

    def advance(self, lsn: int) -> None:
        """Move the slot to `lsn`, which `FlushLimit` has just allowed."""
        with self._using, suppress(BridgeError):  # the thread ends of the same error
            self._stream.confirm(lsn, self._reached)

    def close(self) -> None:
        """Disconnect, which frees the slot."""
        self._closing.set()
        self._thread.join()

    def _run(self) -> None:
        with suppress(BridgeError):  # the owner sees `is_alive`, and connects again
            while not self._closing.wait(_REPLY_S):
                with self._using:
                    while (message := self._stream.next(0.0)) is not None:
                        if isinstance(message, Keepalive):
                            self._reached = message.lsn
                    self._stream.request_reply(self._reached)
        with self._using:
            self._stream.close()
