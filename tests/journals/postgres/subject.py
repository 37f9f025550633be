"""A PostgreSQL journal for tests."""

from typing import Any

import psycopg

from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import Installer, JournalReader, PageLimits
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.gaps import PostgresGaps
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.wal.factory import FACTORIES, OUTBOX_FACTORIES
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.shared.factories import SqlTarget
from bridge.migrations.postgres import migrate
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import APP, NAME
from tests.journals.sql_writing import ACTOR_TS_TABLE, SqlWriting, actor_ts_values, bridge_values

__all__ = ["OUTBOX", "PostgresSubject"]

OUTBOX = JournalTable("actor-ts", "outbox", "public", "events")

_INSERT = {
    "bridge": "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags,"
    " timestamp_ms) VALUES (%s, %s, %s, %s,"
    " ARRAY(SELECT jsonb_array_elements_text(%s::jsonb)), %s)",
    "actor-ts": "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp)"
    " VALUES (%s, %s, %s, %s, %s)",
}


class PostgresSubject(ForeignSubject):
    """A database with an empty installed journal."""

    nul_text = False

    def __init__(self, url: str, table: JournalTable, *, prepared: bool = False) -> None:
        super().__init__()
        self.app = APP
        self.url = url
        self.table = table
        self._copy: list[tuple[Any, ...]] = []
        if prepared:
            return
        if table.layout_name == "actor-ts":
            self.run(ACTOR_TS_TABLE)
        self.installer().install(None)

    def installer(self) -> Installer:
        if self.table.reader is not None:
            return WalInstaller(SqlTarget((APP, NAME), self.url, self.table))
        return PostgresInstaller(SqlTarget((APP, NAME), self.url, self.table), migrate)

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        if self.table.reader is not None:
            factories = FACTORIES if self.table.layout.sequence_nr else OUTBOX_FACTORIES
            return factories.new_reader(
                SqlTarget((self.app, NAME), self.url, self.table, start), ReaderOptions(limits)
            )
        if self.table.by_id:
            database = PostgresGaps(
                SqlTarget((self.app, NAME), self.url, self.table), ReaderOptions(limits)
            )
            return GapsJournal(database, limits, start)
        return PostgresJournal(
            SqlTarget((self.app, NAME), self.url, self.table, start), ReaderOptions(limits)
        )

    def begin(self) -> SqlWriting:
        values = bridge_values if self.table.layout_name == "bridge" else actor_ts_values
        conn = psycopg.connect(self.url, autocommit=True, prepare_threshold=None)
        return SqlWriting(conn, _INSERT[self.table.layout_name], values)

    def save_copy(self) -> None:
        with psycopg.connect(self.url) as conn:
            self._copy = conn.execute("SELECT * FROM bridge_state").fetchall()

    def restore_copy(self) -> None:
        """A restored volume keeps the server's identity; it only lacks the later writes."""
        with psycopg.connect(self.url, prepare_threshold=None) as conn:
            conn.execute("DELETE FROM bridge_state")
            conn.cursor().executemany(
                "INSERT INTO bridge_state VALUES (%s, %s, %s, %s)", self._copy
            )

    def run(self, statement: str, *params: object) -> list[tuple[Any, ...]]:
        """Execute a statement in its own session and return its rows."""
        with psycopg.connect(self.url, autocommit=True) as conn:
            found = conn.execute(statement.encode(), params or None)
            return found.fetchall() if found.description else []
