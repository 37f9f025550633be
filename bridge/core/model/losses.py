"""The causes of events that are, or may be, lost."""

from collections.abc import Mapping
from enum import Enum
from typing import Final

__all__ = ["BYPASSED_ROWS", "LossCause", "Losses"]

BYPASSED_ROWS: Final = "bypassed_rows"
"""The key of a further cause, which is counted in the journal and not stored."""


class LossCause(Enum):
    """Why events may be lost.

    Attributes:
        key: public and stored. It is the metric's label, and the log event if a relay reports it.
        meaning: names the events, so that it can follow "not compared".
    """

    # Reported by a relay
    BACKFILL = ("backfill_rows_missing", "rows that the backfill did not find")
    NO_TOPIC = ("rows_without_topic", "rows that named no topic")  # only from before 2.0
    REPEATED_KEY = ("keys_repeated", "dropped rows with the key of an earlier event")
    REPEATED_NUMBER = ("number_used_twice", "dropped events with the number of an earlier one")
    EXPIRED = ("events_given_up", "any events whose sequence numbers have expired")
    COMPACTED = ("deleted_unpublished", "events that the application deleted before they were read")
    DELETED = ("event_deleted_while_read", "events that were deleted while they were read")
    OLDER_ROWS = ("older_rows_left_out", "any rows from before a new cursor's start")
    PURGED_ROWS = ("purged_rows_left_out", "any rows whose copies were purged before a new cursor")
    MESSAGE = ("message_not_transactional", "logical decoding messages outside a transaction")
    STATEMENT = ("events_possibly_missed", "any events that were not logged as inserted rows")
    RENAMED = (
        "table_joined_late",
        "the older rows of a table that was attached or renamed into the journal",
    )
    UNDONE = ("table_change_undone", "any rows from while a table was renamed or unlogged")
    UNREAD = ("table_not_read", "the rows of a table that the log does not deliver")
    BROKER = ("records_missing", "committed records that a broker has lost")
    DATABASE = ("events_lost", "published events that the database has lost")
    # Recorded by a command
    REANCHOR = ("reanchor", "any events that a re-anchor could not read or has skipped")
    DISCARDED = ("discarded", "events that an operator has discarded")
    TRIGGER = ("trigger_repaired", "any rows that the trigger missed before its repair")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


Losses = Mapping[LossCause, int | None]
"""The time of each cause's latest occurrence, in Unix ms; None if it is unknown."""
