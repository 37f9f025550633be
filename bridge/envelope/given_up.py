"""The causes of events that were, or may have been, left unpublished; and their notes in Kafka."""

from collections.abc import Iterator, Mapping
from enum import Enum
from typing import Final

__all__ = ["LossCause", "Losses", "given_up_note", "noted_losses"]

_NOTE: Final = "given-up"


class LossCause(Enum):
    """Why the topics may lack events that no comparison finds. The keys are public and stored."""

    REANCHOR = ("reanchor", "any events that a re-anchor could not read or has skipped")
    BACKFILL = ("backfill_rows_missing", "rows that the backfill did not find")
    NO_TOPIC = ("rows_without_topic", "rows that named no topic")
    REPEATED_KEY = ("keys_repeated", "dropped rows with the key of an earlier event")
    EXPIRED = ("events_given_up", "any events whose sequence numbers have expired")
    DISCARDED = ("discarded", "events that an operator has discarded")
    STATEMENT = ("events_possibly_missed", "any events of statements that were logged as text")
    RENAMED = (
        "table_joined_late",
        "the older rows of a table that was attached or renamed into the journal",
    )
    UNDONE = ("table_change_undone", "any rows from while a table was renamed or unlogged")
    UNREAD = ("table_not_read", "the rows of a table that the log does not deliver")
    TRIGGER = ("trigger_repaired", "any rows that the trigger missed before its repair")

    def __init__(self, key: str, meaning: str) -> None:
        self.key = key
        self.meaning = meaning


Losses = Mapping[LossCause, int | None]
"""The time of each cause's latest occurrence, in Unix ms; None if it is unknown."""


def given_up_note(cause: LossCause, at_ms: int, shard: int = 0) -> dict[str, bytes]:
    """Return a note for the shard's partition of the parked topic, by its name.

    It replaces the shard's earlier note of that cause.
    """
    name = _NOTE if cause is LossCause.REANCHOR else f"{_NOTE}/{cause.key}/{shard}"
    return {name: b"%d" % at_ms}


def noted_losses(notes: Mapping[str, bytes]) -> dict[LossCause, int]:
    """Return the `Losses` in the notes of all shards."""
    return {cause: max(times) for cause in LossCause if (times := list(_times(cause, notes)))}


def _times(cause: LossCause, notes: Mapping[str, bytes]) -> Iterator[int]:
    for name, value in notes.items():
        is_own = name == _NOTE and cause is LossCause.REANCHOR
        if (is_own or name.startswith(f"{_NOTE}/{cause.key}/")) and value.isdigit():
            yield int(value)
