"""Odd values, migrations and encodings in SQLite files."""

import sqlite3
import uuid
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from bridge.core.model.rows import JournalRow
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.sqlite.polling.health import SqliteHealth
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.layouts import THIRD_PARTY_LAYOUTS
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.journals.generic.subject import SqliteGenericSubject
from tests.journals.outbox_trigger import (
    TriggerContract,
    TriggerSubject,
    frozen_statements,
    odd_rows,
    reasons,
)
from tests.journals.sqlite.subject import ACTOR_TS, BRIDGE, SqliteSubject
from tests.journals.sqlite.test_outbox import OutboxFile
from tests.ops.verify.content_check import MAX_PAYLOAD

_BAD_TEXT = "CAST(x'ff' AS TEXT)"
_ANYTHING = ("1.5", "9e999", "x'ff00'", _BAD_TEXT, "''", "'[[1'", "-9223372036854775808")
_IDS = ("'p#'", "#", "#.5", "CAST('#' AS BLOB)", f"{_BAD_TEXT} || #", "hex(zeroblob(3000)) || #")
_NUMBERS = ("#", "'#'", "#.5", "'n#'", "9223372036854775807")


class _Subject(OutboxFile, TriggerSubject):
    loose_table = "CREATE TABLE events (persistence_id COLLATE NOCASE, sequence_nr, payload, tags,"
    loose_table += " timestamp)"
    odd_values = (
        (*_IDS, "NULL", "'é' || char(0) || #"),
        (*_NUMBERS, "NULL", "-#"),
        ("'#'", "'#' || x'ff'", "CAST('#' AS BLOB)", "#", "#.5"),
        ("'a'", "NULL", *_ANYTHING),
        ("#", "NULL", *_ANYTHING),
    )

    def repeated(self, size: int) -> str:
        return f"hex(zeroblob({size // 2}))"

    def insert(self, values: str) -> None:
        with closing(self.connect()) as conn:
            conn.execute("PRAGMA synchronous = OFF")
            inserted = conn.execute(f"INSERT INTO events VALUES ({values})")
            [(newest,)] = conn.execute("SELECT max(rowid) FROM events")
            assert (inserted.rowcount, inserted.lastrowid) == (1, newest)

    def install_format_1(self) -> None:
        for statement in frozen_statements(Path(__file__).parent / "format_1/actor-ts.sql"):
            self.run(statement)

    def configure(self, **columns: Any) -> None:
        self.table = replace(
            self.table, columns=replace(THIRD_PARTY_LAYOUTS["actor-ts"], **columns)
        )

    def health(self) -> SqliteHealth:
        return SqliteHealth(SqlTarget((APP, NAME), self.url, self.table))

    def source(self, reading: Reading) -> SqliteSource:
        return SqliteSource(self.path, self.table, reading.cursor, MAX_PAYLOAD)

    def trigger_statement(self) -> str:
        return self.table.trigger


@pytest.fixture
def subject(tmp_path: Path) -> Iterator[_Subject]:
    with closing(_Subject(tmp_path / "journal.db", ACTOR_TS)) as made:
        yield made


class TestSqliteTrigger(TriggerContract):
    pass


def _before_and_after_init(subject: _Subject, values: str) -> list[JournalRow]:
    """Return a row as the backfill and as the outbox deliver it; `#` is its number."""
    for number in "12":
        subject.insert(values.replace("#", number))
        subject.installer().install(None)
    return Reading(subject).poll()


@pytest.mark.parametrize(
    ("form", "value", "ms"),
    [
        ("time", "'1969-12-31 23:59:59.9996'", -1),
        ("time", "'1970-01-01T02:00:00.1+02:00'", 100),
        ("time", "'0000-00-00'", None),
        ("time", "NULL", 0),
        ("s", "1700000000.123", 1_700_000_000_123),
        ("s", "-0.0004", -1),
        ("s", "9e999", None),
        ("ms", "'17'", 17),
        ("ms", "'soon'", None),
    ],
)
def test_times_round_down(subject: _Subject, form: str, value: str, ms: int | None) -> None:
    subject.loosen()
    subject.configure(time_format=form)
    rows = _before_and_after_init(subject, f"'p', #, '1', 'a', {value}")
    assert [None if reasons([row])[0] else row.timestamp_ms for row in rows] == [ms, ms]


