"""An in-memory store without an order, whose index by time may lag or miss events."""

from collections.abc import Callable, Mapping, Sequence

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import (
    Deletion,
    DeletionsRead,
    EntitiesListed,
    EventRange,
    EventsRead,
    FeedLost,
    FeedRead,
    IndexKey,
    IndexRead,
)
from bridge.drivers.failures import not_connected
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.watermark.store import DeletionReader
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.identity import MemoryIdentity

__all__ = ["MemoryDeletions", "MemoryFeed", "MemoryUnorderedStore"]

_LISTED = 3
"""Entities in one page of a sweep; few, so that tests can write between two pages."""


class MemoryFeed:
    """A `ChangeFeed` whose position is the count of durable events."""

    def __init__(self, database: MemoryDatabase) -> None:
        self._database = database

    def end(self) -> str:
        return f"{len(self._events()):012}"

    def read(self, after: str, limits: PageLimits) -> FeedRead | FeedLost:
        rows, more = cut_page(self._events()[int(after) :], limits)
        return FeedRead(rows, f"{int(after) + len(rows):012}", drained=not more)

    def _events(self) -> list[JournalRow]:
        with self._database.lock:
            self._database.flush()
            return [stored.row for stored in self._database.rows()]


class MemoryDeletions:
    """A `DeletionReader`. Deletions are in the database's log, so a crash or a restore undoes them.

    The log keeps the deleted rows, as a change feed does.
    """

    def __init__(self, database: MemoryDatabase) -> None:
        self._database = database

    def delete(self, persistence_id: str, up_to: int) -> None:
        """Delete an entity's events up to a sequence number, as after a snapshot."""
        self._database.write_state({("deleted", "now", persistence_id): str(up_to)})

    def note_at_init(self) -> None:
        """Note the present deletions, as `bridge init` does."""
        noted = {("deleted", "at init", pid): str(to) for pid, to in self.all().items()}
        self._database.write_state(noted)

    def all(self, when: str = "now") -> dict[str, int]:
        """Return the sequence number up to which each entity is deleted, now or "at init"."""
        with self._database.lock:
            state = self._database.state()
        return {key[2]: int(to) for key, to in state.items() if key[:2] == ("deleted", when)}

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        now, at_init = self.all(), self.all("at init")
        deleted = now.keys() & set(persistence_ids)
        return DeletionsRead(
            {pid: Deletion(now[pid], at_init.get(pid, 0)) for pid in sorted(deleted)}
        )


class MemoryUnorderedStore:
    """An `UnorderedStore` over a `MemoryDatabase`.

    Args:
        now_ms: the store's clock.
        indexes: whether the index shows an event yet. A read by key always finds it.
        claimed: persistence id → highest sequence number that a writer reserved, written or not.
        deletions: None if the application deletes no events.
    """

    def __init__(
        self,
        app: str,
        name: str,
        database: MemoryDatabase,
        now_ms: Callable[[], int],
        *,
        indexed: bool = True,
        indexes: Callable[[JournalRow], bool] = lambda _: True,
        claimed: Mapping[str, int] | None = None,
        token: Callable[[], str] = new_token,
        shard: int = 0,
        feed: MemoryFeed | None = None,
        deletions: MemoryDeletions | None = None,
    ) -> None:
        self.display_name = name
        self.indexed = indexed
        self._database = database
        self._feed = feed
        self._deletions = deletions
        self.deletions: DeletionReader | None = deletions
        self._now_ms = now_ms
        self._indexes = indexes
        self._claimed = claimed or {}
        self._identity = MemoryIdentity((app, name), database, token, shard)
        self._life: int | None = None

    def connect(self) -> None:
        self._life = self._database.lives

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        return self._identity.establish(named)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._identity.renew(committed)

    def change_feed(self) -> MemoryFeed | None:
        return self._feed

    def now_ms(self) -> int:
        return self._now_ms()

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        keys = sorted(
            (row.timestamp_ms, row.persistence_id, row.sequence_nr)
            for row in self._rows()
            if row.timestamp_ms <= until_ms and self._indexes(row)
        )
        found = [key for key in keys if after is None or key > after]
        return IndexRead(found[:limit], found[limit - 1] if len(found) > limit else None)

    def entities(self, after: str) -> EntitiesListed:
        last = {**self._deleted_to(), **self._claimed}
        for row in self._rows():
            last[row.persistence_id] = max(last.get(row.persistence_id, 0), row.sequence_nr)
        remaining = sorted(pid for pid in last if pid > after)
        found = remaining[:_LISTED]
        return EntitiesListed(
            [(pid, last[pid]) for pid in found], found[-1] if len(remaining) > _LISTED else ""
        )

    def read(
        self,
        ranges: Sequence[EventRange],
        limits: PageLimits,
        *,
        thorough: bool,  # noqa: ARG002 - there are no replicas
    ) -> Sequence[EventsRead]:
        rows = self._rows()
        self._database.flush()
        responses, count = [], 0
        for pid, first, last in ranges:
            found = [r for r in rows if r.persistence_id == pid and first <= r.sequence_nr <= last]
            responses.append(EventsRead(*cut_page(sorted(found, key=lambda r: r[1]), limits)))
            count += len(found)
            if count >= limits.max_rows:
                break
        return responses

    def interrupt(self) -> None:
        """Do nothing: no call blocks."""

    def close(self) -> None:
        self._life = None

    def _rows(self) -> list[JournalRow]:
        if self._life != self._database.lives:
            raise not_connected(self.display_name)
        with self._database.lock:
            deleted_to = self._deleted_to()
            rows = (stored.row for stored in self._database.rows())
            return [row for row in rows if row.sequence_nr > deleted_to.get(row.persistence_id, 0)]

    def _deleted_to(self) -> Mapping[str, int]:
        return {} if self._deletions is None else self._deletions.all()
