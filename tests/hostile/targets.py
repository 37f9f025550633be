"""The journals that the hostile run writes to: tables, writer privileges and appends."""

import time
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from typing import Any, Protocol

import psycopg
from psycopg import sql
from psycopg.conninfo import make_conninfo

from tests.hostile.events import Event, EventId
from tests.hostile.plans import Ending, Plan

__all__ = [
    "ACTOR_TS_COLUMNS",
    "ACTOR_TS_OUTBOX",
    "ACTOR_TS_WAL",
    "BRIDGE",
    "BRIDGE_GAPS",
    "BRIDGE_WAL",
    "COUNTED",
    "GENERIC",
    "UNNUMBERED_WAL",
    "Connection",
    "HostileTarget",
    "StoredJournal",
    "Target",
]

Connection = psycopg.Connection[tuple[Any, ...]]

_FOREIGN_TABLES = (
    "CREATE TABLE events (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
    "payload text NOT NULL, tags text, timestamp bigint NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr))",
    "CREATE TABLE events_tags (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
    "tag text NOT NULL, timestamp bigint NOT NULL, "
    "PRIMARY KEY (tag, timestamp, persistence_id, sequence_nr))",
    "CREATE TABLE events_meta (persistence_id text PRIMARY KEY, deleted_to bigint NOT NULL)",
)
_BRIDGE_PRIVILEGES = (
    "GRANT SELECT, INSERT ON bridge_events TO {role}",
    "GRANT USAGE ON SEQUENCE bridge_events_ordering_seq TO {role}",
)


class StoredJournal(Protocol):
    """The journal interface that a stage needs; `Target` documents the methods."""

    @property
    def name(self) -> str: ...
    @property
    def journal(self) -> Mapping[str, Any]: ...
    def address(self, url: str) -> str: ...
    def stored(self, url: str) -> dict[EventId, tuple[tuple[str, ...], bytes]]: ...


class HostileTarget(StoredJournal, Protocol):
    """The additional interface that transactional writers need."""

    def possible(self, plan: Plan) -> Plan: ...
    def connect(self, url: str) -> Any: ...
    def begin(self, connection: Any, plan: Plan, name: str) -> None: ...
    def prepare(self, connection: Any, name: str) -> None: ...
    def end(self, connection: Any, ending: Ending, name: str) -> None: ...
    def writer(self, admin_url: str) -> AbstractContextManager[str]: ...
    def grant(self, admin_url: str, writer_url: str) -> None: ...
    def append(self, connection: Any, events: Sequence[Event]) -> None: ...
    def head(self, connection: Any, persistence_id: str) -> EventId | None: ...


@dataclass(frozen=True)
class Target:
    """One layout and how an application writes to it; the writer is never a privileged role.

    Attributes:
        name: for test ids.
        journal: keys of the journal's section in the configuration, without `url`.
        table: the journal's table.
        foreign_tables: DDL that the writer's own role runs before `bridge init`.
        privileges: grants to the writer's role after `bridge init`.
        insert: statements of an append, each executed for every event.
        scheme: of the URL in the configuration; None: that of the server's own.
    """

    name: str
    journal: Mapping[str, Any]
    table: str
    foreign_tables: Sequence[str] = ()
    privileges: Sequence[str] = ()
    insert: Sequence[str] = ()
    scheme: str | None = None

    def address(self, url: str) -> str:
        """Return the database's URL as written in the configuration."""
        scheme, rest = url.split("://", 1)
        return f"{self.scheme or scheme}://{rest}"

    def possible(self, plan: Plan) -> Plan:
        """Return the plan unchanged: PostgreSQL supports all of it."""
        return plan

    def connect(self, url: str) -> Connection:
        """A writer's connection, in autocommit."""
        return psycopg.connect(url, autocommit=True)

    def begin(self, connection: Connection, plan: Plan, name: str) -> None:
        """Begin a transaction that will end as planned; `name` is for a two-phase one."""
        del name  # only needed when the transaction is prepared
        connection.execute("BEGIN")
        if plan.asynchronous:
            connection.execute("SET LOCAL synchronous_commit = off")
        if plan.early_xid:
            connection.execute("SELECT pg_current_xact_id()")

    def prepare(self, connection: Connection, name: str) -> None:
        """First phase."""
        connection.execute(sql.SQL("PREPARE TRANSACTION {}").format(sql.Literal(name)))

    def end(self, connection: Connection, ending: Ending, name: str) -> None:
        """Commit or roll back, in the second phase if there was a first."""
        which = sql.SQL(" {}").format(sql.Literal(name)) if ending.prepared else sql.SQL("")
        connection.execute(sql.SQL(ending.upper()) + which)

    @contextmanager
    def writer(self, admin_url: str) -> Iterator[str]:
        """Yield the URL of a new unprivileged role that owns the foreign tables, if any."""
        role = f"writer_{uuid.uuid4().hex[:12]}"
        self._as_admin(admin_url, role, [f"CREATE ROLE {{role}} LOGIN PASSWORD '{role}'"])
        self._as_admin(admin_url, role, ["GRANT CREATE ON SCHEMA public TO {role}"])
        try:
            url = make_conninfo(admin_url, user=role, password=role)
            with psycopg.connect(url, autocommit=True) as connection:
                for statement in self.foreign_tables:
                    connection.execute(statement)
            self._as_admin(admin_url, role, ["REVOKE CREATE ON SCHEMA public FROM {role}"])
            yield url
        finally:
            self._as_admin(admin_url, role, ["DROP OWNED BY {role} CASCADE", "DROP ROLE {role}"])

    def grant(self, admin_url: str, writer_url: str) -> None:
        """Let the writer append to tables that `bridge init` created."""
        role = psycopg.conninfo.conninfo_to_dict(writer_url)["user"]
        self._as_admin(admin_url, str(role), self.privileges)

    def append(self, connection: Connection, events: Sequence[Event]) -> None:
        """Insert events in the open transaction, all with one time, taken before the commit."""
        now = time.time_ns() // 1_000_000
        with connection.cursor() as cursor:
            for statement in self.insert:
                cursor.executemany(statement, [_parameters(e, now) for e in events])

    def head(self, connection: Connection, persistence_id: str) -> EventId | None:
        """The last event of an entity that this connection can see."""
        statement = sql.SQL("SELECT max(sequence_nr) FROM {} WHERE persistence_id = %s").format(
            sql.Identifier(self.table)
        )
        row = connection.execute(statement, [persistence_id]).fetchone()
        return EventId(persistence_id, row[0]) if row is not None and row[0] else None

    def stored(self, url: str) -> dict[EventId, tuple[tuple[str, ...], bytes]]:
        """Everything that is in the journal: event to tags and payload."""
        statement = sql.SQL("SELECT persistence_id, sequence_nr, tags, payload FROM {}").format(
            sql.Identifier(self.table)
        )
        with psycopg.connect(url) as connection:
            return {
                EventId(pid, number): (_tags(tags), _payload(payload))
                for pid, number, tags, payload in connection.execute(statement)
            }

    def _as_admin(self, url: str, role: str, statements: Iterable[str]) -> None:
        with psycopg.connect(url, autocommit=True) as connection:
            for statement in statements:
                connection.execute(statement.format(role=role))


