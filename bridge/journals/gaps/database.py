"""What the `gaps` ordering needs to know of a database: a few statements, and nothing decided."""

from collections.abc import Sequence
from typing import Protocol

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.rows import JournalRow, RowKey
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.id_reuse import SentinelStore

__all__ = ["GapsDatabase", "TransactionHorizon"]


class TransactionHorizon(Protocol):
    """All transactions that may hold an id of the journal at some moment."""

    def has_passed(self) -> bool:
        """Ask the database whether the last of them has ended; True once none is left.

        One that is prepared (two-phase commit) has not ended.
        """


class GapsDatabase(SentinelStore, Protocol):
    """One journal table of one server, used by one thread at a time.

    Errors are those of :mod:`bridge.errors`: `UnavailableError` where `connect` anew may help.

    Attributes:
        shown: the journal as errors name it.
    """

    shown: str

    def connect(self) -> None:
        """Connect anew and refuse a server or table whose ids cannot be read this way.

        They must be unique and greater than 0, and rise with each insert.
        """

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        """Make sure that it is the database that a cursor names; without one write a witness.

        Where rows are purged, those behind the cursor are claimed, and have to be there.
        """

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See :meth:`bridge.journals.ports.journal.JournalReader.renew_witness`."""

    def highest(self) -> int | None:
        """The highest id that was ever handed out, as far as the database knows; 0: none.

        None when only rows tell, and there is none: they may have been deleted.
        """

    def increment(self) -> int:
        """The steps in which ids are handed out, 1 where that is not known."""

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        """Ranges of ids up to one without a visible row, the highest `limit` of them, in any order.

        For a relay that starts from now on: some of them may be held by open transactions.
        """

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """Rows with an id greater than `above` or in `missing`, and whether there are more.

        By *one* statement, that is one snapshot, in the order of their ids, a page at most. A row's
        place begins with its id. A row that cannot be converted is an `UnreadableRow`.
        """

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """See :meth:`bridge.journals.ports.journal.JournalReader.read_entity`."""

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        """Events with the highest ids up to one, without some, at most `limit`, oldest first."""

    def make_durable(self) -> None:
        """Return once a crash of the server cannot take back what was read last."""

    def take_fence(self) -> TransactionHorizon | None:
        """Who may hold an id by now; None where the database does not tell: no id is given up."""

    def interrupt(self) -> None:
        """Make a call that another thread is in fail soon."""

    def close(self) -> None:
        """Release the connections."""