@pytest.mark.parametrize(("value", "pid"), [("7", "7"), ("zeroblob(16)", str(uuid.UUID(int=0)))])
def test_ids_of_other_types_are_strings(subject: _Subject, value: str, pid: str) -> None:
    subject.loosen()
    expected = [(pid, 1), (pid, 2)]
    assert keys(_before_and_after_init(subject, f"{value}, #, '1', 'a', 1")) == expected
    assert keys(Reading(subject).journal.read_entity(pid, 1, 2)[0]) == expected


@pytest.mark.parametrize("encoding", ["UTF-16le", "UTF-16be"])
def test_a_file_in_utf_16_is_published_as_utf_8(tmp_path: Path, encoding: str) -> None:
    with closing(sqlite3.connect(tmp_path / "journal.db")) as conn:
        conn.executescript(f"PRAGMA encoding = '{encoding}'; CREATE TABLE other (a)")
    ids = ["b", "Ā", "\uff5e", "🙂"]
    with closing(_Subject(tmp_path / "journal.db", ACTOR_TS)) as subject:
        for number in (1, 2):
            for pid in ids:
                subject.insert(f"'{pid}', {number}, 'é🙂', 'grün', 1")
            subject.installer().install(None)
        reading, rows = Reading(subject, PageLimits(1, 1_000)), list[JournalRow]()
        for _ in range(9):
            rows += reading.page().rows
            reading.restart()
    assert keys(rows) == [(pid, number) for number in (1, 2) for pid in ids]
    assert {(row.payload, row.tags) for row in rows} == {("é🙂".encode(), ("grün",))}


def test_a_rebuild_that_keeps_the_trigger_stops_no_relay(subject: _Subject) -> None:
    subject.commit(("old", 1))
    subject.installer().install(None)
    reading = Reading(subject)
    subject.commit(("p", 1))
    with closing(subject.connect()) as conn:
        conn.executescript(
            "BEGIN; CREATE TABLE next AS SELECT * FROM events ORDER BY rowid; DROP TABLE events;"
            f"ALTER TABLE next RENAME TO events; {subject.trigger_statement()}; COMMIT; VACUUM"
        )
    subject.commit(("p", 2))
    assert keys(reading.poll()) == [("old", 1), ("p", 1), ("p", 2)]


def test_a_payload_with_numeric_affinity_is_warned_of(subject: _Subject) -> None:
    subject.run("DROP TABLE events")
    subject.run(subject.loose_table.replace("payload", "payload JSON"))
    subject.installer().install(None)
    assert "column payload is JSON" in str(subject.installer().inspect().warnings)


@pytest.mark.parametrize("generic", [False, True], ids=["sqlite", "generic"])
def test_any_value_in_our_own_table_is_delivered(tmp_path: Path, generic: bool) -> None:
    path = tmp_path / "journal.db"
    subject = SqliteGenericSubject(path) if generic else SqliteSubject(path, BRIDGE)
    subject.installer().install(None)
    texts = [("'[]'", *_ANYTHING), ("'{}'", "'null'", *_ANYTHING), *[("'1'", *_ANYTHING)] * 4]
    written = odd_rows([_IDS, _NUMBERS, *texts], 100)
    subject.run(
        "INSERT INTO bridge_events (persistence_id, sequence_nr, tags, metadata, event_type,"
        f" content_type, payload, timestamp_ms) VALUES ({'), ('.join(written)})"
    )
    with closing(subject):
        reading = Reading(subject, PageLimits(7, 100_000))
        rows = reading.poll()
        reading.renew_witness()
        reading.restart()
    assert len(set(keys(rows))) == len(written)
    assert 0 < reasons(rows).count(None) < len(written)
