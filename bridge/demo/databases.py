"""Create, write, poll and remove the demo's journal."""

import os
import sqlite3
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import dataclass
from typing import Any, Protocol

from bridge.clock import wall_clock_ms
from bridge.core.model.rows import RowKey
from bridge.demo.scenario import TAG, Deposit
from bridge.drivers.extras import require_driver
from bridge.drivers.url_parts import scheme_of, with_scheme
from bridge.errors import ConfigError
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.own_schema import own_schema_name
from bridge.journals.sqlite.db.connection import database_errors, path_of

__all__ = ["BEGINNING", "DemoDatabase", "open_database"]

Cursor = tuple[int, str, int]
"""Timestamp, persistence id and sequence number of the last event seen."""

BEGINNING: Cursor = (0, "", 0)

_LOCK_WAIT_S = 30.0
_SIDE_FILES = ("", "-wal", "-shm", "-journal")


@dataclass(frozen=True, slots=True)
class DemoDialect:
    """The SQL that differs between databases.

    Attributes:
        name: the display name.
        mark: the parameter placeholder.
        prefix: the prefix of table names.
        begin: the statement that opens a transaction.
        serialize: a statement that locks out other writers until the transaction ends; None if
            `begin` already does.
    """

    name: str
    mark: str
    prefix: str
    begin: str
    serialize: str | None


class DemoSession:
    """A connection, used by one thread."""

    def __init__(
        self, conn: Any, dialect: DemoDialect, errors: Callable[[str], AbstractContextManager[None]]
    ) -> None:
        self._conn = conn
        self._dialect = dialect
        self._errors = errors

    def append(self, key: RowKey, payload: str, work: Callable[[], object], *, fair: bool) -> int:
        """Append as an application does: take the timestamp, work, commit. Return the timestamp.

        Args:
            work: simulates the time that the application needs before it commits.
            fair: work first, and take the timestamp while other writers are locked out.
        """
        with self._errors("appending"):
            if fair:
                work()
                return self._commit(key, payload, None, None)
            timestamp_ms = wall_clock_ms()
            if self._dialect.serialize is None:
                # Transactions exclude each other here, so applications do not work inside them.
                work()
                return self._commit(key, payload, timestamp_ms, None)
            return self._commit(key, payload, timestamp_ms, work)

    def after(self, cursor: Cursor) -> list[Deposit]:
        """Return the events after a timestamp cursor."""
        return self._select("after", (TAG, *cursor))

    def everything(self) -> list[Deposit]:
        """Return the whole journal, by entity and sequence number."""
        return self._select("everything", ())

    def create(self) -> None:
        """Create the tables."""
        with self._errors("creating the journal"):
            for name in ("create_events", "create_tags"):
                self._conn.execute(self._sql(name))

    def execute(self, statement: str) -> None:
        """Execute a database-specific statement."""
        with self._errors("preparing the journal"):
            self._conn.execute(statement)

    def close(self) -> None:
        """Close the connection, rolling back an open transaction."""
        self._conn.close()

    def _commit(
        self, key: RowKey, payload: str, timestamp_ms: int | None, work: Callable[[], object] | None
    ) -> int:
        self._conn.execute(self._dialect.begin)
        if timestamp_ms is None:
            if self._dialect.serialize is not None:
                self._conn.execute(self._dialect.serialize)
            timestamp_ms = wall_clock_ms()
        self._conn.execute(self._sql("append_event"), (*key, payload, TAG, timestamp_ms))
        self._conn.execute(self._sql("append_tag"), (*key, TAG, timestamp_ms))
        if work is not None:
            work()
        self._conn.execute("COMMIT")
        return timestamp_ms

    def _select(self, name: str, parameters: tuple[object, ...]) -> list[Deposit]:
        with self._errors("reading"):
            found = self._conn.execute(self._sql(name), parameters).fetchall()
        return [Deposit._make(row) for row in found]

    def _sql(self, name: str) -> str:
        text = named_statements(__package__, "journal")[name]
        return text.format(prefix=self._dialect.prefix, mark=self._dialect.mark)


