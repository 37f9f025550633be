"""The `gaps` ordering's queries on an in-memory database."""

from collections.abc import Callable, Sequence

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.paging import cut_page
from bridge.core.model.rows import JournalRow, RowKey
from bridge.drivers.failures import not_connected
from bridge.journals.gaps.database import TransactionHorizon
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.restores.id_reuse import SENTINEL_KEY, SentinelEvent
from bridge.journals.shared.restores.witness import new_token
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.identity import MemoryIdentity

__all__ = ["MemoryFence", "MemoryGaps"]


class MemoryFence:
    """A `TransactionHorizon`: the transactions that are open when it is created."""

    def __init__(self, database: MemoryDatabase) -> None:
        self._database = database
        self._open = database.open_transactions()

    def has_passed(self) -> bool:
        return not self._open & self._database.open_transactions()


class MemoryGaps:
    """A `GapsDatabase` over a `MemoryDatabase`."""

    def __init__(
        self,
        app: str,
        name: str,
        database: MemoryDatabase,
        token: Callable[[], str] = new_token,
        shard: int = 0,
    ) -> None:
        self.display_name = name
        self._database = database
        self._relay = (app, name)
        self._identity = MemoryIdentity(self._relay, database, token, shard)
        self._life: int | None = None

    def connect(self) -> None:
        self._life = self._database.lives

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        return self._identity.establish(cursor.identity if cursor else None)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._require_connected()
        return self._identity.renew(committed)

    def note(self) -> str | None:
        return self._database.state().get((*self._relay, SENTINEL_KEY))

    def write_note(self, note: str) -> None:
        self._database.write_state({(*self._relay, SENTINEL_KEY): note})

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return [(id_, *row[:2]) for id_, row in self._by_id()[-limit:]]

    def handed_out(self) -> int | None:
        return self._database.highest_ordering

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        return [(id_, *row[:2]) for id_, row in self._by_id() if id_ in ids]

    def highest(self) -> int | None:
        return self._database.highest_ordering

    def increment(self) -> int:
        return 1

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        there = IdRanges.of([id_ for id_, _ in self._by_id() if id_ <= up_to])
        return (IdRanges.between(1, up_to) - there).ranges[-limit:]

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        self._require_connected()
        rows = [row for id_, row in self._by_id() if id_ > above or id_ in missing]
        return cut_page(rows, limits)

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        self._require_connected()
        found = [row for _, row in self._by_id() if row.persistence_id == persistence_id]
        wanted = [row for row in found if first <= row.sequence_nr <= last]
        return cut_page(sorted(wanted, key=lambda row: row.sequence_nr), limits)

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        rows = [row for id_, row in self._by_id() if id_ <= up_to and id_ not in left_out]
        return [RowKey(*row[:2]) for row in rows[-limit:]]

    def make_durable(self) -> str | None:
        self._database.flush()
        return str(self._database.flushed)

    def take_fence(self) -> TransactionHorizon | None:
        self._require_connected()
        return MemoryFence(self._database)

    def interrupt(self) -> None:
        """Do nothing: no call blocks."""

    def close(self) -> None:
        self._life = None

    def _by_id(self) -> list[tuple[int, JournalRow]]:
        with self._database.lock:
            found = [(int(s.row.place[0]), s.row) for s in self._database.rows()]
        return sorted(found, key=lambda entry: entry[0])

    def _require_connected(self) -> None:
        if self._life != self._database.lives:
            raise not_connected(self.display_name)
