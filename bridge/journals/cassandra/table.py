"""The Cassandra layouts: their tables, partitions, and how their rows become events."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from bridge.core.model.rows import JournalRow, new_row
from bridge.core.watermark.requests import EventRange
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.mapper import manifest
from bridge.journals.watermark.events import converted

__all__ = ["SET_PARTITION_SIZE", "CassandraTable", "Slice"]

_PACKAGE = "bridge.journals.cassandra"

SET_PARTITION_SIZE = "set watermark.partition_size to the application's own value"
"""The hint for an event in an unexpected partition."""


class Slice(NamedTuple):
    """Sequence numbers in one partition: the parameters of the statement `events`."""

    persistence_id: str
    partition_nr: int
    first: int
    last: int


def _own_row(raw: Sequence[Any]) -> JournalRow:
    pid, number, payload, tags, time_ms, kind, content_type, metadata = raw
    pairs = tuple(sorted(metadata.items())) if metadata else ()
    tags = tuple(tags or ())
    return new_row((pid, number, payload, tags, time_ms or 0, kind, content_type, pairs, ()))


def _actor_ts_row(raw: Sequence[Any]) -> JournalRow:
    pid, number, text, tags, time_ms = raw
    data = None if text is None else text.encode()
    tags = tuple(filter(None, tags or ()))
    return new_row(
        (pid, number, data, tags, time_ms or 0, manifest(data), "application/json", (), ())
    )


def _akka_row(raw: Sequence[Any]) -> JournalRow:
    """Convert a row, with the header names that the JDBC and R2DBC layouts use."""
    pid, number, payload, tags, time_ms, kind, serializer, adapted = raw
    headers = {"adapter_manifest": adapted, "event_ser_id": serializer}
    pairs = tuple((name, str(value)) for name, value in headers.items() if value not in (None, ""))
    tags = tuple(filter(None, tags or ()))
    return new_row((pid, number, payload, tags, time_ms, kind or None, None, pairs, ()))


@dataclass(frozen=True, slots=True)
class _Layout:
    """A layout; the columns of its journal and metadata tables are space-separated names."""

    statements: str
    row: Callable[[Sequence[Any]], JournalRow]
    index_table: str
    columns: str
    metadata_columns: str = ""


_AKKA = _Layout(
    "akka",
    _akka_row,
    "tag_views",
    "partition_nr timestamp event tags ser_id ser_manifest event_manifest",
    "deleted_to",
)
_LAYOUTS = {
    "bridge": _Layout(
        "bridge", _own_row, "bridge_events_by_time", "last_sequence_nr payload timestamp_ms"
    ),
    "actor-ts": _Layout(
        "actor_ts",
        _actor_ts_row,
        "events_by_tag",
        "partition_nr timestamp payload tags",
        "max_sequence_nr",
    ),
    "akka-cassandra": _AKKA,
    "pekko-cassandra": _AKKA,
}


@dataclass(frozen=True, slots=True)
class CassandraTable:
    """A journal's table.

    Attributes:
        layout: ``bridge``, ``actor-ts``, ``akka-cassandra`` or ``pekko-cassandra``.
        keyspace: holds the table and `bridge_state`.
        partition_size: in third-party layouts, an entity's events for each partition.
        metadata_name, index_name: replace the layout's names of its side tables.
    """

    layout: str
    keyspace: str
    table: str
    partition_size: int
    metadata_name: str | None = None
    index_name: str | None = None

    @property
    def is_akka(self) -> bool:
        """Whether Akka or Pekko writes it."""
        return _LAYOUTS[self.layout] is _AKKA

    @property
    def index_table(self) -> str:
        """The name of the table that indexes events by time; it need not exist."""
        return self.index_name or _LAYOUTS[self.layout].index_table

    @property
    def metadata_table(self) -> str:
        """The table in which a framework keeps one sequence number for each entity."""
        return self.metadata_name or "metadata"

    @property
    def columns(self) -> Mapping[str, set[str]]:
        """The required columns, by table."""
        layout = _LAYOUTS[self.layout]
        named = {
            self.table: f"sequence_nr {layout.columns}",
            self.metadata_table: layout.metadata_columns,
        }
        return {table: {"persistence_id", *some.split()} for table, some in named.items() if some}

    def row(self, raw: Sequence[Any]) -> JournalRow:
        """Convert a row of the statement `events`."""
        return converted(raw[0], raw[1], _LAYOUTS[self.layout].row, raw)

    @property
    def full_name(self) -> str:
        """The name with its keyspace."""
        return f"{self.keyspace}.{self.table}"

    def statement(self, name: str) -> str:
        """Return a named statement of the layout."""
        found = named_statements(_PACKAGE, _LAYOUTS[self.layout].statements)
        neighbor = {"metadata": self.metadata_table, "index": self.index_table}
        return found[name].format(keyspace=self.keyspace, table=self.table, **neighbor)

    def state(self, name: str) -> str:
        """Return a named statement on `bridge_state` or the system tables."""
        return named_statements(_PACKAGE, "state")[name].format(keyspace=self.keyspace)

    def slices(self, wanted: EventRange) -> Iterator[Slice]:
        """Yield the partitions that can hold a range of events, in sequence number order."""
        pid, first, last = wanted
        return (Slice(pid, partition, first, last) for partition in self._partitions(first, last))

    def misplaced(self, number: int, partition: int) -> str | None:
        """Return the problem if this event cannot be in this partition; else None."""
        if partition in self._partitions(number, number):
            return None
        return (
            f"event number {number} is in partition {partition}: the application does not put "
            f"{self.partition_size} events into one"
        )

    def neighbour_slice(self, persistence_id: str, missing: int) -> Slice | None:
        """Return where a missing event is if the application uses another partition size.

        Partitions are consecutive, so it is in the one next to the partition that was read. Returns
        None for layouts whose sweep sees every partition.
        """
        if self.layout != "actor-ts":
            return None
        size = self.partition_size
        partition, offset = divmod(missing - 1, size)
        neighbor = partition - 1 if partition and not offset else partition + 1
        return Slice(persistence_id, neighbor, missing, (partition + 1) * size)

    def _partitions(self, first: int, last: int) -> range:
        if self.layout == "bridge":
            return range(1)
        # Akka keeps the events of one atomic write together, in the partition of the last one.
        spill = 1 if self.is_akka else 0
        size = self.partition_size
        return range((first - 1) // size, (last - 1) // size + spill + 1)
