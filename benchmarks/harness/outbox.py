"""The application's table and its rows: a plain outbox table, or events with sequence numbers."""

import random
import sqlite3
import time
import uuid
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any, ClassVar

import psycopg

from tests.services.mysql import connect_mysql

__all__ = [
    "LAYOUT",
    "PlainOutbox",
    "TimedOutbox",
    "Workload",
    "create_table",
    "fill",
    "open_cursor",
    "payload_of",
    "row_number",
]

LAYOUT = "actor-ts"

_CREATE = """CREATE TABLE events (persistence_id varchar(255) NOT NULL,
  sequence_nr bigint NOT NULL, payload text, tags text, timestamp bigint NOT NULL,
  PRIMARY KEY (persistence_id, sequence_nr))"""
_CREATE_PLAIN = """CREATE TABLE {table} (id {uuid} PRIMARY KEY, aggregatetype varchar(255) NOT NULL,
  aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload {json})"""
_PAYLOAD_BYTES = 200
_PAYLOAD = '{"row":"%09d","note":"' + "x" * (_PAYLOAD_BYTES - 29) + '"}'
_NUMBER = slice(8, 18)
"""With one of its quotes: jsonb prints a space before them."""
_FILL_TRANSACTION_ROWS = 1_000
_FILL_WRITERS = 2


@dataclass(frozen=True)
class Workload:
    """Events with sequence numbers, which go round the entities and the tags.

    Attributes:
        layout: bridge's name for the table's columns.
        routed: the columns with the event id, the key and the topic, for Debezium.
        topics: number of tags; each has a topic.
        partitions: of each topic.
    """

    table: ClassVar[str] = "events"
    layout: ClassVar[str] = LAYOUT
    routed: ClassVar[tuple[str, str, str]] = ("sequence_nr", "persistence_id", "tags")

    entities: int = 20_000
    topics: int = 1
    partitions: int = 6

    @property
    def tags(self) -> list[str]:
        """The tags of all rows."""
        return [f"orders{number}" for number in range(self.topics)]

    def prepare(self, url: str) -> None:
        """Create any tables beside that of `create_table`."""

    def insert(self, numbers: Iterable[int]) -> str:
        """Return one statement that inserts the rows with these numbers, in any SQL dialect."""
        tags, entities, now_ms = self.tags, self.entities, time.time_ns() // 1_000_000
        rows = (
            f"('order-{n % entities}',{n // entities + 1},'{payload_of(n)}',"
            f"'{tags[n % self.topics]}',{now_ms})"
            for n in numbers
        )
        columns = "persistence_id, sequence_nr, payload, tags, timestamp"
        return f"INSERT INTO events ({columns}) VALUES {','.join(rows)}"


@dataclass(frozen=True)
class PlainOutbox(Workload):
    """Rows of the outbox table in Debezium's manual, which has no sequence number and no time."""

    table: ClassVar[str] = "outbox"
    layout: ClassVar[str] = "debezium-outbox"
    routed: ClassVar[tuple[str, str, str]] = ("id", "aggregateid", "aggregatetype")

    def prepare(self, url: str) -> None:
        types = ("uuid", "jsonb") if url.startswith("postgresql") else ("char(36)", "json")
        with open_cursor(url) as cursor:
            for table in self.tables:
                cursor.execute(_CREATE_PLAIN.format(table=table, uuid=types[0], json=types[1]))

    @property
    def tables(self) -> list[str]:
        """Each statement writes to any one of them."""
        return [self.table]

    def insert(self, numbers: Iterable[int]) -> str:
        tags = self.tags
        rows = (
            f"('{uuid.uuid4()}','{tags[n % self.topics]}','order-{n % self.entities}','Placed',"
            f"'{payload_of(n)}')"
            for n in numbers
        )
        columns = "id, aggregatetype, aggregateid, type, payload"
        return f"INSERT INTO {random.choice(self.tables)} ({columns}) VALUES {','.join(rows)}"


@dataclass(frozen=True)
class TimedOutbox(PlainOutbox):
    """The plain table with an indexed time, by which a clean-up keeps young rows."""

    def prepare(self, url: str) -> None:
        super().prepare(url)
        kind = "timestamptz" if url.startswith("postgresql") else "timestamp"
        with open_cursor(url) as cursor:
            cursor.execute(f"ALTER TABLE outbox ADD created_at {kind} NOT NULL DEFAULT now()")
            cursor.execute("CREATE INDEX outbox_age ON outbox (created_at)")


def payload_of(number: int) -> str:
    """Return the payload of the row with this number."""
    return _PAYLOAD % number


def row_number(payload: bytes) -> int:
    """Return the number of the row that has this payload."""
    return int(payload[_NUMBER].strip(b'"'))


@contextmanager
def open_cursor(url: str) -> Iterator[Any]:
    """Connect in autocommit mode, so that each statement is a transaction."""
    connection: Any
    if url.startswith("postgresql"):
        connection = psycopg.connect(url, autocommit=True)
    elif url.startswith("mysql"):
        connection = connect_mysql(url)
    else:
        connection = sqlite3.connect(url.removeprefix("sqlite:///"), isolation_level=None)
        connection.execute("PRAGMA journal_mode = wal")
    with closing(connection):
        yield connection.cursor()


def create_table(url: str) -> None:
    """Create the empty table."""
    with open_cursor(url) as cursor:
        cursor.execute(_CREATE)


def fill(url: str, workload: Workload, numbers: range) -> None:
    """Insert rows in transactions of 1,000. Each entity has one writer, which keeps its order."""

    def write(writer: int) -> None:
        own = [n for n in numbers if n % workload.entities % _FILL_WRITERS == writer]
        with open_cursor(url) as cursor:
            for start in range(0, len(own), _FILL_TRANSACTION_ROWS):
                cursor.execute(workload.insert(own[start : start + _FILL_TRANSACTION_ROWS]))

    with ThreadPoolExecutor(_FILL_WRITERS) as pool:
        list(pool.map(write, range(_FILL_WRITERS)))
