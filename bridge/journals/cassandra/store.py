"""The `UnorderedStore` for Cassandra, with its `bridge_state`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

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
from bridge.errors import SetupError
from bridge.journals.cassandra.deletions import CassandraDeletions
from bridge.journals.cassandra.event_reader import CassandraEventReader
from bridge.journals.cassandra.index import TagIndex, TimeIndex
from bridge.journals.cassandra.inspect import has_table
from bridge.journals.cassandra.session import CassandraSession, cassandra_errors
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.watermark.events import deleted_number
from bridge.journals.watermark.store import DeletionReader
from bridge.writer.cassandra.driver import bound

__all__ = ["CassandraStore"]


_LISTED = 1_000
_AT_ONCE = 64
_BEFORE_ALL = -(2**63)
"""No partition has this token."""

_LAST_TOKEN = 2**63 - 1


class CassandraStore:
    """Reads one shard of the journal of `relay`, (app, journal)."""

    def __init__(
        self, relay: tuple[str, str], url: str, table: CassandraTable, shard: int = 0
    ) -> None:
        self.display_name = relay[1]
        self.indexed = False
        self.deletions: DeletionReader | None = None
        self._relay = relay
        self._table = table
        self._cluster = CassandraSession(url)
        self._witness = Witness(CassandraState(relay, table), shard=shard)
        self._session: Session | None = None

    def connect(self) -> None:
        session = self._cluster.connect()
        self._ordinary = CassandraEventReader(session, self._table)
        self._thorough = CassandraEventReader(session, self._table, self._cluster.serial)
        kind = TimeIndex if self._table.layout == "bridge" else TagIndex
        self._index = kind(session, self._table)
        with cassandra_errors("looking for the index by time"):
            self.indexed = has_table(session, self._table, self._table.index_table)
        if self._table.layout != "bridge":
            self.deletions = CassandraDeletions(self._relay, session, self._table)
        self._session = session

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        return self._witness.establish(self._connected(), named)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._witness.renew(self._connected(), committed)

    def now_ms(self) -> int:
        """Return the clock of any one node."""
        session = self._connected()
        with cassandra_errors("reading the clock"):
            found: int = session.execute(bound(session, self._table.state("now"))).one()[0]
            return found

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        self._connected()
        return self._index.read(after, until_ms, limit)

    def entities(self, after: str) -> EntitiesListed:
        """List entities in token order; `after` is a token."""
        return list_entities(self._connected(), self._table, after)

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        self._connected()
        responses = (self._thorough if thorough else self._ordinary).read(ranges, limits)
        if self.indexed and isinstance(self._index, TagIndex):
            self._index.add_tags(
                {tag for response in responses for row in response.rows for tag in row.tags}
            )
        return responses

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        with cassandra_errors("looking for tags"):
            sample = f"SELECT tags FROM {self._table.full_name} LIMIT {int(row_limit)}"
            for (tags,) in self._connected().execute(sample):
                yield tags or ()

    def interrupt(self) -> None:
        """Do nothing: every request has a short time-out."""

    def close(self) -> None:
        self._session = None
        self._cluster.close()

    def _connected(self) -> Session:
        if self._session is None:
            raise not_connected(self.display_name)
        return self._session


@dataclass(frozen=True)
class CassandraState:
    """The rows of one relay, (app, journal). Updates are not atomic."""

    relay: tuple[str, str]
    table: CassandraTable

    def identity(self, session: Session, _: JournalIdentity | None) -> JournalIdentity:
        """Use the id of the journal's table, which changes when the table is recreated."""
        with cassandra_errors("looking up the journal's table"):
            where = (self.table.keyspace, self.table.table)
            found = session.execute(bound(session, self.table.state("table"), where)).one()
        if found is None:
            raise SetupError(
                f"Cassandra: there is no table {self.table.table} in the url's keyspace",
                "run `bridge init`, or correct keyspace and table",
                code="journal-unfit",
            )
        return JournalIdentity(str(found[0]), 0, None)

    def read(self, session: Session) -> Mapping[str, str]:
        with cassandra_errors("reading the witness"):
            rows = session.execute(bound(session, self.table.state("read"), self.relay))
            return {row[0]: row[1] for row in rows}

    def update(self, session: Session, change: StateChange) -> None:
        values = change(self.read(session))
        with cassandra_errors("writing a witness"):
            for pair in values.items():
                session.execute(bound(session, self.table.state("write"), (*self.relay, *pair)))


def list_entities(session: Session, table: CassandraTable, after: str) -> EntitiesListed:
    """Return the next entities in token order.

    Args:
        after: a token; empty to start at the beginning.

    Raises:
        SetupError: an event is in a partition that the relay would not read.
    """
    start = int(after) if after else _BEFORE_ALL
    with cassandra_errors("listing entities"):
        found, end = _token_page(session, table.statement("entities"), start)
        if not table.is_akka:
            return EntitiesListed(found, end)
        # An entity whose events are all deleted is only in the metadata. Both tables are paged by
        # the same range of tokens, although an entity has another token in each.
        up_to = int(end) if end else _LAST_TOKEN
        deleted, sooner = _token_page(session, table.statement("deleted_entities"), start, up_to)
        highest = {pid: deleted_number(to) for pid, to in deleted}
        for pid, number in _highest(session, table, found):
            highest[pid] = max(number, highest.get(pid, 0))
        return EntitiesListed(list(highest.items()), sooner or end)


def _token_page(
    session: Session, statement: str, *tokens: int
) -> tuple[list[tuple[str, int]], str]:
    """Return one page of entities, each with a number, and its last token if more may follow."""
    rows = session.execute(bound(session, statement, (*tokens, _LISTED))).all()
    end = ""
    if len(rows) == _LISTED:
        # Two keys may share a token, so the last token is read whole with the next page.
        rows = [row for row in rows if row[2] != rows[-1][2]]
        end = str(rows[-1][2])
    return [(pid, number or 0) for pid, number, _ in rows], end


def _highest(
    session: Session, table: CassandraTable, partitions: Sequence[tuple[str, int]]
) -> list[tuple[str, int]]:
    """Query each partition's last sequence number, for layouts that store none for the entity."""
    highest: dict[str, int] = {}
    select = table.statement("last")
    for start in range(0, len(partitions), _AT_ONCE):
        some = partitions[start : start + _AT_ONCE]
        pending = [session.execute_async(bound(session, select, key)) for key in some]
        for (pid, partition), response in zip(some, pending, strict=True):
            for (number,) in response.result():
                if problem := table.misplaced(number, partition):
                    raise SetupError(
                        f"Cassandra: entity {pid!r}: {problem}",
                        SET_PARTITION_SIZE,
                        code="journal-unfit",
                    )
                highest[pid] = max(number, highest.get(pid, 0))
    return list(highest.items())
