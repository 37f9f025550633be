"""The port that a database implements for the `gaps` ordering: queries only, no decisions."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.rows import JournalRow, RowKey
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.restores.id_reuse import SentinelStore

__all__ = ["GapsDatabase", "ProbesRows", "TransactionHorizon"]


class TransactionHorizon(Protocol):
    """The in-flight transactions that could hold an id of the journal at one moment."""

    def has_passed(self) -> bool:
        """Query whether all of them have ended. A prepared (two-phase) transaction has not."""


@runtime_checkable
class ProbesRows(Protocol):
    """A `GapsDatabase` with a statement that is cheaper than reading an empty page."""

    def has_rows(self, above: int, missing: IdRanges) -> bool:
        """Return whether `read` may find a row."""


class GapsDatabase(SentinelStore, Protocol):
    """One journal table, used by one thread at a time.

    Methods raise errors of :mod:`bridge.errors`: `UnavailableError` if reconnecting may help.

    Attributes:
        display_name: the journal's name in messages.
    """

    display_name: str

    def connect(self) -> None:
        """Reconnect, and refuse a table unless its ids are unique, positive and rising."""

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        """Check the cursor's identity; without a cursor, write a first witness.

        With an outbox, also register the purge checkpoint and check that no needed row is gone.
        """

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity: ...

    def highest(self) -> int | None:
        """Return the highest id ever allocated, as far as the database knows; 0 if none was.

        Returns None if only rows could show it and there are none: they may have been deleted.
        """

    def increment(self) -> int:
        """Return the step between ids; 1 if it is unknown."""

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        """Return the highest `limit` ranges of ids up to `up_to` without a visible row, unsorted.

        A relay with ``start: now`` needs them, because open transactions may hold some.
        """

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return a page of rows with an id over `above` or in `missing`, and whether more exist.

        It must use *one* statement, and so one snapshot. Rows come in id order, and a row's sort
        key starts with its id. A row that cannot be converted is an `UnreadableRow`.
        """

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]: ...

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        """Return the last `limit` events with ids up to `up_to`, except `left_out`, oldest
        first.
        """

    def make_durable(self) -> str | None:
        """Wait until a server crash cannot roll back the rows that were read last.

        Returns a log position that includes them (`JournalIdentity.log`), if the database has one.
        """

    def take_fence(self) -> TransactionHorizon | None:
        """Capture the current horizon; None if the database cannot, so that no gap ever expires."""

    def interrupt(self) -> None:
        """Make another thread's running call fail soon."""

    def close(self) -> None: ...
