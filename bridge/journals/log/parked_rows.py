"""The rules for the original rows in the copies of parked events, which every log shares."""

from collections.abc import Sequence

from bridge.core.model.rows import JournalRow, UnreadableRow, with_fields
from bridge.layouts import Layout, reference

__all__ = ["BACKFILL_BYTES", "as_bytes", "as_string", "event_ids", "remapped", "unfit"]

BACKFILL_BYTES = 134_217_728
"""Limit for the originals of one table in a page, whose unmapped columns may have any size."""


def event_ids(layout: Layout, events: Sequence[JournalRow]) -> list[str]:
    """Return the events' ids, to narrow a search for their rows; none unless all are plain."""
    header = reference(layout.identity or "").header
    ids = [dict(event.metadata).get(header, "") for event in events]
    return (
        ids
        if all(event_id and event_id.isascii() and event_id.isprintable() for event_id in ids)
        else []
    )


def remapped(copy: JournalRow, events: Sequence[JournalRow]) -> JournalRow:
    """Return the event that a copy's original has given, if any, under the copy's number."""
    if not events:
        return UnreadableRow.of(copy, "`columns` now marks its row as no event", tags_known=False)
    return with_fields(events[0], sequence_nr=copy.sequence_nr, place=())


def unfit(copy: JournalRow, problem: str) -> JournalRow:
    """Return the event of a copy whose original does not fit `columns`: a readable one stands."""
    if isinstance(copy, UnreadableRow) or copy.payload is None:
        return UnreadableRow.of(copy, problem, tags_known=False)
    return copy


def as_string(value: bytes) -> str:
    """Return any bytes as a string that JSON can hold."""
    return value.decode("utf-8", "surrogateescape")


def as_bytes(value: str) -> bytes:
    """Undo `as_string`."""
    return value.encode("utf-8", "surrogateescape")
