"""MySQL-only behaviour of GTIDs and server identity."""

import uuid
from contextlib import closing

import pytest

from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.journals.mysql.binlog import gtid_range as extent
from bridge.journals.mysql.db.session import connect
from tests.contracts.journal_subject import Reading, keys
from tests.journals.mysql.subject import BRIDGE, ON_MYSQL, Client, MysqlSubject
from tests.services import MysqlFactory, MysqlServer

pytestmark = ON_MYSQL


def _commit_as(journal: MysqlSubject, gtid: str, nr: int) -> None:
    with closing(Client(journal.url)) as client:
        client.execute("SET gtid_next = %s", (gtid,))
        client.execute("INSERT INTO events VALUES ('p', %s, '{}', 'a', 1)", (nr,))


def test_gtids_of_other_sources_may_have_gaps_and_come_in_any_order(
    journal: MysqlSubject,
) -> None:
    reading, source = Reading(journal, start="now"), uuid.uuid4()
    for nr, number in enumerate((9_000, 2, 8_999), start=1):
        _commit_as(journal, f"{source}:{number}", nr)
        assert keys(reading.poll()) == [("p", nr)]
        reading.restart()
    assert f"{source}:2:8999-9000" in str(reading.cursor.position)


def test_gtids_imported_from_a_dump_stop_a_running_relay(journal: MysqlSubject) -> None:
    reading, dumped = Reading(journal, start="now"), f"{uuid.uuid4()}:1-5"
    journal.run("SET GLOBAL gtid_purged = %s", f"+{dumped}")
    with pytest.raises(OperatorError, match=f"no longer has .*{dumped}"):
        reading.poll()
    journal.installer().install(None)
    assert len(Reading(journal).poll()) == 2


def test_tagged_gtids_are_refused(journal: MysqlSubject, logging_mysql: MysqlServer) -> None:
    reading = Reading(journal, start="now")
    try:
        _commit_as(journal, "AUTOMATIC:repair", 1)
        with pytest.raises(SetupError, match="tag repair"):
            reading.poll()
        assert any("tagged" in one.what for one in journal.installer().inspect().errors)
    finally:
        logging_mysql.reset_log()


def test_a_server_that_stops_assigning_gtids_is_not_mistaken_for_idle(
    journal: MysqlSubject,
) -> None:
    reading = Reading(journal, start="now")
    journal.run("SET GLOBAL gtid_mode = ON_PERMISSIVE")
    try:
        for attempt in (reading.poll, reading.restart):
            with pytest.raises(SetupError, match="gtid_mode is ON_PERMISSIVE"):
                attempt()
    finally:
        journal.run("SET GLOBAL gtid_mode = ON")


def test_commits_out_of_binlog_order_are_refused(journal: MysqlSubject) -> None:
    journal.run("SET GLOBAL binlog_order_commits = OFF")
    try:
        with pytest.raises(SetupError, match="binlog_order_commits"):
            Reading(journal)
    finally:
        journal.run("SET GLOBAL binlog_order_commits = ON")


def test_the_snapshot_end_is_not_reported_while_an_open_transaction_has_a_gtid(
    logged_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(extent, "COMMIT_LIMIT_S", 0.0)
    gtid = f"{uuid.uuid4()}:7"
    with closing(Client(logged_url)) as client, connect(logged_url, "tests") as session:
        client.execute("SET gtid_next = %s", (gtid,))
        with pytest.raises(UnavailableError, match=f"7#{client.id}"):
            extent.end_at_snapshot(session)
        client.execute("COMMIT")
        assert gtid in str(extent.end_at_snapshot(session))


def test_reading_continues_when_columns_become_json(journal: MysqlSubject) -> None:
    reading = Reading(journal, start="now")
    journal.run("ALTER TABLE events ADD COLUMN more JSON DEFAULT (JSON_OBJECT('a', 1.5)) FIRST")
    journal.commit(("p", 1))
    reading.restart()
    assert keys(reading.poll()) == [("p", 1)]
    journal.run("ALTER TABLE events MODIFY COLUMN payload JSON")
    for nr in (2, 3):
        journal.run("""INSERT INTO events VALUES (NULL, 'p', %s, '{"b":1,"a":2}', 'a', 1)""", nr)
        printed = b'{"a": 2, "b": 1}'
        assert [(row.sequence_nr, row.payload) for row in reading.poll()] == [(nr, printed)]
        reading.restart()


@pytest.mark.slow
def test_a_copy_with_the_same_server_id_is_detected_by_its_uuid(
    ours: MysqlSubject, private_mysql: MysqlFactory
) -> None:
    reading = Reading(ours)
    other = private_mysql({"server-id": str(ours.run("SELECT @@server_id")[0][0])})
    copy = MysqlSubject(other.create_database(), BRIDGE)
    copy.installer().install(None)
    for row in ours.run("SELECT * FROM bridge_state"):
        copy.run("REPLACE INTO bridge_state VALUES (%s, %s, %s, %s)", *row)
    ours.url = copy.url
    with pytest.raises(OperatorError, match="timeline"):
        reading.restart()
