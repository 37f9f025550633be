"""The binlog of a real server, which can hold uncommitted or unreadable events."""

import tracemalloc
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Any

import pytest

from bridge.core.model.gtids import Gtid, SourceGtid
from bridge.core.model.positions import BinlogPosition
from bridge.errors import BridgeError, OperatorError, SetupError, UnavailableError
from bridge.journals.mysql.binlog.gtid_range import end_now
from bridge.journals.mysql.binlog.stream.reader import open_log
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.ports.journal import PageLimits
from tests.contracts.journal_subject import WIDE, Key, Reading, keys
from tests.journals.mysql.subject import ACTOR_TS_LOG, Client, MysqlSubject
from tests.services import MysqlFactory, MysqlServer
from tests.services.mysql import READABLE_LOG, database_of, numbers
from tests.waiting import wait_until

_NARROW = PageLimits(max_rows=3, max_bytes=2_000)
_SHARED_TABLE_ID = 130
"""Above the ids that a server uses while it starts."""
_INSERT = "INSERT INTO events VALUES (%s, %s, '{}', 'a', 1)"


@contextmanager
def _client(journal: MysqlSubject) -> Iterator[Client]:
    with closing(Client(journal.url)) as client:
        yield client


@pytest.mark.parametrize("limits", [WIDE, _NARROW], ids=["in-memory", "read-twice"])
def test_rolled_back_rows_in_the_binlog_are_skipped(
    journal: MysqlSubject, limits: PageLimits, mysql_product: str
) -> None:
    """MariaDB logs them if the transaction has created a temporary table."""
    reading = Reading(journal, limits)
    with _client(journal) as client:
        for end in ("ROLLBACK", "COMMIT"):
            client.execute("BEGIN")
            client.execute("CREATE TEMPORARY TABLE mine (id INT)")
            for nr in range(1, 30):
                client.execute(_INSERT, (end, nr))
            client.execute("SAVEPOINT `a b`")
            for nr in range(30, 60):
                client.execute(_INSERT, (end, nr))
            client.execute("ROLLBACK TO `a b`")
            client.execute(_INSERT, (end, 30))
            client.execute(end)
            client.execute("DROP TEMPORARY TABLE mine")
    if mysql_product == "mariadb":
        logged = journal.run("SHOW BINLOG EVENTS")
        assert {"ROLLBACK", "ROLLBACK TO `a b`"} <= {event[5] for event in logged}
    expected = [("old", 1), ("old", 2), *(("COMMIT", nr) for nr in range(1, 31))]
    found: list[Key] = []
    while len(found) < len(expected):
        found += keys(reading.page().rows)
        reading.restart()
    assert found == expected
    assert reading.poll() == []


def test_a_large_transaction_takes_no_more_memory_than_a_page(journal: MysqlSubject) -> None:
    reading = Reading(journal, PageLimits(max_rows=1_000, max_bytes=4_000_000))
    reading.poll()
    journal.run(
        "INSERT INTO events SELECT 'large', seq, REPEAT(CHAR(65 + seq MOD 26), 1000000), 'a', 1"
        f" FROM {numbers(60)}"
    )
    tracemalloc.start()
    try:
        found = 0
        for number in range(60):
            rows = reading.page().rows
            found += len(rows)
            assert all(len(row.payload or b"") == 1_000_000 for row in rows), number
            if found == 60:
                break
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert found == 60
    assert peak < 25_000_000


def test_rows_stay_correct_when_columns_are_added_and_dropped(journal: MysqlSubject) -> None:
    reading = Reading(journal)
    reading.poll()
    journal.commit(("p", 1))
    journal.run("ALTER TABLE events ADD COLUMN more BIGINT UNSIGNED DEFAULT 18446744073709551615")
    journal.commit(("p", 2))
    journal.run("ALTER TABLE events MODIFY COLUMN timestamp BIGINT NOT NULL FIRST")
    journal.commit(("p", 3))
    journal.run("ALTER TABLE events DROP COLUMN more")
    journal.commit(("p", 4))
    journal.run("CREATE TABLE _events_new LIKE events")
    journal.run("RENAME TABLE events TO events_before, _events_new TO events")
    journal.commit(("p", 5))
    rows = reading.poll()
    assert keys(rows) == [("p", nr) for nr in range(1, 6)]
    assert {(row.payload, row.tags, row.timestamp_ms) for row in rows} == {(b"{}", ("a",), 1_000)}


