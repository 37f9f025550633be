"""Rows and pages as journal readers return them."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from bridge.core.model.positions import Position, SortKey
from bridge.core.model.published_head import PublishedHead

__all__ = [
    "CopiedRow",
    "EncodedRowKey",
    "JournalRow",
    "Original",
    "Page",
    "RowKey",
    "UnreadableRow",
    "new_row",
    "original_of",
    "persistence_id_bytes",
    "persistence_id_text",
    "with_fields",
    "with_original",
    "with_sort_key",
]


class RowKey(NamedTuple):
    """Identity of an event: unique within a journal."""

    persistence_id: str
    sequence_nr: int


EncodedRowKey = tuple[bytes, int]
"""A `RowKey` as records and temporary indexes hold it. Another producer's may be no UTF-8."""


def persistence_id_bytes(persistence_id: str) -> bytes:
    """Encode an id as UTF-8, allowing lone surrogates, which only parked ids can have."""
    return persistence_id.encode("utf-8", "surrogatepass")


def persistence_id_text(encoded: bytes) -> str:
    """Reverse `persistence_id_bytes`; raises `UnicodeDecodeError` for any other bytes."""
    return encoded.decode("utf-8", "surrogatepass")


class JournalRow(NamedTuple):
    """One committed event as a journal reader returns it.

    It is a named tuple, the cheapest immutable record, because millions are created.

    Attributes:
        persistence_id: the entity; becomes the record key as UTF-8 bytes.
        sequence_nr: the event's sequence number within the entity.
        payload: bytes as stored (text columns as UTF-8); None only if the journal stores NULL.
        tags: tags in stored order, without duplicates or empty strings.
        timestamp_ms: the event time in Unix ms; any 64-bit integer.
        event_type: type or manifest, if the layout has one.
        content_type: media type of the payload, if the layout has one.
        metadata: further string pairs stored with the event (``traceparent``, …), sorted by key.
        place: the row's sort key within its window.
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


new_row: Callable[[tuple[object, ...]], JournalRow] = partial(tuple.__new__, JournalRow)
"""Creates a row from all its fields, twice as fast as a named tuple's own constructor."""


Original = Mapping[str, Any]
"""A row as it was read, before `columns` applied: a JSON object that its backend defines."""


class CopiedRow(JournalRow):
    """An event with the row that it was made from, for its copy in the dead-letter topic."""

    original: Original | None = None


class UnreadableRow(CopiedRow):
    """An event that cannot be published as stored; its fields hold what could be read of it.

    Attributes:
        reason: which value is wrong, worded to follow "cannot be sent: ".
        payload_bytes: size of the stored payload, which may not have been fetched.
        tags_known: False if the tags could not be read, so that the event may belong in any topic.
        is_partial: values over a limit were not fetched.
    """

    reason: str
    payload_bytes: int
    tags_known: bool
    is_partial = False

    @classmethod
    def of(
        cls, row: JournalRow, reason: str, *, payload_bytes: int = 0, tags_known: bool = True
    ) -> UnreadableRow:
        """Return `row` marked as unreadable."""
        marked = cls(*row)
        marked.reason, marked.tags_known = reason, tags_known
        marked.payload_bytes = payload_bytes or len(row.payload or b"")
        return marked

    def with_values(self, row: JournalRow) -> UnreadableRow:
        """Return another row that is unreadable in the same way."""
        marked = UnreadableRow(*row)
        vars(marked).update(vars(self))
        return marked


def with_sort_key(row: JournalRow, place: SortKey) -> JournalRow:
    """Return the row with another sort key; unlike `_replace`, keep an unreadable row's reason."""
    moved = JournalRow(*row[:-1], place)
    return row.with_values(moved) if isinstance(row, UnreadableRow) else moved


def original_of(row: JournalRow) -> Original | None:
    """Return the row that an event was made from, if it has been kept."""
    return row.original if isinstance(row, CopiedRow) else None


def with_original(row: JournalRow, original: Original | None) -> JournalRow:
    """Return the event with the row that it was made from."""
    if original is None:
        return row
    copied = row.with_values(row) if isinstance(row, UnreadableRow) else CopiedRow(*row)
    copied.original = original
    return copied


def with_fields(row: JournalRow, **fields: Any) -> JournalRow:
    """Return the row with other values; unlike `_replace`, keep the attributes of a subclass."""
    changed = row._replace(**fields)
    if type(row) is not JournalRow:
        vars(changed).update(vars(row))
    return changed


@dataclass(frozen=True)
class Page:
    """Rows in publishing order, and their position in the journal.

    Attributes:
        rows: possibly none. The readers of SQL databases return ordinary rows as `Rows`.
        window: the base for the rows' sort keys: the position after row `i` is
            ``window.after_row(rows[i].place)``.
        end: the position after all rows; beyond the last row if its window is exhausted.
        drained: the page ends a window opened since the journal was attached, so everything
            committed before the attachment lies at or before `end`.
        late: the rows that appeared after their id or sequence number had expired.
        stalled: why reading cannot continue; None if it can.
        rests: the reader is pausing, although it has not scanned everything.
        checkpoint: commit `end` although there are no rows.
        pending: some events wait for missing predecessors to appear or time out.
        blocked: why some events cannot be published without an operator; None if all can.
        skipped: the number of other shards' rows that the reader has left out.
        log: `JournalIdentity.log` for a cursor at `end`. Required only if `end` may be committed.
        missing: how many rows that `bridge init` listed for this part of the backfill are gone.
        repeated: the keys of the rows that were left out, because an earlier event has their key.
        heads: the published heads that move past deleted events. They are committed with `window`,
            before the rows.
    """

    rows: Sequence[JournalRow]
    window: Position
    end: Position
    drained: bool
    # Set by the orderings that wait for missing ids or sequence numbers:
    late: Collection[RowKey] = ()
    stalled: str | None = None
    rests: bool = False
    checkpoint: bool = False
    pending: bool = False
    blocked: str | None = None
    # Set by the readers of SQL databases:
    skipped: int = 0
    log: str | None = None
    missing: int = 0
    repeated: Sequence[RowKey] = ()
    # Set by the readers of stores without an order:
    heads: Mapping[str, PublishedHead] = field(default_factory=dict, kw_only=True)
