"""What `bridge init` stores of a poller's progress, and which marked rows are newer than that."""

import json
from collections.abc import Sequence
from typing import NamedTuple

from bridge.layouts import Layout, SentMark, reference

__all__ = ["PollerNote", "age_columns", "mark_of", "parse_note", "sent_up_to"]


class PollerNote(NamedTuple):
    """The marks at the first `bridge init`, stored as a JSON array.

    Attributes:
        time_ms: when it began, by its own clock.
        mark: see `mark_of`.
        sent: `Marks.sent` at that time.
        newest: `Marks.newest` at that time.
        aged_by: the `age_columns` from which `newest` comes.
    """

    time_ms: int
    mark: Sequence[str]
    sent: int = 0
    newest: int = 0
    aged_by: str | None = None


def parse_note(text: str | None) -> PollerNote | None:
    """Decode a stored note; None if there is none."""
    return None if text is None else PollerNote(*json.loads(text))


def mark_of(sent: SentMark | None) -> list[str]:
    """Return the column and the values of ``columns.sent``; none if the poller deletes its rows."""
    return [sent.column, *sent.values] if sent else []


def age_columns(layout: Layout) -> str | None:
    """Name the settings that give `Marks.newest` its scale; None if it cannot date a row."""
    if layout.id and layout.has_many_tables:  # each table has its own ids
        return None
    is_bare = layout.timestamp and not reference(layout.timestamp).members
    if not (layout.id or (is_bare and layout.time_format != "text")):
        return None
    return json.dumps([layout.id, layout.timestamp, layout.time_format])


def sent_up_to(note: PollerNote | None, layout: Layout) -> int | None:
    """Return the id or time above which a marked row had no mark, or did not exist, at the note.

    Such a row is the relay's to publish. None if nothing identifies these rows.
    """
    if note is None or layout.sent is None or note.mark != mark_of(layout.sent):
        return None
    return note.newest if note.aged_by and note.aged_by == age_columns(layout) else None
