"""Cassandra journals for tests, with normal and faulty writers."""

from collections.abc import Mapping
from math import copysign
from typing import Any, ClassVar
from urllib.parse import urlsplit

from cassandra.util import uuid_from_time

from bridge.journals.cassandra.deletions import notes_partitions
from bridge.journals.cassandra.installer import CassandraInstaller
from bridge.journals.cassandra.store import CassandraStore
from bridge.journals.cassandra.table import CassandraTable
from bridge.writer.cassandra.index import HOUR_MS, slot_of
from tests.contracts.journal_subject import APP, NAME
from tests.journals.unordered import Row, UnorderedSubject
from tests.services.cassandra import CassandraServer

__all__ = ["SUBJECTS", "ActorTsSubject", "BridgeSubject", "CassandraSubject", "PekkoSubject"]

_PARTITION_SIZE = 3
"""Small, so that every test crosses the boundaries of partitions."""

_ACTOR_TS_TABLES: tuple[str, ...] = (
    "CREATE TABLE events (persistence_id text, partition_nr bigint, sequence_nr bigint, "
    "timestamp bigint, payload text, tags set<text>, "
    "PRIMARY KEY ((persistence_id, partition_nr), sequence_nr))",
    "CREATE TABLE metadata (persistence_id text PRIMARY KEY, max_sequence_nr bigint, "
    "updated_at bigint)",
)
_EVENTS_BY_TAG = (
    "CREATE TABLE events_by_tag (tag text, timestamp bigint, persistence_id text, "
    "sequence_nr bigint, PRIMARY KEY ((tag), timestamp, persistence_id, sequence_nr))"
)
_PEKKO_TABLES = (
    "CREATE TABLE messages (persistence_id text, partition_nr bigint, sequence_nr bigint, "
    "timestamp timeuuid, event blob, tags set<text>, ser_id int, ser_manifest text, "
    "event_manifest text, PRIMARY KEY ((persistence_id, partition_nr), sequence_nr, timestamp))",
    "CREATE TABLE metadata (persistence_id text PRIMARY KEY, deleted_to bigint)",
    "CREATE TABLE tag_views (tag_name text, timebucket bigint, timestamp timeuuid, "
    "persistence_id text, sequence_nr bigint, tag_pid_sequence_nr bigint, "
    "PRIMARY KEY ((tag_name, timebucket), timestamp, persistence_id, tag_pid_sequence_nr))",
)


