"""What a journal delivers: events, and pages of them."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.positions import Position, SortKey

__all__ = ["JournalRow", "Page", "RowKey", "UnreadableRow", "with_sort_key"]


class RowKey(NamedTuple):
    """Identity of an event: unique within a journal."""

    persistence_id: str
    sequence_nr: int


class JournalRow(NamedTuple):
    """One committed event as a journal adapter delivers it.

    A named tuple because millions of these are made: it is the cheapest immutable record.

    Attributes:
        persistence_id: the entity; becomes the record key as UTF-8 bytes.
        sequence_nr: number of the event within the entity.
        payload: bytes as stored (text columns as UTF-8); None only if the journal stores NULL.
        tags: tags in stored order, without duplicates or empty strings.
        timestamp_ms: the event's own time, milliseconds since 1970-01-01 UTC; any 64-bit integer.
        event_type: type or manifest if the layout knows one.
        content_type: media type of the payload if the layout knows one.
        metadata: further string pairs stored with the event (``traceparent``, …), sorted by key.
        place: sort key of the row within its window; what a position points behind.
    """

    persistence_id: str
    sequence_nr: int
    payload: bytes | None
    tags: tuple[str, ...]
    timestamp_ms: int
    event_type: str | None
    content_type: str | None
    metadata: tuple[tuple[str, str], ...]
    place: SortKey


class UnreadableRow(JournalRow):
    """An event that cannot be published as stored; its fields hold what could be read of it.

    Attributes:
        reason: which value is wrong, worded to follow "cannot be sent: ".
        payload_bytes: size of the stored payload, which may not have been fetched.
        tags_known: False if the tags could not be read, so that the event may belong in any topic.
    """

    reason: str
    payload_bytes: int
    tags_known: bool

    @classmethod
    def of(
        cls, row: JournalRow, reason: str, *, payload_bytes: int = 0, tags_known: bool = True
    ) -> "UnreadableRow":
        """Return `row` marked as unreadable."""
        marked = cls(*row)
        marked.reason, marked.tags_known = reason, tags_known
        marked.payload_bytes = payload_bytes or len(row.payload or b"")
        return marked


def with_sort_key(row: JournalRow, place: SortKey) -> JournalRow:
    """Return the row with another place; unlike `_replace`, it keeps an unreadable row's reason."""
    moved = JournalRow(*row[:-1], place)
    if not isinstance(row, UnreadableRow):
        return moved
    return UnreadableRow.of(
        moved, row.reason, payload_bytes=row.payload_bytes, tags_known=row.tags_known
    )


@dataclass(frozen=True, slots=True)
class Page:
    """Rows in publishing order, and where they are in the journal.

    Attributes:
        rows: the rows, possibly none.
        window: position that the rows' places refine: behind row `i` the relay stands at
            ``window.behind(rows[i].place)``.
        end: position behind all rows; further than the last row's when its window is used up.
        drained: True when the page ends a window taken since the journal was attached, so that
            everything committed before the attachment lies at or before `end`.
        late: those of the rows that appeared after their place had been given up.
        stalled: why nothing is read beyond some row, None if nothing is in the way.
        rests: nothing is to be read for the moment, though not everything was looked at.
        checkpoint: there are no rows, and `end` is to be committed all the same.
        pending: events were found that wait for missing ones, until these come or time out.
        blocked: why events that were found will not come without an operator; None if all will.
    """

    rows: Sequence[JournalRow]
    window: Position
    end: Position
    drained: bool
    late: Collection[RowKey] = ()
    stalled: str | None = None
    rests: bool = False
    checkpoint: bool = False
    pending: bool = False
    blocked: str | None = None
