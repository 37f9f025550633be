"""A journal on MariaDB or MySQL for tests."""

from typing import Any

import pytest

from bridge.journals.mysql.binlog.factory import FACTORIES, OUTBOX_FACTORIES
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.gaps import MysqlDatabase
from bridge.journals.mysql.polling.journal import open_mysql
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.shared.factories import SqlTarget
from bridge.migrations.mysql import migrate
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import APP, NAME, WIDE
from tests.journals.sql_writing import SqlWriting, actor_ts_values, bridge_values
from tests.services.mysql import connect_mysql

__all__ = [
    "ACTOR_TS",
    "ACTOR_TS_LOG",
    "BRIDGE",
    "BRIDGE_LOG",
    "ON_MARIADB",
    "ON_MYSQL",
    "Client",
    "MysqlSubject",
]

ON_MARIADB = pytest.mark.parametrize("mysql_product", ["mariadb"])
ON_MYSQL = pytest.mark.parametrize("mysql_product", [pytest.param("mysql", marks=pytest.mark.slow)])

BRIDGE = MysqlTable("bridge", None, "bridge_events")
ACTOR_TS = MysqlTable("actor-ts", "outbox", "events")
BRIDGE_LOG = MysqlTable("bridge", None, "bridge_events", reader=(APP, NAME))
ACTOR_TS_LOG = MysqlTable("actor-ts", None, "events", reader=(APP, NAME))

ACTOR_TS_TABLE = """CREATE TABLE events (
  persistence_id VARCHAR(255) NOT NULL, sequence_nr BIGINT NOT NULL, payload LONGTEXT, tags TEXT,
  timestamp BIGINT NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"""

_INSERT = {
    "bridge": "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags,"
    " timestamp_ms) VALUES (%s, %s, %s, %s, %s, %s)",
    "actor-ts": "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp)"
    " VALUES (%s, %s, %s, %s, %s)",
}


class Client:
    """An application's session in autocommit."""

    def __init__(self, url: str) -> None:
        self._connection = connect_mysql(url)
        (self.id,) = self.execute("SELECT CONNECTION_ID()")[0]

    def execute(self, statement: str, params: Any = ()) -> tuple[tuple[Any, ...], ...]:
        """Execute a statement and return its rows."""
        with self._connection.cursor() as cursor:
            cursor.execute(statement, params)
            return tuple(cursor.fetchall())

    def close(self) -> None:
        """Close the session; an open transaction is rolled back."""
        self._connection.close()


class MysqlSubject(ForeignSubject):
    """A database with an empty journal, not installed yet."""

    def __init__(self, url: str, table: MysqlTable) -> None:
        super().__init__()
        self.app = APP
        self.url = url
        self.table = table
        if table.layout_name == "actor-ts":
            self.run(ACTOR_TS_TABLE)

    def run(self, statement: str, *params: object) -> tuple[tuple[Any, ...], ...]:
        """Execute a statement in its own session."""
        client = Client(self.url)
        try:
            return client.execute(statement, params)
        finally:
            client.close()

    def rows_examined(self) -> int:
        """Return the number of rows that the whole server has read since it started."""
        return sum(int(rows) for _, rows in self.run("SHOW GLOBAL STATUS LIKE 'Handler_read%%'"))

    def installer(self, start: str = "beginning") -> MysqlInstaller:
        """Return the installer of `bridge init`."""
        return MysqlInstaller(SqlTarget((APP, NAME), self.url, self.table, start), migrate)

    def database(self, limits: PageLimits = WIDE) -> MysqlDatabase:
        return MysqlDatabase(SqlTarget((APP, NAME), self.url, self.table), ReaderOptions(limits))

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        if self.table.reader is not None:
            factories = OUTBOX_FACTORIES if self.table.is_unnumbered else FACTORIES
            return factories.new_reader(
                SqlTarget((self.app, NAME), self.url, self.table, start), ReaderOptions(limits)
            )
        return open_mysql(
            SqlTarget((self.app, NAME), self.url, self.table, start), ReaderOptions(limits)
        )

    def begin(self) -> SqlWriting:
        values = bridge_values if self.table.layout_name == "bridge" else actor_ts_values
        return SqlWriting(Client(self.url), _INSERT[self.table.layout_name], values)

    def save_copy(self) -> None:
        self.run("CREATE TABLE saved_state AS SELECT * FROM bridge_state")

    def restore_copy(self) -> None:
        """A restored volume keeps the server's identity; it only lacks the later writes."""
        self.run("DELETE FROM bridge_state")
        self.run("INSERT INTO bridge_state SELECT * FROM saved_state")