def _table_ids(journal, *tables):
    """Return the id under which the log has each change of these tables."""
    return [
        int(event[5].split(" ")[1])
        for file, *_ in journal.run("SHOW BINARY LOGS")
        for event in journal.run("SHOW BINLOG EVENTS IN %s", file)
        if event[2] == "Table_map" and any(f".{table})" in event[5] for table in tables)
    ]


def _use_up_table_ids(journal, below):
    """Open a table again and again, because MySQL's own threads open a varying number of them."""
    last_id = 0
    while last_id < below - 1:
        journal.run("FLUSH LOCAL TABLES events, others, spare")
        journal.run("INSERT INTO spare VALUES (1)")
        last_id = _table_ids(journal, "spare")[-1]


def test_a_table_that_reuses_the_journals_table_id_after_a_crash_is_ignored(
    private_mysql: MysqlFactory,
) -> None:
    """The server assigns ids to tables as it opens them, from the same value after each start."""
    server = private_mysql(READABLE_LOG)
    journal = MysqlSubject(server.create_database(), ACTOR_TS_LOG)
    journal.run("CREATE TABLE others LIKE events")
    journal.run("CREATE TABLE spare (n INT)")
    journal.installer().install(None)
    with closing(journal):
        reading = Reading(journal)
        for number, table in enumerate(("events", "others", "events")):
            server.kill()
            server.start()
            _use_up_table_ids(journal, below=_SHARED_TABLE_ID)
            journal.run(f"INSERT INTO {table} VALUES (%s, 1, '{{}}', 'a', 1)", f"{table}-{number}")
        assert _table_ids(journal, "events", "others") == [_SHARED_TABLE_ID] * 3
        reading.restart()
        assert keys(reading.poll()) == [("events-0", 1), ("events-2", 1)]


def test_one_phase_xa_and_xa_on_other_tables_are_tolerated(
    journal: MysqlSubject,
) -> None:
    reading = Reading(journal, start="now")
    journal.run("CREATE TABLE others AS SELECT * FROM events")
    with _client(journal) as client:
        for table, endings in (
            ("others", ["PREPARE 'x'", "COMMIT 'x'"]),
            ("events", ["COMMIT 'x' ONE PHASE"]),
        ):
            client.execute("XA START 'x'")
            client.execute(_INSERT.replace("events", table), (table, 1))
            for ending in ("END 'x'", *endings):
                client.execute(f"XA {ending}")
    assert keys(reading.poll()) == [("events", 1)]