def _parameters(event: Event, timestamp_ms: int) -> dict[str, Any]:
    return {
        "pid": event.id.persistence_id,
        "seq": event.id.sequence_nr,
        "payload": event.payload,
        "text": event.payload.decode(),
        "tags": list(event.tags),
        "joined": ",".join(event.tags) or None,
        "timestamp": timestamp_ms,
    }


def _tags(stored: list[str] | str | None) -> tuple[str, ...]:
    return tuple(stored.split(",")) if isinstance(stored, str) else tuple(stored or ())


def _payload(stored: bytes | str) -> bytes:
    return stored.encode() if isinstance(stored, str) else bytes(stored)


BRIDGE = Target(
    name="bridge",
    journal={"layout": "bridge"},
    table="bridge_events",
    privileges=_BRIDGE_PRIVILEGES,
    insert=(
        "INSERT INTO bridge_events "
        "(persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms) "
        "VALUES (%(pid)s, %(seq)s, 'happened', %(payload)b, %(tags)s, %(timestamp)s)",
    ),
)
BRIDGE_WAL = replace(BRIDGE, name="bridge-wal", journal={"layout": "bridge", "ordering": "wal"})
BRIDGE_GAPS = replace(BRIDGE, name="bridge-gaps", journal={"layout": "bridge", "ordering": "gaps"})
COUNTED = replace(
    BRIDGE,
    name="counted",
    journal={"layout": "bridge", "ordering": "counter"},
    privileges=(
        "GRANT SELECT, INSERT ON bridge_events TO {role}",
        "GRANT SELECT, UPDATE ON bridge_counter TO {role}",
    ),
    insert=(
        "WITH taken AS (UPDATE bridge_counter SET last = last + 1 RETURNING last) "
        "INSERT INTO bridge_events (ordering, persistence_id, sequence_nr, event_type, "
        "content_type, payload, tags, metadata, timestamp_ms) "
        "SELECT last, %(pid)s, %(seq)s, 'happened', 'application/json', %(payload)b, %(tags)s, "
        "'{}', %(timestamp)s FROM taken",
    ),
)
GENERIC = replace(
    BRIDGE,
    name="generic",
    scheme="generic+postgresql+psycopg",
    insert=(
        "INSERT INTO bridge_events "
        "(persistence_id, sequence_nr, event_type, content_type, payload, tags, metadata, "
        "timestamp_ms) VALUES (%(pid)s, %(seq)s, 'happened', 'application/json', %(payload)b, "
        "%(tags)s, '{}', %(timestamp)s)",
    ),
)
_ACTOR_TS_INSERT = (
    "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp) "
    "VALUES (%(pid)s, %(seq)s, %(text)s, %(joined)s, %(timestamp)s)",
    "INSERT INTO events_tags (persistence_id, sequence_nr, tag, timestamp) "
    "SELECT %(pid)s, %(seq)s, unnest(%(tags)s::text[]), %(timestamp)s",
)
ACTOR_TS_OUTBOX, ACTOR_TS_COLUMNS, ACTOR_TS_WAL = (
    Target(
        name=f"actor-ts-{how}",
        journal={"layout": "actor-ts", key: how},
        table="events",
        foreign_tables=_FOREIGN_TABLES,
        insert=_ACTOR_TS_INSERT,
    )
    for key, how in (("install", "outbox"), ("install", "columns"), ("ordering", "wal"))
)
UNNUMBERED_WAL = replace(
    ACTOR_TS_WAL,
    name="unnumbered-wal",
    journal={
        "layout": "actor-ts",
        "table": "outbox",
        "ordering": "wal",
        "columns": {"sequence_nr": False, "event_id": "sequence_nr"},
    },
    foreign_tables=(*_FOREIGN_TABLES, "CREATE TABLE outbox (LIKE events)"),
    insert=(
        *_ACTOR_TS_INSERT,
        _ACTOR_TS_INSERT[0].replace("events", "outbox"),
        "DELETE FROM outbox WHERE persistence_id = %(pid)s AND sequence_nr %% 2 = 0",
    ),
)
"""An outbox beside the writers' own table. Every other row is deleted in its own transaction."""
