"""The readers return each library's rows; `tests/integration/libraries` follows them to Kafka."""

import json
from datetime import datetime

import psycopg
import pytest
from psycopg import sql

from bridge.journals.postgres.db.table import JournalTable
from bridge.layouts import LAYOUTS
from bridge.records.topic_names import escape_tag
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading
from tests.integration.libraries.tables import TABLES
from tests.journals.postgres.subject import PostgresSubject


@pytest.mark.sampled
@pytest.mark.parametrize("install", ["outbox", None], ids=["trigger", "wal"])
@pytest.mark.parametrize("layout", TABLES)
def test_rows_from_before_and_after_init_are_read(database_url, layout, install):
    library = TABLES[layout]
    schema, name = library.journal.get("schema", "public"), LAYOUTS[layout].table
    table = JournalTable(layout, install, schema, name, reader=None if install else (APP, NAME))
    subject = PostgresSubject(database_url, table, prepared=True)
    events = [library.event(n, n < 3) for n in (1, 2, 3)]
    with psycopg.connect(database_url, autocommit=True) as conn:

        def insert(row):
            statement = sql.SQL("INSERT INTO {} ({}) VALUES ({})").format(
                sql.Identifier(schema, name),
                sql.SQL(", ").join(map(sql.Identifier, row)),
                sql.SQL(", ").join(map(sql.Literal, row.values())),
            )
            conn.execute(statement)

        conn.execute(";".join(library.ddl))
        insert(events[0][0])
        subject.installer().install(None)
        for row, _ in events[1:]:
            insert(row)
    found = Reading(subject, WIDE).poll()
    subject.close()
    assert [json.loads(row.payload) for row in found] == [{"n": n} for n in (1, 2, 3)]
    for row, (_, record) in zip(found, events, strict=True):
        assert (row.persistence_id, dict(row.metadata)) == (record.key, record.headers)
        assert (row.event_type or "bridge.event") == record.type
        assert [escape_tag(tag) for tag in row.tags] == [record.topic]
        if record.time:
            assert row.timestamp_ms == round(datetime.fromisoformat(record.time).timestamp() * 1000)