class DemoDatabase(Protocol):
    """The database that holds the demo's journal."""

    name: str
    """The display name."""

    config: Mapping[str, Any]
    """The journal's section of the configuration."""

    leftovers: str
    """Names the objects to remove by hand if the cleanup fails."""

    def create(self) -> None:
        """Create an empty journal. Fails if it already exists."""

    def connect(self) -> DemoSession:
        """Open a new connection."""

    def remove(self) -> None:
        """Remove only the objects that `create` and bridge have created for this journal."""


class SqliteDatabase:
    """A new file, which is removed afterwards."""

    name = "SQLite"

    def __init__(self, url: str) -> None:
        self._path = path_of(url)
        self._created = False
        self.config: Mapping[str, Any] = {"url": url, "layout": "actor-ts"}
        self.leftovers = f"file {self._path}"

    def create(self) -> None:
        self._created = self._create_file()
        with closing(self.connect()) as session:
            session.execute("PRAGMA journal_mode = WAL")
            session.create()

    def connect(self) -> DemoSession:
        with database_errors(f"opening {self._path}"):
            conn = sqlite3.connect(self._path, timeout=_LOCK_WAIT_S, isolation_level=None)
            conn.execute("PRAGMA synchronous = NORMAL")
        dialect = DemoDialect(self.name, "?", "", "BEGIN IMMEDIATE", None)
        return DemoSession(conn, dialect, lambda doing: database_errors(f"{doing} in {self._path}"))

    def remove(self) -> None:
        for ending in _SIDE_FILES if self._created else ():
            with suppress(FileNotFoundError):
                os.remove(self._path + ending)

    def _create_file(self) -> bool:
        try:
            with open(self._path, "x"):
                return True
        except FileExistsError:
            raise ConfigError(
                f"{self._path} exists: the demo creates a new file and removes it afterwards",
                "give the path of a file that does not exist",
            ) from None
        except OSError as e:
            raise ConfigError(
                f"{self._path} cannot be created: {e.strerror}", "give another path"
            ) from None


class PostgresDatabase:
    """A new schema, which is dropped afterwards with all its contents and with bridge's own."""

    name = "PostgreSQL"

    def __init__(self, url: str, schema: str) -> None:
        self._url = url
        self._schema = schema
        self._created = False
        self.config: Mapping[str, Any] = {"url": url, "layout": "actor-ts", "schema": schema}
        self._schemas = f"{schema}, {own_schema_name(schema, 'events')}"
        self.leftovers = f"schema {schema} (DROP SCHEMA IF EXISTS {self._schemas} CASCADE)"

    def create(self) -> None:
        with closing(self.connect()) as session:
            session.execute(f"CREATE SCHEMA {self._schema}")
            self._created = True
            session.create()

    def connect(self) -> DemoSession:
        from bridge.journals.postgres.db.connection import connect, database_errors  # noqa: PLC0415 - an extra

        serialize = f"LOCK TABLE {self._schema}.events IN SHARE ROW EXCLUSIVE MODE"
        dialect = DemoDialect(self.name, "%s", f"{self._schema}.", "BEGIN", serialize)
        conn = connect(self._url, "bridge demo")
        return DemoSession(
            conn, dialect, lambda doing: database_errors(f"{doing} in {self._schema}")
        )

    def remove(self) -> None:
        if not self._created:
            return
        with closing(self.connect()) as session:
            limit = f"SET LOCAL lock_timeout = {int(_LOCK_WAIT_S * 1000)}"
            session.execute(f"{limit}; DROP SCHEMA IF EXISTS {self._schemas} CASCADE")


def open_database(url: str, run: str) -> DemoDatabase:
    """Return the database for a URL, without connecting.

    Args:
        run: the unique name of this run, used for the schema.

    Raises:
        ConfigError: the URL's scheme is not supported.
        SetupError: its driver is not installed.
    """
    scheme = scheme_of(url).partition("+")[0]
    if scheme == "sqlite":
        return SqliteDatabase(url)
    if scheme in {"postgresql", "postgres"}:
        require_driver("psycopg", "postgres")
        return PostgresDatabase(with_scheme(url, "postgresql"), run.replace("-", "_"))
    raise ConfigError(
        f"--journal: the demo does not support {scheme or 'this URL'}",
        "give postgresql://user@host/database or sqlite:////path/of/a/new/file",
    )
