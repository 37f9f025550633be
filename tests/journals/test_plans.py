"""The relay's statements read few rows of a long journal, which shows that they use an index.

The database itself counts the rows, whatever the statements are. A table scan or sort would read
every row.
"""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import psycopg
import pytest

from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.trigger.purge import PURGE_ROWS
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.contracts.outbox import OutboxSubject
from tests.journals.generic.subject import CountedSubject, GenericSubject
from tests.journals.mysql.subject import ACTOR_TS as MYSQL_ACTOR_TS
from tests.journals.mysql.subject import ACTOR_TS_LOG as MYSQL_LOG
from tests.journals.mysql.subject import BRIDGE as MYSQL_BRIDGE
from tests.journals.mysql.subject import MysqlSubject
from tests.journals.mysql.test_outbox import OutboxDatabase
from tests.journals.postgres.polling.test_outbox import OutboxTables
from tests.journals.postgres.subject import OUTBOX, PostgresSubject
from tests.journals.sqlite.subject import ACTOR_TS as SQLITE_ACTOR_TS
from tests.journals.sqlite.subject import BRIDGE as SQLITE_BRIDGE
from tests.journals.sqlite.subject import SqliteSubject
from tests.journals.sqlite.test_outbox import OutboxFile
from tests.services.mysql import READABLE_LOG, numbers
from tests.waiting import wait_until

_SHORT, _LONG = 100_000, 1_000_000
_ENTITIES = 1_000

_BRIDGE = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, content_type, payload,"
    " tags, metadata, timestamp_ms) SELECT {pid}, {nr}, 'Done', 'text/plain', '', '{empty}',"
    " '{{}}', n FROM {numbers}"
)
_COUNTED = _BRIDGE.replace("(persistence_id", "(ordering, persistence_id").replace(
    "SELECT {pid}", "SELECT n + 1, {pid}"
)
_FOREIGN = (
    "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp)"
    " SELECT {pid}, {nr}, '{{}}', 'a', n FROM {numbers}"
)
_POSTGRES = {
    "pid": f"'p' || (n % {_ENTITIES})",
    "nr": f"n / {_ENTITIES} + 1",
    "empty": "{}",
    "numbers": "generate_series(0, {last}) AS n",
}
_MYSQL = {
    "pid": f"CONCAT('p', n MOD {_ENTITIES})",
    "nr": f"n DIV {_ENTITIES} + 1",
    "empty": "[]",
    "numbers": f"(SELECT seq - 1 AS n FROM {numbers('{last} + 1')}) AS from_zero",
}
_SQLITE = {
    **_POSTGRES,
    "empty": "[]",
    "numbers": "(WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers"
    " WHERE n < {last}) SELECT n FROM numbers)",
}

MeasuredJournal = tuple[ForeignSubject, str, Callable[[], int]]
"""A journal, the statement that fills it, and a counter of the rows read in its database."""


def _postgres(table: JournalTable, request: pytest.FixtureRequest) -> MeasuredJournal:
    url: str = request.getfixturevalue("database_url")
    insert = _BRIDGE if table.layout_name == "bridge" else _FOREIGN
    kind = OutboxTables if table == OUTBOX else PostgresSubject
    return kind(url, table), insert.format(**_POSTGRES), partial(_by_postgres, url)


def _generic(kind: type[GenericSubject], request: pytest.FixtureRequest) -> MeasuredJournal:
    url: str = request.getfixturevalue("database_url")
    subject = kind(url.replace("postgresql:", "postgresql+psycopg:"))
    insert = _COUNTED if kind is CountedSubject else _BRIDGE
    return subject, insert.format(**_POSTGRES), partial(_by_postgres, url)


def _mysql(product: str, table: MysqlTable, request: pytest.FixtureRequest) -> MeasuredJournal:
    settings = {} if table.reader is None else READABLE_LOG
    url = request.getfixturevalue("mysql_database")(product, **settings)
    subject = OutboxDatabase(url) if table == MYSQL_ACTOR_TS else MysqlSubject(url, table)
    subject.installer().install(None)
    insert = _BRIDGE if table.layout_name == "bridge" else _FOREIGN
    return subject, insert.format(**_MYSQL), subject.rows_examined


def _sqlite(layout: str, request: pytest.FixtureRequest) -> MeasuredJournal:
    """Count SQLite's virtual machine steps, in thousands; a row takes several steps."""
    path: Path = request.getfixturevalue("tmp_path") / "journal.db"
    ours = layout == "bridge"
    subject = SqliteSubject(path, SQLITE_BRIDGE) if ours else OutboxFile(path, SQLITE_ACTOR_TS)
    subject.installer().install(None)
    steps = [0]

    def count() -> None:
        steps[0] += 1_000

    connect = sqlite3.connect

    def counting(*arguments: object, **options: object) -> sqlite3.Connection:
        connection: sqlite3.Connection = connect(*arguments, **options)  # type: ignore[call-overload]
        connection.set_progress_handler(count, 1_000)
        return connection

    patch: pytest.MonkeyPatch = request.getfixturevalue("monkeypatch")
    patch.setattr("bridge.journals.sqlite.db.connection.sqlite3.connect", counting)
    insert = _BRIDGE if ours else _FOREIGN
    return subject, insert.format(**_SQLITE), lambda: steps[0] // 10


