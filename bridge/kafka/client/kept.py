"""The clients that a process keeps for its periodic reads, so that these open no connections.

A kept client may be out of date: it can wait for a broker that has frozen, or follow a leader that
was deposed. So it gets one short attempt, and its failure is never reported. A new client repeats
the read with the usual limits, and takes its place.
"""

import threading
import time
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from typing import Any
from weakref import WeakValueDictionary

from confluent_kafka.admin import AdminClient

from bridge.kafka.client.settings import KafkaSettings

__all__ = ["KEPT_LIMIT_S", "ClientSlot", "kept_clients"]

KEPT_LIMIT_S = 2.0
"""How long a kept client may be silent before it is replaced."""

_SHORT_USE_S = 1.0
"""A use that has lasted this long is a long read or an outage, and not worth waiting for."""


class ClientSlot:
    """Holds a client that only one thread at a time may use."""

    def __init__(self) -> None:
        self.client: Any = None
        self._lock = threading.Lock()
        self._taken_s = 0.0

    @contextmanager
    def taken(self) -> Iterator[ClientSlot]:
        """Provide this slot, or a temporary empty one if another thread needs it for long."""
        wait_s = max(0.0, self._taken_s + _SHORT_USE_S - time.monotonic())
        if not self._lock.acquire(timeout=wait_s):
            yield ClientSlot()
            return
        self._taken_s = time.monotonic()
        try:
            yield self
        finally:
            self._lock.release()


class KeptClients:
    """The clients for one cluster and login. They live as long as any holder of this object.

    Attributes:
        admin: shared by all threads.
    """

    def __init__(self) -> None:
        self.admin: AdminClient | None = None
        self._slots: dict[Hashable, ClientSlot] = {}

    def slot(self, purpose: Hashable) -> ClientSlot:
        """Return the slot for a kind of consumer."""
        return self._slots.setdefault(purpose, ClientSlot())


_by_settings: WeakValueDictionary[object, KeptClients] = WeakValueDictionary()
_lock = threading.Lock()


def kept_clients(settings: KafkaSettings) -> KeptClients:
    """Return the clients of all holders with equal settings; a rotated secret gets new ones."""
    key = (type(settings), settings.bootstrap_servers, frozenset(settings.properties.items()))
    with _lock:
        return _by_settings.setdefault(key, KeptClients())
