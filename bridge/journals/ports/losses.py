"""Possible losses that only the database records, because their finder does not write to Kafka."""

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


@runtime_checkable
class RecordsLosses(Protocol):
    """A `JournalHealth` whose database keeps these records until `bridge uninstall`."""

    def recorded_losses(self, *, has_trigger: bool) -> Mapping[str, int | None]:
        """Return the time of each one that has occurred, by the names above; None if unknown.

        Args:
            has_trigger: the journal is read through a trigger, and not from a log.
        """