def test_commits_around_the_init_snapshot_arrive_once(
    logged_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    execute = MysqlSession.rows

    def between_commits(session: MysqlSession, statement: str, *params: Any) -> object:
        if "CONSISTENT SNAPSHOT" not in statement:
            return execute(session, statement, *params)
        subject.commit(("p", 1))
        execute(session, statement)
        subject.commit(("p", 2))
        return ()

    monkeypatch.setattr(MysqlSession, "rows", between_commits)
    with closing(MysqlSubject(logged_url, ACTOR_TS_LOG)) as subject:
        subject.installer().install(None)
        subject.commit(("p", 3))
        assert keys(Reading(subject).poll()) == [("p", 1), ("p", 2), ("p", 3)]


def test_latin1_strings_are_decoded_as_the_server_decodes_them(logged_url: str) -> None:
    subject = MysqlSubject(logged_url, ACTOR_TS_LOG)
    subject.run("ALTER TABLE events CONVERT TO CHARACTER SET latin1")
    subject.installer().install(None)
    codes = "".join(f"{code:02x}" for code in range(32, 256))
    subject.run(f"INSERT INTO events VALUES ('Köln', 1, x'{codes}', 'grün', 7)")
    [(payload,)] = subject.run("SELECT CAST(CONVERT(payload USING utf8mb4) AS BINARY) FROM events")
    with closing(subject):
        [row] = Reading(subject).poll()
    assert (row.persistence_id, row.payload, row.tags) == ("Köln", payload, ("grün",))


_SHORT_INSERT = "INSERT INTO events (persistence_id, sequence_nr, timestamp) VALUES ('p', 2, 1)"

_UNREADABLE = {
    "logged as text": ["SET binlog_format = STATEMENT", "INSERT"],
    "binlog_row_image": ["SET binlog_row_image = MINIMAL", "INSERT"],
    "was renamed": ["RENAME TABLE events TO `other ones`", "RENAME TABLE `other ones` TO events"],
    "was replaced by table next": [
        "CREATE TABLE next AS SELECT * FROM events",
        "RENAME TABLE events TO old, next TO events",
    ],
}


@pytest.mark.parametrize("why", _UNREADABLE)
def test_the_relay_stops_if_the_binlog_does_not_show_the_committed_rows(
    journal: MysqlSubject, why: str
) -> None:
    reading = Reading(journal)
    assert len(reading.poll()) == 2
    journal.commit(("p", 1))
    with _client(journal) as client:
        for statement in _UNREADABLE[why]:
            client.execute(_SHORT_INSERT if statement == "INSERT" else statement)
    assert keys(reading.page().rows) == [("p", 1)], "everything before it is delivered"
    with pytest.raises(OperatorError, match=why):
        reading.page()
    reading.restart()
    with pytest.raises(OperatorError, match=why):
        reading.page()
    journal.installer().install(None)
    again = keys(Reading(journal).poll())
    assert ("p", 1) in again, "a new beginning leaves that place behind"


@pytest.mark.parametrize(
    ("setting", "wrong", "right"),
    [
        ("binlog_format", "MIXED", "ROW"),
        ("binlog_row_image", "MINIMAL", "FULL"),
        ("binlog_row_metadata", "MINIMAL", "FULL"),
        ("sync_binlog", "0", "1"),
        ("innodb_flush_log_at_trx_commit", "2", "1"),
    ],
)
def test_a_server_that_does_not_log_enough_is_refused(
    journal: MysqlSubject, logging_mysql: MysqlServer, setting: str, wrong: str, right: str
) -> None:
    reading = Reading(journal)
    logging_mysql.run(f"SET GLOBAL {setting} = {wrong}")
    try:
        assert any(setting in one.what for one in journal.installer().inspect().errors)
        with pytest.raises(SetupError, match=setting):
            reading.restart()
        with pytest.raises(SetupError, match=setting):
            journal.installer().install(None)
    finally:
        logging_mysql.run(f"SET GLOBAL {setting} = {right}")


def test_a_purged_binlog_is_not_skipped(journal: MysqlSubject, logging_mysql: MysqlServer) -> None:
    reading = Reading(journal)
    reading.poll()
    reading.journal.close()
    journal.commit(("p", 1))
    logging_mysql.purge_log()
    with pytest.raises(OperatorError, match="purged or reset"):
        reading.restart()
    with pytest.raises(OperatorError, match="purged or reset"):
        Reading(journal)
    journal.installer().install(None)
    assert keys(Reading(journal).poll()) == [("old", 1), ("old", 2), ("p", 1)]


@pytest.mark.parametrize("running", [True, False])
def test_a_reset_binlog_is_detected_even_after_it_has_grown_again(
    journal: MysqlSubject, logging_mysql: MysqlServer, running: bool
) -> None:
    reading = Reading(journal)
    reading.renew_witness()
    assert len(reading.poll()) == 2
    if not running:
        reading.journal.close()
    logging_mysql.reset_log()
    if running:
        with pytest.raises(BridgeError):
            reading.poll()
        return
    before = reading.cursor.position
    assert isinstance(before, BinlogPosition)
    with _client(journal) as client:
        for nr in range(1, before.taken.size + 3):
            client.execute(_INSERT, ("p", nr))
    with pytest.raises(OperatorError, match="was replaced"):
        Reading(journal)  # a reader without a cursor must not erase the evidence
    with pytest.raises(OperatorError, match="was replaced"):
        reading.restart()
    journal.installer().install(None)
    with pytest.raises(OperatorError, match="reanchor"):
        reading.restart()


def test_the_privileges_that_init_grants_suffice_and_missing_ones_are_reported(
    journal: MysqlSubject, logging_mysql: MysqlServer
) -> None:
    user = database_of(journal.url)
    logging_mysql.run("CREATE USER %s", user)
    logging_mysql.run(f"CREATE ROLE {user}_role")
    logging_mysql.run(f"GRANT {user}_role TO {user}")
    logging_mysql.run(
        f"SET DEFAULT ROLE {user}_role {'FOR' if logging_mysql.is_mariadb else 'TO'} {user}"
    )
    try:
        journal.installer().install(f"{user}_role")
        root, journal.url = journal.url, journal.url.replace("root@", f"{user}@")
        reading = Reading(journal)
        journal.url = root
        journal.commit(("p", 1))
        journal.url = root.replace("root@", f"{user}@")
        assert len(reading.poll()) == 3
        reading.renew_witness()
        assert len(reading.journal.read_entity("old", 1, 2)[0]) == 2
        assert journal.installer().inspect().errors == ()
        monitor = "BINLOG MONITOR" if logging_mysql.is_mariadb else "REPLICATION CLIENT"
        for privilege in ("REPLICATION SLAVE", monitor):
            logging_mysql.run(f"REVOKE {privilege} ON *.* FROM {user}_role")
            with pytest.raises(SetupError, match=privilege):
                reading.restart()
            with pytest.raises(SetupError, match=privilege):
                journal.installer().inspect().require_fit()
    finally:
        logging_mysql.run("DROP USER %s", user)
        logging_mysql.run(f"DROP ROLE {user}_role")


def test_waiting_for_the_log_can_be_interrupted(journal: MysqlSubject) -> None:
    with connect(journal.url, "tests") as session, ThreadPoolExecutor(1) as pool:
        here = end_now(session)
        later = here.having(Gtid(9, 9, 9) if session.is_mariadb else SourceGtid("elsewhere", 1))
        log = open_log(session, journal.url, ACTOR_TS_LOG, WIDE)
        log.check(BinlogPosition(here))
        waiting = pool.submit(log.read, BinlogPosition(here), later)
        log.interrupt()
        with pytest.raises(UnavailableError):
            waiting.result(timeout=30)
        log.close()


@pytest.mark.slow
def test_a_promoted_replica_resumes_at_the_primarys_position_unless_it_lacks_transactions(
    private_mysql: MysqlFactory,
) -> None:
    settings = {**READABLE_LOG, "log-slave-updates": "ON"}
    primary = private_mysql(settings)
    replica = private_mysql({**settings, "server-id": "2"})
    replica.follow(primary.port)
    journal = MysqlSubject(primary.create_database(), ACTOR_TS_LOG)
    journal.installer().install(None)
    with closing(journal):
        reading = Reading(journal)
        journal.commit(("p", 1), ("p", 2))
        assert len(reading.poll()) == 2
        wait_until(lambda: replica.logged() == primary.logged(), 60, "the replica has everything")
        replica.promote()
        ahead = reading.twin()
        ahead.restart()
        journal.commit(("lost", 1))
        assert len(ahead.poll()) == 1
        primary.kill()
        journal.url = replica.url(database_of(journal.url))
        journal.commit(("p", 3))
        reading.restart()
        assert keys(reading.poll()) == [("p", 3)]
        with pytest.raises(OperatorError, match="lacks the transactions"):
            ahead.restart()
        timeline = Reading(journal).cursor.identity.timeline
        ahead.switch_identity(replace(ahead.cursor.identity, timeline=timeline))  # --same-history
        with pytest.raises(OperatorError, match="binary log"):
            ahead.restart()


@pytest.mark.parametrize("errant", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_transaction_is_resumed_on_a_promoted_replica_only_if_it_comes_next_there(
    private_mysql: MysqlFactory, errant: bool
) -> None:
    settings = {**READABLE_LOG, "log-slave-updates": "ON"}
    primary = private_mysql(settings)
    replica = private_mysql({**settings, "server-id": "2", "loose-gtid-domain-id": "2"})
    replica.follow(primary.port)
    with closing(MysqlSubject(primary.create_database(), ACTOR_TS_LOG)) as journal:
        journal.installer().install(None)
        reading = Reading(journal, PageLimits(max_rows=1, max_bytes=1_000))
        assert reading.poll() == []
        wait_until(lambda: replica.logged() == primary.logged(), 60, "the replica has everything")
        if errant:
            replica.create_database()
        journal.commit(("p", 1), ("p", 2), ("p", 3))
        assert keys(reading.page().rows) == [("p", 1)]
        count = f"SELECT COUNT(*) FROM {database_of(journal.url)}.events"
        wait_until(lambda: replica.run(count) == ((3,),), 60, "the replica has the events")
        replica.promote()
        journal.url = replica.url(database_of(journal.url))
        if errant:
            with pytest.raises(OperatorError, match="inside a transaction"):
                reading.restart()
        else:
            reading.restart()
            assert keys(reading.poll()) == [("p", 2), ("p", 3)]
