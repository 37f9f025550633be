"""The port for a poller's work on the application's outbox table: marking rows, and deleting them.

This is not `bridge.journals.ports.outbox`, which purges bridge's own copies.

A trigger records each row's digest with its number. With a log, the relay writes the same to a
queue, after it has published the row. A row that bypassed both has no number.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol

from bridge.core.clean_up import OldRow
from bridge.core.clean_up_queue import Bundle, Entries, QueuedPosition
from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import EventLimits
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.ports.risks import Risk

__all__ = [
    "FILTERS_KEY",
    "MARKS_KEY",
    "QUEUED_KEY",
    "REPORT_KEY",
    "Marks",
    "OutboxTable",
    "RowRefusedError",
]

FILTERS_KEY = "tag_filters {shard}"
"""The key in `bridge_state` of a shard's `bridge.core.clean_up.FilterHistory`."""

MARKS_KEY = "sent_marks"
"""The key in `bridge_state` of the marks that `bridge init` found."""

QUEUED_KEY = "queued"
"""The key of a relay's `bridge.core.clean_up_queue.QueuedPosition`."""

REPORT_KEY = "clean_up"
"""The key of a relay's `bridge.core.clean_up.CleanUpReport`."""


class RowRefusedError(OperatorError):
    """A foreign key or a trigger of the application has refused a row; the session stays usable."""


class Marks(NamedTuple):
    """A table's rows by `Layout.sent`.

    Attributes:
        newest: the highest id or time of a marked row; 0 if there is none.
        other: a value of the column that is neither a mark nor false, zero or empty.
        oldest_unsent: the lowest id or time of a row without the mark.
        newest_ms, oldest_unsent_ms: the same by time alone; 0 if that is unknown.
    """

    sent: int
    unsent: int
    newest: int
    other: str | None
    oldest_unsent: int | None
    newest_ms: int
    oldest_unsent_ms: int


class OutboxTable(Protocol):
    """Used by one thread at a time; the first call connects.

    All methods raise errors of :mod:`bridge.errors`; after one, `close` must be called next.
    """

    def marks(self) -> Marks:
        """Scan the table. Its layout must have a `sent` mark."""

    def overtaken_keys(self) -> Sequence[tuple[str, tuple[str, ...]]]:
        """Return keys, with their tags, that have a marked row after an unmarked one."""

    def noted_marks(self) -> str | None:
        """Return what `note_marks` has stored in this installation."""

    def note_marks(self, text: str, /) -> None: ...

    def stored(self, key: str, /) -> str | None:
        """Return one of this relay's values in `bridge_state`."""

    def store(self, key: str, text: str, /) -> None: ...

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        """Return up to `tag_limit` distinct tags of up to `row_limit` rows, marked or not."""

    def has_had_cursor(self) -> bool:
        """Return whether a relay has committed a cursor for this installation."""

    def events(self, limits: EventLimits, *, marked: bool) -> Iterator[Sequence[JournalRow]]:
        """Yield pages of the rows with, or without, the `sent` mark, in the backfill's order.

        Their sequence numbers are 0.
        """

    def old_rows(self, limit: int) -> Iterator[OldRow]:
        """Yield the rows that are old enough to be deleted. Read them all before the next call.

        With ``mark_sent`` these are the rows without the mark. Their numbers come from the trigger,
        or from the list of the backfill.
        """

    def rows_with_ids(self, event_ids: Sequence[str]) -> Iterator[OldRow]:
        """Like `old_rows`, but of any age and without numbers; it may yield other rows too."""

    def head(self, rows: Sequence[OldRow]) -> Position:
        """Return a position that a cursor passes only once it has read these rows."""

    def has_rows_without_time(self) -> bool:
        """Return whether an event has NULL as its time, and so never becomes old."""

    def shared_numbers(self) -> IdRanges:
        """Return the numbers that `bridge init` or the trigger has given to several rows."""

    def highest_read(self, position: Position) -> int:
        """Return a bound for the numbers of the events before a position."""

    def deletion_risks(self) -> Sequence[Risk]:
        """Return how `delete` could change other rows. It needs no installation, and no table."""

    def delete(self, rows: Sequence[OldRow]) -> int | None:
        """Delete rows in one transaction, and return how many; None if one of them is locked.

        Raises:
            RowRefusedError: none was deleted, because one of them cannot be.
        """

    def mark(self, rows: Sequence[OldRow]) -> int | None:
        """Like `delete`, but set the `sent` mark."""

    def listed_after(self, entry: str, number: int, limit: int) -> Sequence[tuple[str, int]]:
        """Return the next entries of `bridge_before` in their order, each with its number."""

    def unlist(self, entries: Sequence[str]) -> None:
        """Delete entries of `bridge_before`, unless one is locked; a trigger has none."""

    def prepare_entries(self) -> None:
        """Learn how the database stores strings, so that `entries_of` needs no connection."""

    def entries_of(self, events: Sequence[JournalRow]) -> Entries:
        """Return the queue's entries for the readable ones of a log's events."""

    def queued_position(self) -> QueuedPosition | None:
        """Return what `enqueue` has stored since `bridge init` last set the log's start."""

    def enqueue(self, bundles: Iterable[Bundle], reached: QueuedPosition | None = None) -> None:
        """Append bundles to the queue, and then durably store the position that they reach."""

    def bundles(self, after: Bundle | None, limit: int, *, only_due: bool) -> Sequence[Bundle]:
        """Return the next bundles, in the order of their times."""

    def dequeue(self, bundles: Sequence[Bundle]) -> None: ...

    def require_identity(self, identity: JournalIdentity, /) -> None:
        """Raise `OperatorError` unless this is the database of a cursor."""

    def close(self) -> None: ...
