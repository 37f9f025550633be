"""Connect bridge's threads beside Django's pool, whose connections are the application's."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from threading import Lock
from typing import Any, Final

from django.db import Error, connections

__all__ = [
    "SpareConnections",
    "pooled_aliases",
    "return_to_pools",
    "unpooled_connections",
    "use_connections",
]

_MAX_AGE_S: Final = 600
"""A pool requires `CONN_MAX_AGE` 0, which without it would open a connection for each event."""


def pooled_aliases() -> list[str]:
    """Return the databases that have a pool."""
    return [alias for alias, entry in connections.settings.items() if entry["OPTIONS"].get("pool")]


def return_to_pools() -> None:
    """Give back the calling thread's pooled connections, except those in a transaction."""
    for alias in pooled_aliases():
        if (wrapper := connections[alias]).connection is not None and wrapper.get_autocommit():
            wrapper.close()


def unpooled_connections() -> dict[str, Any]:
    """Return a new connection, which is not open yet, for each database that has a pool."""
    created = {}
    for alias in pooled_aliases():
        entry = connections.settings[alias]
        options = {name: value for name, value in entry["OPTIONS"].items() if name != "pool"}
        settings = {**entry, "OPTIONS": options, "CONN_MAX_AGE": _MAX_AGE_S}
        created[alias] = type(connections[alias])(settings, alias)
        created[alias].inc_thread_sharing()
    return created


def use_connections(wrappers: Mapping[str, Any]) -> None:
    """Make these the calling thread's connections."""
    for alias, wrapper in wrappers.items():
        connections[alias] = wrapper


class SpareConnections:
    """Lends `unpooled_connections` to one thread at a time. It never waits for a hung borrower."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._idle: list[dict[str, Any]] = []

    @contextmanager
    def lent(self) -> Iterator[None]:
        """Replace the calling thread's pooled connections during the block."""
        with self._lock:
            home = self._idle
            borrowed = home.pop() if home else unpooled_connections()
        former = {alias: connections[alias] for alias in borrowed}
        use_connections(borrowed)
        try:
            yield
        finally:
            use_connections(former)
            with self._lock:
                is_kept = home is self._idle
                if is_kept and borrowed:
                    home.append(borrowed)
            if not is_kept:
                _close(borrowed)

    def close(self) -> None:
        """Close the idle connections now, and the lent ones when they are returned."""
        with self._lock:
            idle, self._idle = self._idle, []
        for wrappers in idle:
            _close(wrappers)


def _close(wrappers: Mapping[str, Any]) -> None:
    for wrapper in wrappers.values():
        with suppress(Error):  # it is broken already
            wrapper.close()