class CassandraSubject(UnorderedSubject):
    """An empty journal in its own keyspace.

    Args:
        again: the keyspace already has this layout's tables, so empty them instead of creating
            them.
    """

    layout: ClassVar[str]
    events: ClassVar[str]
    tables: ClassVar[tuple[str, ...]] = ()

    def __init__(self, server: CassandraServer, url: str, *, again: bool = False) -> None:
        super().__init__()
        self.url = url
        self._server = server
        self._keyspace = urlsplit(url).path[1:]
        self.table = CassandraTable(self.layout, self._keyspace, self.events, _PARTITION_SIZE)
        self._copy: dict[str, list[Any]] = {}
        if again:
            self._empty_tables()
        else:
            self._make_tables()

    def _empty_tables(self) -> None:
        query = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = '{}'"
        for (table,) in self.run(query):
            self.run(f"TRUNCATE {{}}.{table}")

    def _make_tables(self) -> None:
        for statement in self.tables:
            self.run(statement.replace("TABLE ", "TABLE {}."))
        self.installer().install(None)

    def installer(self) -> CassandraInstaller:
        return CassandraInstaller((APP, NAME), self.url, self.table)

    def make_store(self) -> CassandraStore:
        return CassandraStore((APP, NAME), self.url, self.table)

    def run(self, statement: str, *params: object) -> Any:
        """Execute a statement; ``{}`` stands for the keyspace."""
        return self._server.run(statement.replace("{}", self._keyspace), *params)

    def insert(self, table: str, /, **columns: object) -> None:
        """Write one row."""
        marks = ", ".join(["%s"] * len(columns))
        self.run(
            f"INSERT INTO {{}}.{table} ({', '.join(columns)}) VALUES ({marks})", *columns.values()
        )

    def save_copy(self) -> None:
        """Back up only the relay's state, which alone distinguishes an old copy from a new one."""
        self._copy["state"] = self.run("SELECT app, journal, key, value FROM {}.bridge_state")

    def restore_copy(self) -> None:
        self.run("TRUNCATE {}.bridge_state")
        for row in self._copy["state"]:
            columns = "(app, journal, key, value) VALUES (%s, %s, %s, %s)"
            self.run("INSERT INTO {}.bridge_state " + columns, *row)

    def init_again(self) -> None:
        """Drop what `bridge init` has noted, without the slow change of the schema."""
        for partition in notes_partitions((APP, NAME)):
            self.run("DELETE FROM {}.bridge_state WHERE app = %s AND journal = %s", *partition)
        self.installer().install(None)

    def compact(self, pid: str, last: int) -> None:
        """Delete an entity's events up to a sequence number, as after a snapshot."""
        for partition in range(last // _PARTITION_SIZE + 1):
            where = "persistence_id = %s AND partition_nr = %s AND sequence_nr <= %s"
            self.run(f"DELETE FROM {{}}.{self.events} WHERE {where}", pid, partition, last)

    def undelete(self, pid: str, last: int) -> None:
        if self.table.is_akka:
            self.run("UPDATE {}.metadata SET deleted_to = %s WHERE persistence_id = %s", last, pid)

    def _raise_to(self, table: str, column: str, pid: str, number: int) -> None:
        """Use the number as the write timestamp, so that the highest one wins."""
        update = f"UPDATE {{}}.{table} USING TIMESTAMP %s SET {column} = %s"
        self.run(f"{update} WHERE persistence_id = %s", number, number, pid)


class BridgeSubject(CassandraSubject):
    """Layout `bridge`."""

    layout, events = "bridge", "bridge_events"

    def write(self, row: Row) -> None:
        pid, nr, payload, tags, time_ms = row
        key = {"persistence_id": pid, "sequence_nr": nr}
        body = {"event_type": "T", "content_type": "text/plain", "payload": payload}
        self.insert(self.events, **key, **body, tags=list(tags), timestamp_ms=time_ms)
        self._raise_to(self.events, "last_sequence_nr", pid, nr)
        partition = {"hour": time_ms // HOUR_MS, "slot": slot_of(pid)}
        self.insert("bridge_events_by_time", **partition, appended_ms=time_ms, **key)


class ActorTsSubject(CassandraSubject):
    """Layout `actor-ts`, as the framework creates it."""

    layout, events, tables = "actor-ts", "events", _ACTOR_TS_TABLES
    comma_tags = tag_order = False

    def claim(self, pid: str, last: int) -> None:
        """Reserve sequence numbers up to `last`, as a writer does."""
        self._raise_to("metadata", "max_sequence_nr", pid, last)

    def write(self, row: Row) -> None:
        pid, nr, payload, tags, time_ms = row
        self.claim(pid, nr)
        text = None if payload is None else payload.decode()
        partition = (nr - 1) // self.table.partition_size
        key = {"persistence_id": pid, "partition_nr": partition, "sequence_nr": nr}
        self.insert("events", **key, timestamp=time_ms, payload=text, tags=set(tags))


class TaggedActorTsSubject(ActorTsSubject):
    """Layout `actor-ts` with its optional events-by-tag table."""

    tables = (*_ACTOR_TS_TABLES, _EVENTS_BY_TAG)

    def write(self, row: Row) -> None:
        super().write(row)
        pid, nr, _, tags, time_ms = row
        for tag in tags:
            self.insert(
                "events_by_tag", tag=tag, timestamp=time_ms, persistence_id=pid, sequence_nr=nr
            )


class PekkoSubject(CassandraSubject):
    """Layout `pekko-cassandra`, with the columns that are read.

    Events are placed as if written two at a time, so that some are in the partition after theirs.
    """

    layout, events, tables = "pekko-cassandra", "messages", _PEKKO_TABLES
    tag_order = False
    farthest_ms = 2**43  # a timeuuid begins in 1582
    bucket_ms = HOUR_MS

    def compact(self, pid: str, last: int) -> None:
        self._raise_to("metadata", "deleted_to", pid, last)
        super().compact(pid, last)

    def write(self, row: Row) -> None:
        pid, nr, payload, tags, time_ms = row
        # The driver counts in floats, and the server rounds towards 1970: aim at the middle.
        time = uuid_from_time((time_ms + copysign(0.5, time_ms)) / 1_000)
        key = {"persistence_id": pid, "sequence_nr": nr, "timestamp": time}
        partition = (nr + nr % 2 - 1) // self.table.partition_size
        self.insert("messages", **key, partition_nr=partition, event=payload, tags=set(tags))
        bucket = time_ms - time_ms % self.bucket_ms
        for tag in tags:
            self.insert("tag_views", **key, tag_name=tag, timebucket=bucket, tag_pid_sequence_nr=nr)


SUBJECTS: Mapping[str, type[CassandraSubject]] = {
    "bridge": BridgeSubject,
    "actor-ts": ActorTsSubject,
    "actor-ts-by-tag": TaggedActorTsSubject,
    "pekko": PekkoSubject,
}
