"""Journals of other frameworks on MariaDB or MySQL are delivered intact."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest

from bridge.errors import SetupError
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.mysql.setup import unnumbered_events as unnumbered
from bridge.journals.ports.verify import RowState
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading
from tests.contracts.outbox import purge
from tests.journals.dumps import schema_dump
from tests.journals.foreign_layouts import TAGS, Event, ForeignLayout, events_of, require_same
from tests.journals.mysql.foreign import DEBEZIUM, LAYOUTS, PEKKO
from tests.journals.mysql.subject import Client, MysqlSubject
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content
from tests.waiting import wait_until

_LONG_ID = "order-" + "🙂" * 249
_LOCKING = """SELECT 1 FROM information_schema.processlist
WHERE db = DATABASE() AND info LIKE 'LOCK TABLES%%'"""


class _Subject(MysqlSubject):
    """A database with a journal of some layout, not installed yet."""

    def __init__(self, url: str, layout: ForeignLayout) -> None:
        super().__init__(url, MysqlTable(layout.name, "outbox", layout.shape.table))
        self.layout = layout
        for statement in layout.tables:
            self.run(statement)

    def write(self, *events: Event) -> None:
        """Write the events in one transaction."""
        with closing(Client(self.url)) as client:
            self.write_uncommitted(client, *events)
            client.execute("COMMIT")

    def write_uncommitted(self, client: Client, *events: Event) -> None:
        """Write the events in a transaction that stays open."""
        client.execute("BEGIN")
        for event in events:
            values = event.values(binary=self.layout.shape.binary)
            for statement in self.layout.inserts:
                client.execute(statement, {**values, "tags": json.dumps(TAGS)})


@pytest.fixture(params=LAYOUTS, ids=[layout.name for layout in LAYOUTS])
def subject(request: pytest.FixtureRequest, mysql_url: str) -> Iterator[_Subject]:
    with closing(_Subject(mysql_url, request.param)) as made:
        yield made


@pytest.fixture
def outbox_table(mysql_url: str) -> Iterator[_Subject]:
    """A Debezium-style outbox table."""
    with closing(_Subject(mysql_url, DEBEZIUM)) as made:
        yield made


def test_a_journal_is_delivered_intact(subject: _Subject) -> None:
    """Check ids, sequence numbers, tags, types, times and payloads, including backfilled rows."""
    layout = subject.layout
    written = events_of(["order-1", _LONG_ID])
    subject.write(*written[:2])
    subject.installer().install(None)
    assert subject.installer().inspect().errors == ()
    subject.write(*written[2:])
    reading = Reading(subject, WIDE)
    found = reading.poll()
    assert len(found) == len(written)
    for row, event in zip(found, written, strict=True):
        require_same(layout, row, event)
    assert reading.poll() == []
    assert subject.installer().bypassed(10) == 0
    with closing(MysqlSource(subject.url, subject.table, reading.cursor, MAX_PAYLOAD)) as source:
        require_same_content(source, found)
        verified = [
            (pid.decode(), nr, set(tags), state, gone)
            for pid, nr, tags, state, gone in source.rows()
        ]
    assert sorted(verified) == sorted(
        (row.persistence_id, row.sequence_nr, set(row.tags), RowState.EXPECTED, False)
        for row in found
    )
    with closing(MysqlHealth(SqlTarget((APP, NAME), subject.url, subject.table))) as health:
        assert health.lag(reading.cursor.position, 100).rows == 0
        assert health.lag(None, 100).rows == len(written)
        assert set(health.tags(100, 10)) == set(layout.tags or TAGS)


def test_bridge_adds_no_blocking_between_transactions(subject: _Subject) -> None:
    """One transaction writes several tagged events while another one is open."""
    subject.installer().install(None)
    with closing(Client(subject.url)) as slow, closing(Client(subject.url)) as fast:
        for client in (slow, fast):
            client.execute("SET binlog_format = MIXED")  # the server's own default locks more
        subject.write_uncommitted(slow, *events_of(["a", "c"])[:4])
        fast.execute("SET innodb_lock_wait_timeout = 1")
        subject.write_uncommitted(fast, *events_of(["b", "d"])[:4])
        subject.write_uncommitted(fast, Event("e", 0, "{}", 0))
        fast.execute("COMMIT")
        reading = Reading(subject, WIDE)
        assert [row.persistence_id for row in reading.poll()] == ["b", "d", "b", "d", "e"]
        slow.execute("COMMIT")
        late = reading.poll()
    assert [row.persistence_id for row in late] == ["a", "c", "a", "c"]
    assert all(set(row.tags) == set(subject.layout.tags or TAGS) for row in late)


def test_uninstall_restores_the_original_schema(subject: _Subject) -> None:
    found = schema_dump(subject.url)
    for _ in range(2):
        subject.installer().install(None)
    assert subject.installer().inspect().errors == ()
    subject.installer().uninstall(None, drop_events=False)
    assert schema_dump(subject.url) == found
    subject.write(*events_of(["a"]))


def test_tags_outlast_their_event_until_its_copy_is_purged(mysql_url: str) -> None:
    """The event is deleted before it is relayed, as after a snapshot; a marker row keeps the
    highest sequence number.
    """
    with closing(_Subject(mysql_url, PEKKO)) as subject:
        subject.installer().install(None)
        subject.write(*(Event("a", nr, "{}", 0) for nr in (1, 2, 3)))
        subject.run("DELETE FROM event_journal WHERE sequence_number < 3")
        subject.run("UPDATE event_journal SET deleted = true")
        reading = Reading(subject, WIDE)
        found = [(row.sequence_nr, set(row.tags)) for row in reading.poll()]
        assert found == [(nr, set(TAGS)) for nr in (1, 2, 3)]
        with closing(MysqlSource(subject.url, subject.table, reading.cursor)) as source:
            assert [(row.sequence_nr, set(row.tags)) for row in source.rows()] == found
            assert list(source.kept_from([b"a"])) == [(b"a", 4)]
        outbox = MysqlOutbox(SqlTarget((APP, NAME), subject.url, subject.table), kept=1)
        with closing(outbox):
            purge(outbox, reading.cursor)
        left = subject.run("SELECT event, COUNT(*) FROM bridge_tags GROUP BY event")
        assert left == (("3", len(TAGS)),)


def test_outbox_table_rows_are_numbered_on_insert(outbox_table: _Subject) -> None:
    """Existing rows arrive first, and once; the application may delete its rows immediately."""
    subject = outbox_table
    subject.write(Event("a", 0, "1", 0), Event("b", 0, "2", 0))
    for _ in range(2):
        subject.installer().install(None)
    with closing(Client(subject.url)) as client:
        subject.write_uncommitted(client, Event("a", 0, "3", 0), Event("a", 0, "4", 0))
        client.execute(
            "INSERT INTO outbox SELECT id, 'order', 'a', 't', CONCAT(payload + 2) FROM outbox"
            " WHERE aggregateid = 'a' AND payload > 2 ORDER BY payload"
        )
        client.execute("DELETE FROM outbox")
        client.execute("COMMIT")
    subject.run("DROP TRIGGER bridge_outbox_copy")
    subject.installer().install(None)
    subject.write(Event("a", 0, "7", 0))
    rows = Reading(subject, WIDE).poll()
    assert sorted((row.persistence_id, row.payload) for row in rows[:2]) == [
        ("a", b"1"),
        ("b", b"2"),
    ]
    assert [row.payload for row in rows[2:]] == [b"3", b"4", b"5", b"6", b"7"]
    numbers = [row.sequence_nr for row in rows]
    assert numbers == sorted(set(numbers))


def test_an_outbox_table_is_copied_once_open_transactions_have_ended(
    outbox_table: _Subject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Concurrent writes are neither lost nor published twice."""
    monkeypatch.setattr(
        "bridge.journals.mysql.setup.lock_retry._IDLE_WAIT_S", 0
    )  # the table will never be idle
    subject = outbox_table
    with closing(Client(subject.url)) as client, ThreadPoolExecutor(1) as pool:
        subject.write_uncommitted(client, Event("a", 0, "1", 0))
        installing = pool.submit(subject.installer().install, None)
        wait_until(lambda: subject.run(_LOCKING), what="the installation waits for the writer")
        subject.write(Event("b", 0, "2", 0))
        assert not installing.done()
        client.execute("COMMIT")
        installing.result(timeout=60)
    subject.write(Event("a", 0, "3", 0))
    rows = Reading(subject, WIDE).poll()
    assert sorted(row.payload or b"" for row in rows) == [b"1", b"2", b"3"]
    assert rows[-1].payload == b"3"


