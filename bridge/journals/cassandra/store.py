"""Cassandra as :class:`bridge.journals.watermark.store.UnorderedStore` describes it."""

from collections.abc import Iterator, Sequence

from cassandra.cluster import Session

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    EntitiesListed,
    EventRange,
    EventsRead,
    IndexKey,
    IndexRead,
)
from bridge.drivers.failures import not_connected
from bridge.journals.cassandra.event_reader import CassandraEventReader
from bridge.journals.cassandra.index import TagIndex, TimeIndex
from bridge.journals.cassandra.inspect import has_table
from bridge.journals.cassandra.session import CassandraSession, cassandra_errors
from bridge.journals.cassandra.state import CassandraState
from bridge.journals.cassandra.sweep import list_entities
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.shared.witness import Witness
from bridge.writer.cassandra_driver import bound

__all__ = ["CassandraStore"]


class CassandraStore:
    """Reads one journal, for one shard.

    Args:
        relay: (app, journal).
        url: see :class:`bridge.journals.cassandra.session.CassandraUrl`.
    """

    def __init__(
        self, relay: tuple[str, str], url: str, table: CassandraTable, shard: int = 0
    ) -> None:
        self.shown = relay[1]
        self.indexed = False
        self._table = table
        self._cluster = CassandraSession(url)
        self._witness = Witness(CassandraState(relay, table), shard=shard)
        self._session: Session | None = None

    def connect(self) -> None:
        """See the protocol."""
        session = self._cluster.connect()
        self._usual = CassandraEventReader(session, self._table)
        self._thorough = CassandraEventReader(session, self._table, self._cluster.serial)
        kind = TimeIndex if self._table.layout == "bridge" else TagIndex
        self._index = kind(session, self._table)
        with cassandra_errors("looking for the index by time"):
            self.indexed = has_table(session, self._table, self._table.index_table)
        self._session = session

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        """See the protocol."""
        return self._witness.establish(self._connected(), named)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See the protocol."""
        return self._witness.renew(self._connected(), committed)

    def now_ms(self) -> int:
        """See the protocol; any node's clock may answer."""
        session = self._connected()
        with cassandra_errors("asking for the time"):
            found: int = session.execute(bound(session, self._table.state("now"))).one()[0]
            return found

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """See the protocol."""
        self._connected()
        return self._index.read(after, until_ms, limit)

    def entities(self, after: str) -> EntitiesListed:
        """See the protocol; `after` is a token."""
        return list_entities(self._connected(), self._table, after)

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        """See the protocol."""
        self._connected()
        answers = (self._thorough if thorough else self._usual).read(ranges, limits)
        if self.indexed and isinstance(self._index, TagIndex):
            self._index.learn({tag for one in answers for row in one.rows for tag in row.tags})
        return answers

    def some_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        """See :class:`bridge.journals.watermark.health.SampledStore`."""
        with cassandra_errors("looking for tags"):
            sample = f"SELECT tags FROM {self._table.full_name} LIMIT {int(row_limit)}"
            for (tags,) in self._connected().execute(sample):
                yield tags or ()

    def interrupt(self) -> None:
        """See the protocol; every request has a short time limit."""

    def close(self) -> None:
        """See the protocol."""
        self._session = None
        self._cluster.close()

    def _connected(self) -> Session:
        if self._session is None:
            raise not_connected(self.shown)
        return self._session
