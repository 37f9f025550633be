"""Possible losses that the database records, as their evidence may go before Kafka has a note."""

from collections.abc import Mapping
from typing import Final, Protocol, runtime_checkable

__all__ = [
    "RENAMED_KEY",
    "STATEMENT_KEY",
    "TRIGGER_REPAIRED",
    "UNDONE_KEY",
    "UNREAD_KEY",
    "RecordsLosses",
]

STATEMENT_KEY: Final = "events_possibly_missed"
RENAMED_KEY: Final = "table_joined_late"
UNDONE_KEY: Final = "table_change_undone"
UNREAD_KEY: Final = "table_not_read"
"""Keys of a relay in `bridge_state`: the time of the latest such log event, in Unix ms."""

TRIGGER_REPAIRED: Final = "trigger_repaired"
"""The key of a table in `bridge_state`: the time of the latest repair, in Unix ms."""


@runtime_checkable
class RecordsLosses(Protocol):
    """A `JournalHealth` whose database keeps these records until `bridge uninstall`."""

    def recorded_losses(self, *, has_trigger: bool) -> Mapping[str, int | None]:
        """Return the time of each one that has occurred, by the names above; None if unknown.

        Args:
            has_trigger: the journal is read through a trigger, and not from a log.
        """
