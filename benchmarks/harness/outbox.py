"""The application's table and its rows: a plain outbox table, or events with sequence numbers."""

import random
import sqlite3
import sys
import time
import uuid
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import batched
from typing import Any, ClassVar

import psycopg

from tests.services.mysql import connect_mysql

__all__ = [
    "LAYOUT",
    "PlainOutbox",
    "SingleRowOutbox",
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

_POSTGRES_LOOP = """DO $$ BEGIN
  FOR n IN {first} .. {last} BY {step} LOOP {insert}; COMMIT; END LOOP;
END $$"""
_MYSQL_LOOP = """CREATE PROCEDURE fill(n bigint, last bigint, step int)
WHILE n <= last DO {insert}; SET n = n + step; END WHILE"""
_MYSQL_DURABILITY = "SET GLOBAL sync_binlog = {0}, GLOBAL innodb_flush_log_at_trx_commit = {0}"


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

    def write_backlog(self, url: str, numbers: range) -> None:
        """Insert the rows with these numbers, as fast as possible."""
        fill(url, self, numbers)


@dataclass(frozen=True)
class PlainOutbox(Workload):
    """Rows of the outbox table in Debezium's manual, which has no sequence number and no time.

    By default each row has a new key, so that no cache of keys helps.
    """

    table: ClassVar[str] = "outbox"
    layout: ClassVar[str] = "debezium-outbox"
    routed: ClassVar[tuple[str, str, str]] = ("id", "aggregateid", "aggregatetype")

    entities: int = sys.maxsize

    def prepare(self, url: str) -> None:
        types = ("uuid", "jsonb") if url.startswith("postgresql") else ("char(36)", "json")
        with open_cursor(url) as cursor:
            for table in self.tables:
                cursor.execute(_CREATE_PLAIN.format(table=table, uuid=types[0], json=types[1]))

    @property
    def tables(self) -> list[str]:
        """Each statement writes to any one of them."""
        return [self.table]

    def payload(self, number: int) -> str:
        """Return a row's JSON document, whose start `row_number` can read."""
        return payload_of(number)

    def insert(self, numbers: Iterable[int]) -> str:
        tags = self.tags
        rows = (
            f"('{uuid.uuid4()}','{tags[n % self.topics]}','order-{n % self.entities}','Placed',"
            f"'{self.payload(n)}')"
            for n in numbers
        )
        columns = "id, aggregatetype, aggregateid, type, payload"
        return f"INSERT INTO {random.choice(self.tables)} ({columns}) VALUES {','.join(rows)}"


@dataclass(frozen=True)
class SingleRowOutbox(PlainOutbox):
    """The plain table with one row in each transaction, which is what applications write.

    The server runs the loop, and does not wait for its disk meanwhile.
    """

    def write_backlog(self, url: str, numbers: range) -> None:
        shares = [numbers[writer::_FILL_WRITERS] for writer in range(_FILL_WRITERS)]
        if url.startswith("postgresql"):
            _run_at_once(url, map(self._postgres_loop, shares))
            return
        with open_cursor(url) as cursor:
            cursor.execute("SET sql_log_bin = 0")  # the publishers get nothing but the rows
            cursor.execute(_MYSQL_LOOP.format(insert=self._insert_of_n("UUID()", "{}")))
            cursor.execute(_MYSQL_DURABILITY.format(0))
            _run_at_once(url, ([f"CALL fill({s[0]}, {s[-1]}, {s.step})"] for s in shares))
            cursor.execute(_MYSQL_DURABILITY.format(1))

    def _postgres_loop(self, numbers: range) -> list[str]:
        insert = self._insert_of_n("gen_random_uuid()", "{}::jsonb")
        loop = _POSTGRES_LOOP.format(
            first=numbers[0], last=numbers[-1], step=numbers.step, insert=insert
        )
        return ["SET synchronous_commit = off", loop]

    def _insert_of_n(self, new_id: str, as_json: str) -> str:
        """Return the statement for the row whose number is in the variable `n`."""
        start, _, end = _PAYLOAD.partition("%09d")
        payload = as_json.format(f"CONCAT('{start}', LPAD(CONCAT(n), 9, '0'), '{end}')")
        tag, key = f"CONCAT('orders', n % {self.topics})", f"CONCAT('order-', n % {self.entities})"
        return f"INSERT INTO {self.table} VALUES ({new_id}, {tag}, {key}, 'Placed', {payload})"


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

    def inserts(writer: int) -> Iterator[str]:
        own = (n for n in numbers if n % workload.entities % _FILL_WRITERS == writer)
        return map(workload.insert, batched(own, _FILL_TRANSACTION_ROWS, strict=False))

    _run_at_once(url, map(inserts, range(_FILL_WRITERS)))


def _run_at_once(url: str, writers: Iterable[Iterable[str]]) -> None:
    """Run the statements of each writer in a session of its own."""

    def run(statements: Iterable[str]) -> None:
        with open_cursor(url) as cursor:
            for statement in statements:
                cursor.execute(statement)

    with ThreadPoolExecutor(_FILL_WRITERS) as pool:
        list(pool.map(run, writers))
