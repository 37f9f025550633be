"""Transactions that are read in runs give the events and the pages that they give one by one."""

import random
from contextlib import closing
from dataclasses import replace
from itertools import count

import pytest

from bridge.core.model.limits import EventLimits
from bridge.core.model.positions import BinlogPosition
from bridge.journals.mysql.binlog.events.rows import RowDecoder
from bridge.journals.mysql.binlog.gtid_range import end_now
from bridge.journals.mysql.binlog.stream import connection
from bridge.journals.mysql.binlog.stream.reader import open_log
from bridge.journals.mysql.binlog.stream.runs import RunReader
from bridge.journals.mysql.db.session import connect
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.layouts import LAYOUTS
from bridge.layouts.model import SentMark
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading
from tests.journals.mysql.subject import Client, MysqlSubject
from tests.journals.outbox_trigger import reasons

_LAYOUT = replace(LAYOUTS["debezium-outbox"], sent=SentMark("sent"))
_TABLE = MysqlTable("custom", None, _LAYOUT.table, (APP, NAME), _LAYOUT)
_CREATE = """CREATE TABLE {} (id CHAR(36) PRIMARY KEY, aggregatetype VARCHAR(50),
  aggregateid VARCHAR(300), type VARCHAR(50), payload JSON, sent INT, slot INT UNIQUE)"""
_COLUMNS = "id, aggregatetype, aggregateid, type, payload, sent, slot"
_SMALL_EVENTS = EventLimits(payload_bytes=5_000)


class _Application:
    """Writes seeded transactions, and lists the keys of the events that they commit."""

    def __init__(self, client: Client, seed: int) -> None:
        self.keys: list[str] = []
        self._client = client
        self._draw = random.Random(seed)
        self._numbers = count(1)
        self._slots: list[int] = []

    def write(self, transactions: int) -> None:
        usual = [self._single] * 12 + [self._other, self._mixed, self._marked, self._deleting] * 2
        odd = [self._updating, self._replacing, self._savepoint, self._xa, self._large, self._ddl]
        for _ in range(transactions):
            self._draw.choice(usual + odd)()

    def _insert(self, rows=1, *, table=_LAYOUT.table, is_event=True, sent="NULL", size=0) -> None:
        numbers = [next(self._numbers) for _ in range(rows)]
        values = ", ".join(self._row(number, number, sent, size) for number in numbers)
        self._run(f"INSERT INTO {table} ({_COLUMNS}) VALUES {values}")
        if is_event:
            self.keys += [f"k{number}" for number in numbers]
            self._slots += numbers

    def _row(self, number: int, slot: int, sent: str = "NULL", size: int = 0) -> str:
        kind = self._draw.choice(["NULL", "'Placed'", "''"])
        note = "x" * (size or self._draw.randrange(300))
        return f"""('id{number}', 'order', 'k{number}', {kind}, '["{note}"]', {sent}, {slot})"""

    def _run(self, *statements: str) -> None:
        for statement in statements:
            self._client.execute(statement)

    def _single(self) -> None:
        self._insert()

    def _other(self) -> None:
        self._insert(2, table="twin", is_event=False)

    def _mixed(self) -> None:
        self._run("BEGIN")
        self._insert(self._draw.randint(1, 60))
        self._other()
        self._run("UPDATE twin SET sent = 1 WHERE sent IS NULL")
        self._marked()
        self._insert(2)
        self._run("COMMIT")

    def _marked(self) -> None:
        self._insert(is_event=False, sent="1")

    def _deleting(self) -> None:
        if self._slots:
            self._run(f"DELETE FROM {_LAYOUT.table} WHERE slot = {self._slots.pop(0)}")

    def _updating(self) -> None:
        self._run(f"UPDATE {_LAYOUT.table} SET sent = 1 WHERE sent IS NULL LIMIT 2")

    def _replacing(self) -> None:
        if self._slots:
            number = next(self._numbers)
            row = self._row(number, self._slots[-1])
            self._run(f"REPLACE INTO {_LAYOUT.table} ({_COLUMNS}) VALUES {row}")
            self.keys.append(f"k{number}")

    def _savepoint(self) -> None:
        self._run("BEGIN")
        self._insert(30, size=1_000)  # in several row events
        self._run("SAVEPOINT s", f"CREATE TEMPORARY TABLE scratch{next(self._numbers)} (n INT)")
        self._insert(30, is_event=False, size=1_000)
        self._run("ROLLBACK TO s")
        self._insert(30, size=1_000)
        self._run("COMMIT")

    def _xa(self) -> None:
        commits = self._draw.random() < 0.5
        self._run("XA START 'runs'")
        self._insert(2, is_event=commits)
        self._run("XA END 'runs'", "XA PREPARE 'runs'")
        self._run(f"XA {'COMMIT' if commits else 'ROLLBACK'} 'runs'")

    def _large(self) -> None:
        self._insert(size=self._draw.choice([4_000, 6_000]))

    def _ddl(self) -> None:
        added = f"ALTER TABLE {_LAYOUT.table} ADD c{next(self._numbers)} INT DEFAULT 7 FIRST"
        self._run(self._draw.choice([added, "FLUSH BINARY LOGS", "FLUSH TABLES"]))


