"""The verify source for Cassandra, which reads partition by partition."""

from collections.abc import Iterator
from itertools import count
from typing import Any

from cassandra.query import SimpleStatement

from bridge.journals.cassandra.session import CassandraSession, cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.ports.heads import HeadsView
from bridge.journals.watermark.verify import StoredEvent, UnorderedSource

__all__ = ["CassandraSource"]

_PAGE_ROWS = 200
"""Rows in memory together, with their payloads."""

_AKKA_COLUMNS = "event, tags, toUnixTimestamp(timestamp), ser_manifest, ser_id, event_manifest"
_COLUMNS = {
    "bridge": "payload, tags, timestamp_ms, event_type, content_type, metadata",
    "actor-ts": "payload, tags, timestamp",
}
"""The columns after the key that `CassandraTable.row` takes."""


class CassandraSource(UnorderedSource):
    def __init__(
        self,
        url: str,
        table: CassandraTable,
        heads: HeadsView | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        super().__init__(table.table, heads, max_payload_bytes)
        self._table = table
        self._cluster = CassandraSession(url)

    def all_events(self) -> Iterator[StoredEvent]:
        return self._query("", ())

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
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
        for pid, *_ in self._stream(
            f"SELECT DISTINCT {self._key} FROM {self._table.full_name}", ()
        ):
            yield pid.encode()

    def deleted_to(self, persistence_id: str, *, has_events: bool) -> int:
        """Return Akka's `deleted_to`; actor-ts stores only its highest reserved number."""
        if self._table.layout == "bridge" or (has_events and not self._table.is_akka):
            return 0
        return self._metadata_number(persistence_id)

    def close(self) -> None:
        super().close()
        self._cluster.close()

    @property
    def _key(self) -> str:
        return "persistence_id" + (", partition_nr" if self._table.layout != "bridge" else "")

    def _known_partition(self, pid: str) -> int:
        """Return a partition that the entity has reached; earlier ones may be empty by now."""
        return self._metadata_number(pid) // self._table.partition_size

    def _metadata_number(self, pid: str) -> int:
        column = "deleted_to" if self._table.is_akka else "max_sequence_nr"
        table = f"{self._table.keyspace}.{self._table.metadata_table}"
        query = f"SELECT {column} FROM {table} WHERE persistence_id = %s"
        numbers: list[int] = [number or 0 for (number,) in self._stream(query, (pid,))]
        return max(numbers, default=0)

    def _query(self, where: str, params: tuple[object, ...]) -> Iterator[StoredEvent]:
        columns = _AKKA_COLUMNS if self._table.is_akka else _COLUMNS[self._table.layout]
        query = (
            f"SELECT persistence_id, sequence_nr, {columns} FROM {self._table.full_name} {where}"
        )
        for raw in self._stream(query, params):
            if raw[1] is not None:  # a partition without events still has its static columns
                yield self.stored(self._table.row(raw))

    def _stream(self, statement: str, params: tuple[object, ...]) -> Iterator[Any]:
        """Yield a query's rows, fetching them page by page."""
        with cassandra_errors(f"verifying {self._table.table}"):
            paged = SimpleStatement(statement, fetch_size=_PAGE_ROWS)
            yield from self._cluster.connect().execute(paged, params or None)
