"""Journals of other frameworks on PostgreSQL are delivered intact under every ordering."""

import uuid
from collections.abc import Iterator
from dataclasses import replace
from typing import cast

import psycopg
import pytest

from bridge.core.model.cursor import Cursor
from bridge.journals.ports.verify import RowState
from bridge.journals.postgres.db.table import Install, JournalTable
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.polling.verify import PostgresSource
from bridge.journals.postgres.setup import plan_and_apply as install
from bridge.journals.postgres.wal.verify import PostgresWalSource
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading
from tests.journals.dumps import schema_dump
from tests.journals.foreign_layouts import (
    LAYOUTS,
    TAGS,
    Event,
    ForeignLayout,
    events_of,
    require_same,
)
from tests.journals.postgres.subject import PostgresSubject
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content

_CASES = [(layout, how) for layout in LAYOUTS for how in layout.ways]
_NAMES = [f"{layout.name}-{how}" for layout, how in _CASES]

_LONG_ID = "order-" + "🙂" * 249


class _Subject(PostgresSubject):
    """A database with a journal of some layout, not installed yet."""

    def __init__(self, url: str, layout: ForeignLayout, how: str) -> None:
        table = JournalTable(
            layout.name,
            cast(Install | None, how if how in ("outbox", "columns") else None),
            layout.schema,
            layout.shape.table,
            by_id=how == "gaps",
            columns=layout.shape,
            reader=(APP, NAME) if how == "wal" else None,
        )
        super().__init__(url, table, prepared=True)
        self.layout = layout
        self.conn = psycopg.connect(url, autocommit=True)
        for statement in layout.tables:
            self.conn.execute(statement.encode())

    def source(self, cursor: Cursor) -> PostgresSource:
        """Return the source that `verify` reads."""
        kind = PostgresWalSource if self.table.reader else PostgresSource
        return self.close_later(kind(self.url, self.table, cursor, MAX_PAYLOAD))

    def write(self, pid: str, nr: int, payload: str, ms: int) -> None:
        event = Event(pid, nr, payload, ms)
        values = {**event.values(binary=self.layout.shape.binary), "tags": list(TAGS)}
        with self.conn.transaction():
            for statement in self.layout.inserts:
                self.conn.execute(statement.encode(), values if "%(" in statement else None)


@pytest.fixture(params=_CASES, ids=_NAMES)
def subject(request: pytest.FixtureRequest, database_url: str) -> Iterator[_Subject]:
    made = _Subject(database_url, *request.param)
    yield made
    made.conn.close()
    made.close()


def test_a_journal_is_delivered_intact(subject: _Subject) -> None:
    """Check ids, sequence numbers, tags, types, times and payloads, including backfilled rows."""
    layout = subject.layout
    ids = [str(uuid.UUID(int=n)) for n in (1, 2)] if layout.uuids else ["order-1", _LONG_ID[:255]]
    written = events_of(ids)
    for event in written[:2]:
        subject.write(*event)
    subject.installer().install(None)
    for event in written[2:]:
        subject.write(*event)
    reading = Reading(subject, WIDE)
    found = reading.poll()
    assert len(found) == len(written)
    for row, event in zip(found, written, strict=True):
        require_same(layout, row, event)
    assert reading.poll() == []
    require_same_content(subject.source(reading.cursor), found)
    verified = [
        (pid.decode(), nr, set(tags), state, gone)
        for pid, nr, tags, state, gone in subject.source(reading.cursor).rows()
    ]
    noted = 2 if layout.shape.updates_rows and subject.table.install == "outbox" else 0
    states = [RowState.PURGED] * noted + [RowState.EXPECTED] * (len(found) - noted)
    assert sorted(verified) == sorted(
        (row.persistence_id, row.sequence_nr, set(row.tags), state, False)
        for row, state in zip(found, states, strict=True)
    )

    if subject.table.reader is None:
        health = subject.close_later(
            PostgresHealth(SqlTarget((APP, NAME), subject.url, subject.table))
        )
        assert health.lag(reading.cursor.position, 100).rows == 0
        assert health.lag(None, 100).rows == len(written)
        assert set(health.tags(100, 10)) == set(layout.tags or TAGS)
        assert health.blockers() == []


def test_ids_that_are_only_unique_for_each_tenant_are_warned_of(database_url: str) -> None:
    [marten] = [layout for layout in LAYOUTS if layout.name == "marten"]
    subject = _Subject(database_url, marten, "outbox")
    subject.run("ALTER TABLE mt_events DROP CONSTRAINT mt_events_stream_id_version_key")
    subject.run("CREATE UNIQUE INDEX ON mt_events (tenant_id, stream_id, version)")
    subject.installer().install(None)
    [found] = subject.installer().inspect().warnings
    assert "no unique index on (stream_id, version)" in found.what
    subject.table = replace(
        subject.table,
        columns=replace(marten.shape, persistence_id=("tenant_id", "stream_id")),
    )
    subject.installer().install(None)
    assert subject.installer().inspect().findings == ()
    subject.conn.close()


def test_outbox_table_rows_are_numbered_on_insert(
    database_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Existing rows arrive first, and once; the application may delete its rows immediately."""
    [debezium] = [layout for layout in LAYOUTS if layout.name == "debezium-outbox"]
    subject = _Subject(database_url, debezium, "outbox")
    subject.write("a", 0, "1", 0)
    subject.write("b", 0, "2", 0)
    monkeypatch.setattr(install, "MAX_UNNUMBERED", 1)  # so they are copied after the lock
    for _ in range(2):
        subject.installer().install(None)
    with subject.conn.transaction():
        subject.write("a", 0, "3", 0)
        subject.conn.execute("DELETE FROM outbox")
    rows = Reading(subject, WIDE).poll()
    assert [(row.persistence_id, row.payload) for row in rows] == [
        ("a", b"1"),
        ("b", b"2"),
        ("a", b"3"),
    ]
    numbers = [row.sequence_nr for row in rows]
    assert numbers == sorted(set(numbers))
    subject.conn.close()
    subject.close()


def test_the_owner_may_change_columns_that_are_not_read(database_url: str) -> None:
    """This also holds for a session that has already written."""
    [pekko] = [layout for layout in LAYOUTS if layout.name == "pekko-jdbc"]
    subject = _Subject(database_url, pekko, "outbox")
    subject.installer().install(None)
    subject.write("a", 1, "1", 0)
    subject.run("ALTER TABLE event_journal DROP COLUMN meta_payload, ADD COLUMN more text")
    subject.run("ALTER TABLE event_journal ALTER meta_ser_id TYPE text, ALTER writer TYPE text")
    subject.write("a", 2, "2", 0)
    assert [row.sequence_nr for row in Reading(subject, WIDE).poll()] == [1, 2]
    subject.conn.close()
    subject.close()


@pytest.mark.parametrize(
    ("name", "how"),
    [("pekko-jdbc", "outbox"), ("custom", "columns"), ("message-db", "gaps"), ("custom", "wal")],
)
def test_uninstall_restores_the_original_schema(database_url: str, name: str, how: str) -> None:
    [layout] = [layout for layout in LAYOUTS if layout.name == name]
    subject = _Subject(database_url, layout, how)
    subject.write("order-1", 1, "{}", 0)
    found = schema_dump(database_url)
    subject.installer().install(None)
    assert subject.installer().inspect().errors == ()
    assert subject.installer().bypassed(10) == 0
    assert schema_dump(database_url) != found
    subject.installer().uninstall(None, drop_events=False)
    assert schema_dump(database_url) == found
    subject.write("order-1", 2, "{}", 0)
    subject.conn.close()