@pytest.fixture
def subject(logged_url):
    with closing(MysqlSubject(logged_url, _TABLE)) as made:
        for table in (_LAYOUT.table, "twin"):
            made.run(_CREATE.format(table))
        made.installer().install(None)
        yield made


@pytest.fixture
def in_runs(monkeypatch):
    """List how many rows each run had."""
    counts, read = [], RunReader.read

    def counted(*arguments):
        if step := read(*arguments):
            counts.append(len(step.rows or ()))
        return step

    monkeypatch.setattr(RunReader, "read", counted)
    return counts


def _pages(reading, restart_every=0):
    """Return the events of each page, with their reasons and their originals."""
    pages = []
    while True:
        page = reading.page()
        if page.rows:
            pages.append((list(page.rows), reasons(page.rows), page.originals(page.rows)))
        if page.drained:
            return pages
        if restart_every and len(pages) % restart_every == 0:
            reading.restart()


@pytest.mark.parametrize(
    ("seed", "limits", "received_bytes", "restart_every"),
    [
        (1, WIDE, 262_144, 0),
        (2, PageLimits(7, 1_000_000, _SMALL_EVENTS), 20_000, 25),
        (3, PageLimits(1_000, 9_000), 1_500, 0),
        (4, PageLimits(1_000, 9_000), 30_000, 0),
    ],
)
def test_runs_give_the_pages_of_single_transactions(
    subject, in_runs, monkeypatch, seed, limits, received_bytes, restart_every
):
    monkeypatch.setattr(connection, "_BUFFER_BYTES", received_bytes)
    reading = Reading(subject, limits)
    reading.poll()
    twin = reading.twin()
    with closing(Client(subject.url)) as client:
        application = _Application(client, seed)
        application.write(200)

    pages = _pages(reading, restart_every)
    assert [row.persistence_id for rows, _, _ in pages for row in rows] == application.keys
    assert sum(in_runs) > 0
    monkeypatch.setattr(RunReader, "read", lambda *_: None)
    monkeypatch.setattr(RunReader, "more_inserts", lambda *_: None)
    twin.restart()
    assert _pages(twin) == pages


def test_a_run_ends_with_the_requested_transactions(subject, in_runs):
    with connect(subject.url, "tests") as session, closing(Client(subject.url)) as client:
        application, ends = _Application(client, 0), [end_now(session)]
        for _ in range(3):
            for _ in range(20):
                application._single()
            ends.append(end_now(session))
        with closing(open_log(session, subject.url, _TABLE, WIDE)) as log:
            position = BinlogPosition(ends[0])
            for until in ends[1:]:
                rows, position, reached = log.read(position, until)
                assert (len(rows), position, reached) == (20, BinlogPosition(until), True)
    assert sum(in_runs) > 0


def test_a_run_that_cannot_be_decoded_is_read_transaction_by_transaction(subject, monkeypatch):
    declined = []

    def refuse(_decoder, inserts):
        declined.append(len(inserts))
        raise ValueError

    monkeypatch.setattr(RowDecoder, "rows_together", refuse)
    reading = Reading(subject)
    reading.poll()
    with closing(Client(subject.url)) as client:
        application = _Application(client, 0)
        for _ in range(50):
            application._single()
    assert [row.persistence_id for row in reading.poll()] == application.keys
    assert 0 < sum(declined) <= 50  # no transaction was scanned twice
