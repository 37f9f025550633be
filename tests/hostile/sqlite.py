"""The journals that the hostile run writes to on SQLite, where writers take turns."""

import sqlite3
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Any

from tests.hostile.plans import Ending, Plan
from tests.hostile.text_tags import TextTagsTarget

__all__ = ["SQLITE_ACTOR_TS", "SQLITE_BRIDGE"]

_TURN_LIMIT_S = 600
_BETWEEN_S = 0.2


class _Connection:
    """A session in autocommit, with psycopg's way of executing."""

    def __init__(self, url: str) -> None:
        path = url.removeprefix("sqlite:///")
        self._connection = sqlite3.connect(path, timeout=_TURN_LIMIT_S, isolation_level=None)

    def execute(self, statement: str, params: Any = ()) -> list[Any]:
        return self._connection.execute(statement.replace("%s", "?"), params).fetchall()

    def insert(self, statement: str, rows: Sequence[Mapping[str, Any]]) -> None:
        self._connection.executemany(statement, rows)

    def close(self) -> None:
        self._connection.close()


class _SqliteTarget(TextTagsTarget):
    def possible(self, plan: Plan) -> Plan:
        """Adapt the plan: SQLite has no two-phase commit."""
        return replace(plan, ending=Ending.COMMIT if plan.ending.commits else Ending.ROLLBACK)

    def connect(self, url: str) -> _Connection:
        return _Connection(url)

    def begin(self, connection: _Connection, plan: Plan, name: str) -> None:
        """Begin after a pause without writers: the relay needs the lock to write its witness."""
        del name
        time.sleep(_BETWEEN_S)
        connection.execute(f"PRAGMA synchronous = {'OFF' if plan.asynchronous else 'FULL'}")
        connection.execute("BEGIN IMMEDIATE")

    def prepare(self, connection: _Connection, name: str) -> None:
        raise NotImplementedError

    def end(self, connection: _Connection, ending: Ending, name: str) -> None:
        del name
        connection.execute(ending.upper())

    @contextmanager
    def writer(self, admin_url: str) -> Iterator[str]:
        """Create the file, with the foreign tables."""
        with closing(_Connection(admin_url)) as admin:
            for statement in ("PRAGMA journal_mode = WAL", *self.foreign_tables):
                admin.execute(statement)
        yield admin_url

    def grant(self, admin_url: str, writer_url: str) -> None:
        """Do nothing: SQLite has no privileges."""


SQLITE_BRIDGE = _SqliteTarget(
    name="sqlite-bridge",
    journal={"layout": "bridge"},
    table="bridge_events",
    foreign_tables=(),
    insert="INSERT INTO bridge_events "
    "(persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms) "
    "VALUES (:pid, :seq, 'happened', :payload, :tags, :timestamp)",
)
SQLITE_ACTOR_TS = _SqliteTarget(
    name="sqlite-actor-ts",
    journal={"layout": "actor-ts"},
    table="events",
    foreign_tables=(
        "CREATE TABLE events (persistence_id TEXT NOT NULL, sequence_nr INTEGER NOT NULL, payload "
        "TEXT, tags TEXT, timestamp INTEGER NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))",
    ),
    insert="INSERT INTO events VALUES (:pid, :seq, :text, :joined, :timestamp)",
)
