"""Rows of a dump carry transaction ids of another server, which this one has yet to reach."""

import psycopg
import pytest

from bridge.errors import SetupError
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.table import Install, JournalTable
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.journals.sql_writing import ACTOR_TS_TABLE

_LIMITS = PageLimits(max_rows=100, max_bytes=1_000_000)
_USE_IDS = """
DO $$ BEGIN
  FOR i IN 1..30 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP;
END $$
"""
_INSERT = {
    None: "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, "
    "timestamp_ms) VALUES ('p', %s, 't', '', 0)",
    "actor-ts": "INSERT INTO events (persistence_id, sequence_nr, payload, timestamp) "
    "VALUES ('p', %s, '', 0)",
}


@pytest.mark.parametrize("install", [None, "outbox", "columns"])
def test_rows_of_a_dump_are_published_once_and_not_when_their_ids_come_up(
    database_url: str, install: Install | None
) -> None:
    table = JournalTable("bridge", None, "public", "bridge_events")
    if install:
        table = JournalTable("actor-ts", install, "public", "events")
    installer = PostgresInstaller(SqlTarget(("shop", "orders"), database_url, table))
    with psycopg.connect(database_url, autocommit=True) as conn:
        if install:
            conn.execute(ACTOR_TS_TABLE.encode())
        installer.install(None)
        for number in (1, 2, 3):
            conn.execute(_INSERT["actor-ts" if install else None].encode(), [number])
        journal = PostgresJournal(
            SqlTarget(("shop", "orders"), database_url, table), ReaderOptions(_LIMITS)
        )
        journal.attach(None)
        _set_ids(conn, table, "(pg_current_xact_id()::text::bigint + 50)::text::xid8")
        with pytest.raises(SetupError, match="transaction ids of another server"):
            journal.attach(None)
        installer.install(None)
        state = conn.execute("SELECT key FROM bridge_state WHERE key LIKE 'witness%'").fetchall()
        assert state == [], "what cursors say of the database means nothing any more"
        position = journal.attach(None).position
        read: list[int] = []
        for _ in range(4):
            page = journal.read(position, settle=False)
            read += [row.sequence_nr for row in page.rows]
            position = page.end
            conn.execute(_USE_IDS)
        journal.close()
    assert read == [1, 2, 3]


def _set_ids(conn: psycopg.Connection[tuple[object, ...]], table: JournalTable, to: str) -> None:
    name, column = table.read_table, table.txid_column
    with conn.transaction():
        conn.execute("SET LOCAL bridge.renumbering = 'on'")
        conn.execute(f"UPDATE {name} SET {column} = {to}".encode())
