"""The port for a poller's work on the application's outbox table: marking rows, and deleting them.

This is not `bridge.journals.ports.outbox`, which purges bridge's own copies.

A row may have bypassed the log. So a log's reader stores a receipt, which is a row's digest, in
`bridge_before` before it returns the row's event.
"""

from collections.abc import Collection, Sequence
from typing import Any, NamedTuple, Protocol

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position

__all__ = ["MARKS_KEY", "Confirmation", "Listing", "Marks", "OutboxTable"]

MARKS_KEY = "sent_marks"
"""The key in `bridge_state` of the marks that `bridge init` found."""


class Marks(NamedTuple):
    """A table's rows by `Layout.sent`.

    Attributes:
        newest: the highest id or time of a marked row; 0 if there is none.
        other: a value of the column that is neither a mark nor false, zero or empty.
    """

    sent: int
    unsent: int
    newest: int
    other: str | None


class Listing(NamedTuple):
    """Committed rows.

    Attributes:
        rows: each finds its row again, and never a row that has replaced it.
        head: a cursor that has passed it has read them all.
    """

    rows: Sequence[Sequence[Any]]
    head: Position


class Confirmation(NamedTuple):
    """Listed rows, by whether the relay has read them.

    Attributes:
        rows: those that it has read, or that are marked as sent.
        keys: their digests; none without a log.
        unread: the event ids of the others.
    """

    rows: Sequence[Sequence[Any]]
    keys: Sequence[str] = ()
    unread: Sequence[str] = ()


class OutboxTable(Protocol):
    """Used by one thread at a time; the first call connects.

    All methods raise errors of :mod:`bridge.errors`; after one, only `close` may be called.
    """

    def marks(self) -> Marks:
        """Scan the table. Its layout must have a `sent` mark."""

    def noted_marks(self) -> str | None:
        """Return what `note_marks` has stored in this installation."""

    def note_marks(self, text: str, /) -> None: ...

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        """Return up to `tag_limit` distinct tags of up to `row_limit` rows, marked or not."""

    def has_had_cursor(self) -> bool:
        """Return whether a relay has committed a cursor for this installation."""

    def old_rows(self, parked: Collection[str], limit: int, *, only_read: bool = False) -> Listing:
        """List rows that are old enough to be deleted, except those of the parked entities.

        A row that a trigger should have copied is listed only if it was, or is marked as sent.

        Args:
            only_read: leave out the rows that `confirm` would call unread, which costs a lookup
                for each row.
        """

    def confirm(
        self, rows: Sequence[Sequence[Any]], parked: Collection[str], last_number: int
    ) -> Confirmation:
        """Check the listed rows that `old_rows` would still list.

        From a log, a row was read if it has a receipt, or a number up to `last_number` in the
        backfill. With a trigger it was, unless it may have repeated an earlier event unnoticed.
        """

    def orphans(self, limit: int) -> Sequence[str]:
        """Return the digests of old receipts that no row has; this may scan the table."""

    def delete_receipts(self, keys: Sequence[str]) -> None:
        """Delete the receipts with these digests."""

    def delete(self, rows: Sequence[Sequence[Any]], parked: Collection[str]) -> int:
        """Delete the listed rows that `old_rows` would still list, in one transaction.

        Returns how many there were; 0 if the application has locked one of them.
        """

    def require_identity(self, identity: JournalIdentity, /) -> None:
        """Raise `OperatorError` unless this is the database of a cursor."""

    def close(self) -> None: ...
