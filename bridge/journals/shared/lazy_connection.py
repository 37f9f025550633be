"""A connection that an adapter opens at its first use."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

__all__ = ["Closeable", "LazyConnection"]


class Closeable(Protocol):
    def close(self) -> None: ...


class LazyConnection[Handle: Closeable](ABC):
    """The base of adapters that own one connection, of the backend's type `Handle`."""

    _conn: Handle | None = None

    @abstractmethod
    def _connect(self) -> Handle: ...

    def _prepare(self, conn: Handle, /) -> None:  # noqa: B027 - most need nothing
        """Set up a new connection. If this raises, `close` still closes it."""

    def _connected(self) -> Handle:
        if self._conn is None:
            self._conn = self._connect()
            self._prepare(self._conn)
        return self._conn

    @contextmanager
    def _session(self) -> Iterator[Handle]:
        """Yield the connection; a subclass may translate the driver's errors in the block."""
        yield self._connected()

    def close(self) -> None:
        if self._conn is not None:
            self._conn.close()
            self._conn = None
