"""Journals of other frameworks in SQLite are delivered intact; `eventsourcing` writes its own."""

import json
import sqlite3
import time
import uuid
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eventsourcing.persistence import StoredEvent
from eventsourcing.sqlite import SQLiteApplicationRecorder, SQLiteDatastore

from bridge.config.columns import Columns, layout_of
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.verify import RowState
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.journal import SqliteJournal
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.journals.sqlite.setup.installer import SqliteInstaller
from tests.contracts.journal_subject import APP, NAME, WIDE, JournalSubject, Reading
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content

_PAYLOADS = (b'{"a": "\xf0\x9f\x99\x82"}', b"\0\xff" * 524_288, b"")


class _Subject(JournalSubject):
    def __init__(self, path: Path, table: SqliteTable) -> None:
        super().__init__()
        self.path = path
        self.table = table
        self.url = f"sqlite:///{path}"

    @property
    def installer(self) -> SqliteInstaller:
        return SqliteInstaller(SqlTarget((APP, NAME), self.url, self.table))

    def make_journal(self, limits: Any, start: str) -> SqliteJournal:
        return SqliteJournal(
            SqlTarget((APP, NAME), self.url, self.table, start), ReaderOptions(limits)
        )

    def schema(self) -> list[Any]:
        with closing(sqlite3.connect(self.path)) as conn:
            return conn.execute(
                "SELECT * FROM sqlite_master WHERE name <> 'sqlite_sequence'"
            ).fetchall()

    def require_verified(self, cursor: Cursor, rows: list[JournalRow]) -> None:
        source = SqliteSource(self.path, self.table, cursor, MAX_PAYLOAD)
        require_same_content(source, rows)
        expected = [
            (row.persistence_id.encode(), row.sequence_nr, set(row.tags), RowState.EXPECTED, False)
            for row in rows
        ]
        found = [(pid, nr, set(tags), state, gone) for pid, nr, tags, state, gone in source.rows()]
        assert sorted(found) == sorted(expected)
        source.close()

    def begin(self) -> Any: ...
    def save_copy(self) -> None: ...
    def restore_copy(self) -> None: ...


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "journal.db"


def test_events_written_by_eventsourcing_are_delivered_intact(path: Path) -> None:
    """Write before and after the installation; uninstalling restores the original schema."""
    recorder = SQLiteApplicationRecorder(SQLiteDatastore(str(path)))
    recorder.create_table()
    subject = _Subject(path, SqliteTable("eventsourcing", "outbox", "stored_events"))
    before, began_ms = subject.schema(), time.time_ns() // 1_000_000
    ids = [uuid.UUID(int=n) for n in (2, 1)]
    written = [
        StoredEvent(pid, nr, "shop.domain:Order.Placed", payload)
        for nr, payload in enumerate(_PAYLOADS, start=1)
        for pid in ids
    ]
    recorder.insert_events(written[:3])
    subject.installer.install(None)
    for event in written[3:]:
        recorder.insert_events([event])
    reading = Reading(subject, WIDE)
    rows = reading.poll()
    assert [(uuid.UUID(row.persistence_id), row.sequence_nr, row.payload) for row in rows] == [
        (event.originator_id, event.originator_version, event.state) for event in written
    ]
    assert {(row.event_type, row.tags) for row in rows} == {(written[0].topic, ("events",))}
    assert all(began_ms - 1 <= row.timestamp_ms for row in rows)
    subject.require_verified(reading.cursor, rows)
    subject.close()
    subject.installer.uninstall(None, drop_events=False)
    assert subject.schema() == before


def test_columns_that_the_configuration_names(path: Path) -> None:
    columns = Columns(
        persistence_id=("tenant", "order"),
        sequence_nr="v",
        payload="body",
        payload_format="bytes",
        timestamp="at",
        tags_column="info",
        tags_path="$.tags",
        event_type="kind",
        headers=("user",),
        metadata="info",
        deleted="gone",
    )
    layout = layout_of("custom", columns)
    subject = _Subject(path, SqliteTable("custom", "outbox", "My 'events'", layout))
    conn = sqlite3.connect(path, isolation_level=None)
    conn.execute(
        """CREATE TABLE "My 'events'" (tenant TEXT NOT NULL, "order" TEXT NOT NULL, v INTEGER,"""
        " body BLOB, at TEXT, info TEXT, kind TEXT, user INTEGER, gone INTEGER,"
        ' PRIMARY KEY (tenant, "order", v)) WITHOUT ROWID'
    )

    def write(order: str, nr: int, gone: int = 0) -> None:
        info = json.dumps({"tags": ["a,b", "🙂"], "n": 1})
        values = ("a/b~", order, nr, _PAYLOADS[1], "1969-12-31 23:59:59.999", info, "K", 7, gone)
        conn.execute("""INSERT INTO "My 'events'" VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)""", values)

    write("🙂" * 255, 0)
    write("x", 1, gone=1)
    subject.installer.install(None)
    write("🙂" * 255, 1)
    write("x", 2, gone=1)
    reading = Reading(subject, WIDE)
    rows = reading.poll()
    assert [(row.persistence_id, row.sequence_nr) for row in rows] == [
        ("a~1b~0/" + "🙂" * 255, nr) for nr in (0, 1)
    ]
    metadata = (("n", "1"), ("tags", '["a,b", "🙂"]'), ("user", "7"))
    for row in rows:
        found = row._replace(persistence_id="", sequence_nr=0, place=())
        assert found == JournalRow("", 0, _PAYLOADS[1], ("a,b", "🙂"), -1, "K", None, metadata, ())
    subject.require_verified(reading.cursor, rows)
    conn.close()
    subject.close()
    assert subject.installer.inspect().errors == ()
    wrong = replace(subject.table, columns=replace(layout, payload="bodies"))
    subject.table = wrong
    problem, _ = subject.installer.inspect().errors  # the other is about the trigger
    assert "column bodies: no such column" in problem.what
