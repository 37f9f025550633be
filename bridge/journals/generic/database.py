"""The `gaps` ordering's queries in portable SQL, through SQLAlchemy.

This backend cannot see which transactions may hold a missing id. So no gap ever expires: each poll
looks for it, and at the limit the relay reads nothing that would add more. With the `counter`
ordering no transaction can hold an id below a visible row, so a missing id was deleted.
"""

from collections.abc import Sequence

from sqlalchemy import func, literal, literal_column, select, true, union_all
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.rows import JournalRow, RowKey
from bridge.drivers.failures import not_connected
from bridge.journals.gaps.database import TransactionHorizon
from bridge.journals.generic.inspect import inspect_journal
from bridge.journals.generic.pages import GenericPageReader
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.state import GenericState
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import row_key, unparsed
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.restores.id_reuse import SENTINEL_KEY, SentinelEvent
from bridge.journals.shared.restores.witness import Witness, new_token

__all__ = ["EmptyHorizon", "GenericDatabase"]

_FLUSHED = "flushed"


class EmptyHorizon:
    """The `TransactionHorizon` of the `counter` ordering, which has always passed."""

    def has_passed(self) -> bool:
        return True


class GenericDatabase:
    """A `GapsDatabase` on the primary.

    Args:
        relay: (app, journal).
    """

    def __init__(
        self, relay: tuple[str, str], url: str, tables: BridgeTables, shard: int = 0
    ) -> None:
        self._url = url
        self._tables = tables
        self._state = GenericState(self._tables, relay)
        self._witness = Witness(self._state, shard=shard)
        self._session: GenericSession | None = None
        self._reader: GenericPageReader | None = None
        self.display_name = self._tables.events.fullname

    def connect(self) -> None:
        self.close()
        self._session = session = GenericSession(self._url, f"journal {self.display_name}")
        inspection = inspect_journal(session, self._tables)
        if inspection.errors:
            self.close()
        inspection.require_fit()

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        identity = self._witness.establish(self._live(), cursor.identity if cursor else None)
        self.make_durable()  # a standby refuses this, before its lag looks like ids that were reset
        return identity

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._witness.renew(self._live(), committed)

    def note(self) -> str | None:
        return self._state.read(self._live()).get(SENTINEL_KEY)

    def write_note(self, note: str) -> None:
        self._state.write(self._live(), SENTINEL_KEY, note)

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return self._newest_keys(true(), limit)

    def handed_out(self) -> int | None:
        """Return the counter's value; None without a counter."""
        if self._tables.counter is None:
            return None
        with self._live().transaction() as connection:
            return connection.execute(select(self._tables.counter.c.last)).scalar()

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        return self._newest_keys(self._tables.events.c.ordering.in_(ids), len(ids))

    def highest(self) -> int | None:
        if self._tables.counter is not None:
            return self.handed_out()
        with self._live().transaction() as connection:
            return connection.execute(select(func.max(self._tables.events.c.ordering))).scalar()

    def increment(self) -> int:
        return 1

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        id_ = self._tables.events.c.ordering
        end: ColumnElement[int] = literal_column(str(up_to + 1))
        ids = union_all(select(id_.label("id")).where(id_ < end), select(end)).subquery()
        below = func.coalesce(func.lag(ids.c.id).over(order_by=ids.c.id), literal(0))
        steps = select(ids.c.id, below.label("below")).subquery().c
        gaps = select(steps.below + 1, steps.id - 1).where(steps.id > steps.below + 1)
        with self._live().transaction() as connection:
            found = connection.execute(gaps.order_by(steps.id.desc()).limit(limit))
            return [(int(first), int(last)) for first, last in found]

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Use several statements; `page_assembly` explains why that equals one snapshot."""
        return self._pages().by_id(above, missing, limits)

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        return self._pages().entity(persistence_id, first, last, limits)

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        rows = self._newest_keys(self._tables.events.c.ordering <= up_to, limit)
        return [RowKey(pid, nr) for id_, pid, nr in reversed(rows) if id_ not in left_out]

    def make_durable(self) -> None:
        """Commit a write: when it is acknowledged, all earlier commits are on disk too."""
        self._state.write(self._live(), _FLUSHED, new_token())

    def take_fence(self) -> TransactionHorizon | None:
        return None if self._tables.counter is None else EmptyHorizon()

    def interrupt(self) -> None:
        if self._session is not None:
            self._session.interrupt()

    def close(self) -> None:
        if self._session is not None:
            self._session.close()
            self._session = self._reader = None

    def _newest_keys(self, wanted: ColumnElement[bool], limit: int) -> list[tuple[int, str, int]]:
        events, session = self._tables.events.c, self._live()
        pid = unparsed(events.persistence_id, session.dialect)
        found = select(events.ordering, pid, events.sequence_nr).where(wanted)
        with session.transaction() as connection:
            rows = connection.execute(found.order_by(events.ordering.desc()).limit(limit))
            return [(id_, *row_key(pid, nr)) for id_, pid, nr in rows]

    def _pages(self) -> GenericPageReader:
        if self._reader is None:
            self._reader = GenericPageReader(self._live(), self._tables)
        return self._reader

    def _live(self) -> GenericSession:
        if self._session is None:
            raise not_connected(self.display_name)
        return self._session
