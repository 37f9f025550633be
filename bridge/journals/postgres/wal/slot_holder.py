"""Keep a journal's slot active, although readers stream from copies of it.

Cluster managers such as Patroni drop slots that they do not know and that no client uses. An active
slot can be advanced only by its client, so the holder does that too.
"""

from contextlib import suppress
from threading import Event, Thread

from bridge.errors import BridgeError
from bridge.journals.postgres.wal.pgoutput import Keepalive
from bridge.journals.postgres.wal.stream import WalStream

__all__ = ["SlotHolder"]

_AFTER_EVERYTHING = 2**63
"""A start LSN with which the server sends no transaction, only its position."""

_REPLY_S = 0.5
"""Pause between two replies. A server that shuts down waits for one."""

_SILENCE_MS = 30_000
"""`wal_sender_timeout`: after this time the server frees the slot of a frozen holder."""


class SlotHolder:
    """A connection that uses the slot, and a thread that responds to the server.

    Raises:
        BridgeError: the server refuses, for instance because another relay holds the slot.
    """

    def __init__(self, url: str, label: str, slot: str) -> None:
        self._stream = WalStream(
            url, label, slot, _AFTER_EVERYTHING, copy=False, silence_ms=_SILENCE_MS
        )
        self._wanted = 0
        self._closing = Event()
        self._thread = Thread(target=self._run, name="bridge-slot", daemon=True)
        self._thread.start()

    @property
    def is_alive(self) -> bool:
        """Whether it still holds the slot."""
        return self._thread.is_alive()

    def advance(self, lsn: int) -> None:
        """Move the slot to `lsn` with the next reply."""
        self._wanted = lsn

    def close(self) -> None:
        """Disconnect, which frees the slot."""
        self._closing.set()
        self._thread.join()

    def _run(self) -> None:
        reached = confirmed = 0
        with suppress(BridgeError):  # the owner sees `is_alive`, and connects again
            while not self._closing.wait(_REPLY_S):
                while (message := self._stream.next(0.0)) is not None:
                    reached = message.lsn if isinstance(message, Keepalive) else reached
                if (wanted := self._wanted) > confirmed:
                    self._stream.report(wanted, flushed=wanted)
                    confirmed = wanted
                # Without a flush position, the connection never counts as a synchronous standby.
                self._stream.report(reached, flushed=0)
        self._stream.close()