_JOURNALS: dict[str, Callable[[pytest.FixtureRequest], MeasuredJournal]] = {
    "postgres snapshot": partial(
        _postgres, JournalTable("bridge", None, "public", "bridge_events")
    ),
    "postgres snapshot outbox": partial(_postgres, OUTBOX),
    "postgres snapshot columns": partial(
        _postgres, JournalTable("actor-ts", "columns", "public", "events")
    ),
    "postgres gaps": partial(
        _postgres, JournalTable("bridge", None, "public", "bridge_events", by_id=True)
    ),
    "postgres wal": partial(
        _postgres, JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME))
    ),
    "postgres counter": partial(_generic, CountedSubject),
    "generic gaps": partial(_generic, GenericSubject),
    "mariadb gaps": partial(_mysql, "mariadb", MYSQL_BRIDGE),
    "mariadb gaps outbox": partial(_mysql, "mariadb", MYSQL_ACTOR_TS),
    "mariadb binlog": partial(_mysql, "mariadb", MYSQL_LOG),
    "mysql gaps": partial(_mysql, "mysql", MYSQL_BRIDGE),
    "mysql gaps outbox": partial(_mysql, "mysql", MYSQL_ACTOR_TS),
    "mysql binlog": partial(_mysql, "mysql", MYSQL_LOG),
    "sqlite sequence": partial(_sqlite, "bridge"),
    "sqlite sequence outbox": partial(_sqlite, "actor-ts"),
}


@pytest.fixture
def made(request: pytest.FixtureRequest) -> Iterator[MeasuredJournal]:
    made = _JOURNALS[request.param](request)
    with closing(made[0]):
        yield made


@pytest.mark.servers
@pytest.mark.parametrize("made", ["postgres snapshot", "mariadb gaps"], indirect=True)
def test_polls_read_few_rows(made: MeasuredJournal) -> None:
    _check_polls(*made, rows=_SHORT)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("made", _JOURNALS, indirect=True)
def test_a_relay_reads_few_of_a_million_rows(made: MeasuredJournal) -> None:
    attaching = _check_polls(*made, rows=_LONG)
    assert attaching < _LONG // 4, "it needs the newest 20,000 events"


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("published", [True, False], ids=["published", "waiting"])
@pytest.mark.parametrize("made", [name for name in _JOURNALS if "outbox" in name], indirect=True)
def test_a_purge_step_reads_few_of_a_million_rows(made: MeasuredJournal, published: bool) -> None:
    subject, fill, examined = made
    assert isinstance(subject, OutboxSubject)
    subject.commit(("first", 1))
    reading = Reading(subject)
    reading.poll()
    _fill(subject, fill, _LONG)
    while published and not reading.page().drained:
        pass
    reading.journal.close()
    before = examined()
    with closing(subject.outbox()) as outbox:
        claim = outbox.checkpoint()
        assert claim is not None
        outbox.release(claim, reading.cursor, [])
        outbox.purge()
    assert examined() - before < _LONG // 4
    ((left,),) = subject.execute("SELECT count(*) FROM bridge_outbox")
    assert left == _LONG + 1 - (PURGE_ROWS if published else 1)


def _fill(subject: ForeignSubject, fill: str, rows: int) -> None:
    subject.run(fill.replace("{last}", str(rows - 1)))
    if isinstance(subject, GenericSubject | PostgresSubject):
        subject.run("ANALYZE")  # the server does so by itself within a minute
    if isinstance(subject, CountedSubject):
        subject.run(f"UPDATE bridge_counter SET last = {rows}")


def _check_polls(subject: ForeignSubject, fill: str, examined: Callable[[], int], rows: int) -> int:
    """Check the rows that polls read, and return the number that attaching reads."""
    _fill(subject, fill, rows)
    reading = Reading(subject, start="now")
    while not reading.page().drained:  # a log is read from its position at installation
        pass
    reading.journal.close()
    number = 0

    def session(*, polls: int) -> int:
        """Run one relay session and return the number of rows it read."""
        nonlocal number
        before = examined()
        reading.restart()
        for _ in range(polls):
            number += 1
            assert reading.poll() == []
            subject.commit(("new", number))
            assert keys(reading.poll()) == [("new", number)]
            assert keys(reading.journal.read_entity("new", number, number)[0]) == [("new", number)]
            reading.renew_witness()
        reading.journal.close()
        return examined() - before

    attaching = session(polls=0)
    # If one statement of a poll read every row, the count would be five times as high.
    assert session(polls=5) - attaching < rows
    return attaching


def _by_postgres(url: str) -> int:
    """Return the rows read; each session reports its count when it ends."""
    with psycopg.connect(url, autocommit=True) as conn:

        def alone() -> bool:
            found = conn.execute(
                "SELECT count(*) FROM pg_stat_activity"
                " WHERE datname = current_database() AND backend_type = 'client backend'"
            ).fetchone()
            return found == (1,)

        wait_until(alone, 60, what="all other sessions end")
        conn.execute("SELECT pg_stat_clear_snapshot()")
        found = conn.execute(
            "SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0))::bigint FROM pg_stat_user_tables"
        ).fetchone()
        assert found is not None
        return int(found[0])