def test_waiting_events_that_cannot_be_copied_in_order_are_refused(
    outbox_table: _Subject, monkeypatch: pytest.MonkeyPatch
) -> None:
    subject = outbox_table
    subject.write(Event("a", 0, "1", 0), Event("a", 0, "2", 0))
    with pytest.raises(SetupError, match="nothing shows their order"):
        subject.installer().install(None)
    assert len(subject.run("SHOW TABLES")) == 1
    monkeypatch.setattr(unnumbered, "MAX_UNNUMBERED", 1)
    with pytest.raises(SetupError, match="nothing shows their order"):
        subject.installer().install(None)
    subject.table = replace(subject.table, columns=replace(DEBEZIUM.shape, event_id=None))
    with pytest.raises(SetupError, match="more than 1 events without sequence numbers"):
        subject.installer().install(None)
    monkeypatch.undo()
    subject.run("ALTER TABLE outbox ADD n BIGINT NOT NULL")
    subject.run("UPDATE outbox SET n = 9 - payload")
    subject.table = replace(subject.table, columns=replace(DEBEZIUM.shape, id="n"))
    subject.installer().install(None)
    assert [row.payload for row in Reading(subject, WIDE).poll()] == [b"2", b"1"]


def test_verify_sees_an_unnumbered_row_without_a_copy(outbox_table: _Subject) -> None:
    subject = outbox_table
    subject.installer().install(None)
    subject.write(*events_of(["a"])[:2])
    subject.run("UPDATE outbox SET payload = '[]' LIMIT 1")
    with closing(MysqlSource(subject.url, subject.table, None, MAX_PAYLOAD)) as source:
        for rows in (source.rows(), source.rows_of([b"a"])):
            assert sorted((row.state, row.gone) for row in rows) == [
                (RowState.PENDING, False),
                (RowState.PENDING, True),
                (RowState.NOT_COPIED, False),
            ]
