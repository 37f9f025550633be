"""The body of a binlog event whose bytes arrive in parts, and can only be read forwards."""

from abc import ABC, abstractmethod
from io import SEEK_CUR

__all__ = ["ForwardBody"]

_SKIPPED_BYTES = 1_048_576
"""The most that a seek holds in memory."""


class ForwardBody(ABC):
    """Implements `bridge.journals.mysql.binlog.events.wire.Body`; a subclass supplies the parts."""

    def __init__(self) -> None:
        self._position = 0

    def read(self, size: int, /) -> bytes:
        parts = []
        while size and (part := self._part(size)):
            parts.append(part)
            size -= len(part)
            self._position += len(part)
        return b"".join(parts)

    def seek(self, size: int, whence: int, /) -> int:
        if whence != SEEK_CUR:
            raise ValueError("this event can only be read forwards")
        while size and (part := self.read(min(size, _SKIPPED_BYTES))):
            size -= len(part)
        return self._position

    def tell(self) -> int:
        return self._position

    @abstractmethod
    def _part(self, most: int) -> bytes:
        """Return up to so many of the next bytes; none only at the end."""
