"""The port for a log that the server purges without regard to its readers."""

from typing import Protocol, runtime_checkable

from bridge.core.model.positions import Position

__all__ = ["HasPurgeableStart"]


@runtime_checkable
class HasPurgeableStart(Protocol):
    """An `Installer` whose `install` keeps a purged start, because cursors may have passed it."""

    def is_start_purged(self) -> bool:
        """Return whether only the cursors can show if the log is still complete."""

    def replace_start_if_purged(self, position: Position | None, /) -> None:
        """Make the next `install` set a new start, unless the log after the position is there.

        Call it only if `is_start_purged`.

        Args:
            position: that of the slowest cursor; None without cursors.
        """
