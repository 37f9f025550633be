"""The journals that the hostile run writes to on MariaDB or MySQL."""

import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlsplit, urlunsplit

from tests.hostile.plans import Ending, Plan
from tests.hostile.text_tags import TextTagsTarget
from tests.services.mysql import connect_mysql

__all__ = [
    "MYSQL_ACTOR_TS",
    "MYSQL_BINLOG",
    "MYSQL_BRIDGE",
    "MYSQL_BRIDGE_BINLOG",
    "MYSQL_UNNUMBERED_BINLOG",
    "MysqlTarget",
]

_FOREIGN_TABLES = (
    "CREATE TABLE events (persistence_id VARCHAR(255) NOT NULL, sequence_nr BIGINT NOT NULL, "
    "payload LONGTEXT NOT NULL, tags TEXT, timestamp BIGINT NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr))",
    "CREATE TABLE events_meta (persistence_id VARCHAR(255) PRIMARY KEY, deleted_to BIGINT)",
)


class _Connection:
    """A session in autocommit, with psycopg's way of executing."""

    def __init__(self, url: str) -> None:
        self._connection = connect_mysql(url)
        self.is_mariadb = "MariaDB" in self.execute("SELECT VERSION()")[0][0]

    def execute(self, statement: str, params: Any = None) -> tuple[tuple[Any, ...], ...]:
        with self._connection.cursor() as cursor:
            cursor.execute(statement, params)
            return tuple(cursor.fetchall())

    def insert(self, statement: str, rows: Sequence[Mapping[str, Any]]) -> None:
        """Insert all rows with one statement; several statements are separated by semicolons."""
        with self._connection.cursor() as cursor:
            for one in statement.split(";"):
                cursor.executemany(one, rows)

    def close(self) -> None:
        self._connection.close()


@dataclass(frozen=True)
class MysqlTarget(TextTagsTarget):
    """A layout on either server."""

    product: str = "mariadb"

    def on(self, product: str) -> MysqlTarget:
        """Return this target for one server product: ``mariadb`` or ``mysql``."""
        return replace(self, name=f"{product}-{self.name}", product=product)

    @property
    def logged(self) -> bool:
        """Whether the binary log is read."""
        return self.journal.get("ordering") == "binlog"

    def possible(self, plan: Plan) -> Plan:
        """Adapt the plan: asynchronous commit is a server-wide setting here.

        Also, the binary log does not show whether a prepared transaction was committed.
        """
        if self.logged and plan.ending.prepared:
            ending = Ending.COMMIT if plan.ending.commits else Ending.ROLLBACK
            plan = replace(plan, ending=ending)
        return replace(plan, asynchronous=False)

    def connect(self, url: str) -> _Connection:
        return _Connection(url)

    def begin(self, connection: _Connection, plan: Plan, name: str) -> None:
        """Begin a transaction; an early one takes its snapshot early.

        MariaDB logs the rolled-back changes of a transaction that has created a temporary table. On
        MySQL, a transaction that rolls back an insert must not keep the gap lock, or writers would
        deadlock.
        """
        if not connection.is_mariadb and any(step.undone for step in plan.steps):
            connection.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        if plan.ending.prepared:
            connection.execute("XA START %s", (name,))
        else:
            snapshot = " WITH CONSISTENT SNAPSHOT" if plan.early_xid else ""
            connection.execute(f"START TRANSACTION{snapshot}")
            if self.logged:
                connection.execute("DROP TEMPORARY TABLE IF EXISTS mine")
                connection.execute("CREATE TEMPORARY TABLE mine (id INT)")

    @staticmethod
    def prepare(connection: _Connection, name: str) -> None:
        connection.execute("XA END %s", (name,))
        connection.execute("XA PREPARE %s", (name,))

    @staticmethod
    def end(connection: _Connection, ending: Ending, name: str) -> None:
        if ending.prepared:
            connection.execute(f"XA {'COMMIT' if ending.commits else 'ROLLBACK'} %s", (name,))
        else:
            connection.execute(ending.upper())

    @contextmanager
    def writer(self, admin_url: str) -> Iterator[str]:
        """Create the foreign tables, and yield the URL of a new user without privileges."""
        user = f"writer_{uuid.uuid4().hex[:12]}"
        parts = urlsplit(admin_url)
        with closing(_Connection(admin_url)) as admin:
            for statement in self.foreign_tables:
                admin.execute(statement)
            admin.execute("CREATE USER %s IDENTIFIED BY %s", (user, user))
            try:
                # The user needs some privilege in the database to connect to it.
                admin.execute(f"GRANT CREATE TEMPORARY TABLES ON * TO {user}")
                yield urlunsplit(
                    parts._replace(netloc=f"{user}:{user}@{parts.netloc.split('@')[-1]}")
                )
            finally:
                admin.execute("DROP USER %s", (user,))

    def grant(self, admin_url: str, writer_url: str) -> None:
        """Let the writer append, and nothing else."""
        with closing(_Connection(admin_url)) as admin:
            admin.execute(
                f"GRANT SELECT, INSERT ON {self.table} TO {urlsplit(writer_url).username}"
            )
            if outbox := self.journal.get("table"):
                user = urlsplit(writer_url).username
                admin.execute(f"GRANT SELECT, INSERT, DELETE ON {outbox} TO {user}")


MYSQL_BRIDGE = MysqlTarget(
    name="bridge",
    journal={"layout": "bridge"},
    table="bridge_events",
    foreign_tables=(),
    insert="INSERT INTO bridge_events "
    "(persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms) "
    "VALUES (%(pid)s, %(seq)s, 'happened', %(payload)s, %(tags)s, %(timestamp)s)",
)
MYSQL_ACTOR_TS = MysqlTarget(
    name="actor-ts",
    journal={"layout": "actor-ts"},
    table="events",
    foreign_tables=_FOREIGN_TABLES,
    insert="INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp) "
    "VALUES (%(pid)s, %(seq)s, %(text)s, %(joined)s, %(timestamp)s)",
)
MYSQL_BINLOG = replace(
    MYSQL_ACTOR_TS,
    name="binlog",
    journal={"layout": "actor-ts", "ordering": "binlog"},
)
MYSQL_BRIDGE_BINLOG = replace(
    MYSQL_BRIDGE,
    name="bridge-binlog",
    journal={"layout": "bridge", "ordering": "binlog"},
)
MYSQL_UNNUMBERED_BINLOG = replace(
    MYSQL_BINLOG,
    name="unnumbered-binlog",
    journal={
        **MYSQL_BINLOG.journal,
        "table": "outbox",
        "columns": {"sequence_nr": False, "event_id": "sequence_nr"},
    },
    foreign_tables=(*_FOREIGN_TABLES, "CREATE TABLE outbox LIKE events"),
    insert=f"{MYSQL_BINLOG.insert};{MYSQL_BINLOG.insert.replace('events', 'outbox')};"
    "DELETE FROM outbox WHERE persistence_id = %(pid)s AND sequence_nr = %(seq)s"
    " AND sequence_nr MOD 2 = 0",
)
"""An outbox beside the writers' own table. Every other row is deleted in its own transaction."""
