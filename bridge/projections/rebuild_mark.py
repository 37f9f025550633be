"""The offsets that mark a read model as being rebuilt from the journal.

Each journal has a row of its own, whose offset counts its events from minus their number up to 0.
The topic ids of all rows start with a random mark. That fences an earlier rebuild.
"""

import secrets
from collections.abc import Mapping
from typing import Final

from bridge.core.projection.offsets import StoredOffset

__all__ = ["JOURNAL_PREFIX", "events_left", "new_mark", "unmarked"]

JOURNAL_PREFIX: Final = "journal:"
"""Precedes a journal's name in place of a topic. No topic name has a colon."""

_MARK: Final = "rebuilding:"


def new_mark() -> str:
    """Return the prefix of topic ids for one rebuild."""
    return f"{_MARK}{secrets.token_hex(8)}:"


def unmarked(topic_id: str) -> str:
    """Return a stored topic id without the mark of a rebuild."""
    return topic_id.split(":", 2)[2] if topic_id.startswith(_MARK) else topic_id


def events_left(stored: Mapping[tuple[str, int], StoredOffset]) -> int | None:
    """Return how many events an unfinished rebuild has yet to apply; None if there is none."""
    left = [
        -offset.next_offset
        for (topic, _), offset in stored.items()
        if topic.startswith(JOURNAL_PREFIX) and _MARK in offset.topic_id
    ]
    return sum(left) if left else None
