"""A journal in Cassandra, read partition by partition."""

from collections.abc import Iterator
from itertools import count, groupby
from operator import itemgetter
from typing import Any

from bridge.config import Journal
from bridge.journals.cassandra.opening import cassandra_table
from bridge.journals.cassandra.session import CassandraSession, cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.watermark.store import HeadsView
from bridge.verify.unordered import StoredEvent, UnorderedSource

__all__ = ["CassandraSource", "open_source"]


def open_source(journal: Journal, heads: HeadsView | None) -> UnorderedSource:
    """A configured journal's side of the comparison."""
    return CassandraSource(journal.read_url(), cassandra_table(journal), heads)


class CassandraSource(UnorderedSource):
    """See the base.

    Args:
        url: see :class:`bridge.journals.cassandra.session.Address`.
    """

    def __init__(self, url: str, table: CassandraTable, heads: HeadsView | None) -> None:
        super().__init__(table.table, heads)
        self._table = table
        self._cluster = CassandraSession(url)

    def all_events(self) -> Iterator[StoredEvent]:
        """See the base."""
        return self._query("", ())

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        """See the base."""
        if self._table.layout == "bridge":
            yield from self._query("WHERE persistence_id = %s", (persistence_id,))
            return
        known, empty = self._known_partition(persistence_id), 0
        for partition in count():
            empty += 1
            where = "WHERE persistence_id = %s AND partition_nr = %s"
            for event in self._query(where, (persistence_id, partition)):
                empty = 0
                yield event
            # One atomic write of Akka's can leave a single partition empty.
            if partition > known + 1 and empty > 1:
                return

    def entities(self) -> Iterator[bytes]:
        """See the port."""
        for pid, *_ in self._stream(
            f"SELECT DISTINCT {self._key} FROM {self._table.full_name}", ()
        ):
            yield pid.encode()

    def close(self) -> None:
        """See the port."""
        super().close()
        self._cluster.close()

    @property
    def _key(self) -> str:
        return "persistence_id" + (", partition_nr" if self._table.layout != "bridge" else "")

    def _known_partition(self, pid: str) -> int:
        """One that the entity has reached, though those before it may be empty by now."""
        column = "deleted_to" if self._table.is_akka else "max_sequence_nr"
        table = f"{self._table.keyspace}.{self._table.metadata_table}"
        query = f"SELECT {column} FROM {table} WHERE persistence_id = %s"
        numbers: list[int] = [number or 0 for (number,) in self._stream(query, (pid,))]
        return max(numbers, default=0) // self._table.partition_size

    def _query(self, where: str, params: tuple[object, ...]) -> Iterator[StoredEvent]:
        query = f"SELECT persistence_id, sequence_nr, tags FROM {self._table.full_name} {where}"
        # Akka can store several rows under one number: the first is the event.
        for (pid, number), rows in groupby(self._stream(query, params), itemgetter(0, 1)):
            if number is not None:  # a partition without events still has its head
                yield pid, number, next(rows)[2] or ()

    def _stream(self, statement: str, params: tuple[object, ...]) -> Iterator[Any]:
        """Rows, fetched page by page."""
        with cassandra_errors(f"verifying {self._table.table}"):
            yield from self._cluster.connect().execute(statement, params or None)
