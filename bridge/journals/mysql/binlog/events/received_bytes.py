"""The buffer between a replication connection and the parsers."""

from collections.abc import Callable

__all__ = ["ReceivedBytes"]


class ReceivedBytes:
    """The bytes of a connection. A parser may look at all that have arrived, before it takes any.

    Args:
        receive: waits for the next bytes, and returns at least one.

    Attributes:
        data: the last bytes that were received.
        at: the first of them that is not taken yet.
    """

    def __init__(self, receive: Callable[[], bytes]) -> None:
        self._receive = receive
        self.data = b""
        self.at = 0

    @property
    def is_empty(self) -> bool:
        """Whether `take` has to receive."""
        return self.at == len(self.data)

    def take(self, size: int) -> bytes:
        """Return exactly so many bytes."""
        part = self.data[self.at : self.at + size]
        self.at += len(part)
        if len(part) == size:
            return part
        parts, missing = [part], size - len(part)
        while missing:
            self.data = self._receive()
            self.at = min(missing, len(self.data))
            parts.append(self.data[: self.at])
            missing -= self.at
        return b"".join(parts)
