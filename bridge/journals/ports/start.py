"""What an installation knows about its start, beyond any cursor."""

from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from bridge.core.model.positions import Position

__all__ = ["HasPurgeableStart", "RecordsStart", "RelistsRows", "StartRecord"]


@dataclass(frozen=True, slots=True)
class StartRecord:
    """The facts that decide whether a cursor obeys the configured ``start``.

    Attributes:
        left_out_rows: `bridge init` ran with ``start: now`` and gave the existing rows no sequence
            numbers, so only a new installation can publish them.
        has_unknown_age: a new cursor's backfill has rows that may predate ``start: now``.
        unread_gap: why a part of the log cannot be read, if it was lost before any relay ran.
        has_run: a relay has read the log since its start was set.
    """

    left_out_rows: bool = False
    has_unknown_age: bool = False
    unread_gap: str | None = None
    has_run: bool = False


@runtime_checkable
class RecordsStart(Protocol):
    """An `Installer` whose `install` fixes where a journal starts."""

    def start_record(self) -> StartRecord:
        """Read the record; it needs only the relay's privileges, and scans no table."""


@runtime_checkable
class RelistsRows(Protocol):
    """An `Installer` for a log, which may no longer have all rows of a table without numbers."""

    def relist_rows(self, position: Position | None, used: int, /) -> None:
        """If it has not, list the table's rows that precede the retained log as a new backfill.

        A new cursor then reads every row. No relay may run. A lost log is left to `install`.
        The list knows a row by its payload too, so it is also renewed if it names changed rows.

        Args:
            position: that of the slowest cursor; None without cursors.
            used: the highest sequence number of the cursors that the database rejects. A new cursor
                must count from above it, or be refused until `install` has run.
        """


@runtime_checkable
class HasPurgeableStart(Protocol):
    """An `Installer` whose `install` keeps a purged start, because cursors may have passed it.

    Its server purges the log without regard to the readers.
    """

    def is_start_purged(self) -> bool:
        """Return whether only the cursors can show if the log is still complete."""

    def replace_start_if_purged(self, position: Position | None, /) -> None:
        """Make the next `install` set a new start, unless the log after the position is there.

        Call it only if `is_start_purged`.

        Args:
            position: that of the slowest cursor; None without cursors.
        """
