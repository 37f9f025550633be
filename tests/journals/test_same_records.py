"""The same values give the same event on every SQL database, in the backfill and in the outbox."""

import uuid
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import psycopg

from bridge.config.columns import Columns, layout_of
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.sqlite.db.table import SqliteTable
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import Reading
from tests.journals.mysql.subject import MysqlSubject
from tests.journals.outbox_trigger import reasons
from tests.journals.postgres.subject import PostgresSubject
from tests.journals.sqlite.subject import SqliteSubject

_ID = uuid.UUID("8f14e45f-ceea-167a-5a36-dedd4bea2543")
_SHAPE = layout_of(
    "custom",
    Columns(
        persistence_id=("pid",),
        sequence_nr="nr",
        payload="body",
        timestamp="at",
        event_type="kind",
        headers=("owner",),
        metadata="info",
        tags_column="info",
        tags_path="$.tags",
    ),
)
_TABLE = """CREATE TABLE events (
  pid {}, nr BIGINT, body TEXT, at {}, kind TEXT, owner INT, info TEXT)"""
_INFO = '{"tags": ["ü"], "none": null, "n": 1.5}'
_ROWS = (
    f"""' {{"b": "🙂"}} ', '1969-12-31 23:59:59.9996', 'K', 7, '{_INFO}'""",
    "'', NULL, NULL, NULL, 'null'",
    "'1', '2024-01-01 00:00:00', 'K', 7, '{\"tags'",
)
_HEADERS = (("n", "1.5"), ("owner", "7"), ("tags", '["ü"]'))
_EVENTS = [
    (' {"b": "🙂"} '.encode(), ("ü",), -1, "K", "application/json", _HEADERS),
    (b"", (), 0, None, "application/json", ()),
    None,
]


def _require_the_events(subject: ForeignSubject, run: Callable[[str], object], pid: str) -> None:
    for first in (0, len(_ROWS)):
        for number, values in enumerate(_ROWS, start=first):
            run(f"INSERT INTO events VALUES ({pid}, {number}, {values})")
        subject.installer().install(None)
    with closing(subject):
        rows = Reading(subject).poll()
    assert {row.persistence_id for row in rows} == {str(_ID)}
    assert [None if reasons([row])[0] else row[2:8] for row in rows] == _EVENTS * 2


def test_on_postgres(database_url: str) -> None:
    table = JournalTable("custom", "outbox", "public", "events", columns=_SHAPE)
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(_TABLE.format("uuid", "timestamp").encode())
        subject = PostgresSubject(database_url, table, prepared=True)
        _require_the_events(subject, lambda text: conn.execute(text.encode()), f"'{_ID}'")


def test_on_mysql(mysql_url: str) -> None:
    subject = MysqlSubject(mysql_url, MysqlTable("custom", "outbox", "events", None, _SHAPE))
    subject.run(_TABLE.format("BINARY(16)", "DATETIME(6)"))
    _require_the_events(subject, subject.run, f"x'{_ID.hex}'")


def test_on_sqlite(tmp_path: Path) -> None:
    table = SqliteTable("custom", "outbox", "events", _SHAPE)
    subject = SqliteSubject(tmp_path / "journal.db", table)
    subject.run(_TABLE.format("BLOB", "TEXT"))
    _require_the_events(subject, subject.run, f"x'{_ID.hex}'")
