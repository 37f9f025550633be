"""Follows the pauses of a journal for a relay process."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import structlog

from bridge.envelope.pause_codec import Pause
from bridge.errors import BridgeError
from bridge.kafka.state.pauses import KafkaPauses

__all__ = ["PauseWatch"]

_log = structlog.get_logger("bridge.relay")

_PERIOD_S = 0.5
_RETRY_S = 5.0
_FIRST_READ_S = 2.0
"""How long the start waits for the first read. The relay reports an outage by itself."""

_END_S = 0.5


class PauseWatch:
    """Polls the pauses on its own thread.

    Args:
        open_store: called again after a failure, for the current credentials.
        on_change: called when a pause has begun or ended, even between two polls.

    Attributes:
        pause: the oldest pause in force, as of the last read.
        seen: whether a pause was in force at some time since the start.
    """

    def __init__(
        self, open_store: Callable[[], KafkaPauses], on_change: Callable[[], None] = lambda: None
    ) -> None:
        self._open_store = open_store
        self._on_change = on_change
        self._store: KafkaPauses | None = None
        self._lock = threading.Lock()
        self._last_offset: int | None = None
        self.pause: Pause | None = None
        self.seen = False

    @contextmanager
    def running(self) -> Iterator[None]:
        """Poll while the block runs."""
        stop, tried = threading.Event(), threading.Event()
        thread = threading.Thread(
            target=self._poll, args=(stop, tried), name="bridge-pauses", daemon=True
        )
        thread.start()
        try:
            tried.wait(_FIRST_READ_S)
            yield
        finally:
            stop.set()
            thread.join(_END_S)

    def refresh(self) -> Pause | None:
        """Read the pauses now, and return `pause`; thread-safe. Raises `BridgeError`."""
        with self._lock:
            store, self._store = self._store or self._open_store(), None
            stored = store.read()
            self._store = store
            now_ms = time.time_ns() // 1_000_000
            before = self.pause
            self.pause = next((one for one in stored if one.is_active(now_ms)), None)
            expired = (one.name for one in stored if not one.is_active(now_ms))
            if before is not None and before.name in expired:
                _log.warning("pause_expired", by=before.by, reason=before.reason)
            written = self._last_offset not in (None, store.last_offset)
            self._last_offset = store.last_offset
            if (before is None) != (self.pause is None) or (written and self.pause is None):
                self.seen = True
                self._on_change()
            return self.pause

    def _poll(self, stop: threading.Event, tried: threading.Event) -> None:
        works = False
        while not stop.is_set():
            try:
                self.refresh()
                works = True
            except BridgeError as e:
                if works and not stop.is_set():
                    _log.warning("pauses_unreadable", code=e.code, error=e.what)
                works = False
            tried.set()
            stop.wait(_PERIOD_S if works else _RETRY_S)
