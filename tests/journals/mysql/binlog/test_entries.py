"""XA, compression, statements and renamed columns: an entry costs at most its own rows."""

from contextlib import closing
from dataclasses import replace

import pytest

from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.events import compression
from bridge.journals.mysql.binlog.health import BinlogHealth
from bridge.journals.mysql.binlog.stream import transactions
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.factories import SqlTarget
from bridge.layouts import LAYOUTS
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading, keys
from tests.journals.mysql.subject import Client, MysqlSubject
from tests.logs.capture import capture_logs
from tests.services.mysql import database_of

_NARROW = PageLimits(max_rows=2, max_bytes=150)
_AS_TEXT = "SET binlog_format = STATEMENT"


def _insert(pid, number, payload="'{}'"):
    return f"INSERT INTO events VALUES ('{pid}', {number}, {payload}, 'a', 1000)"


def _run(subject, *statements):
    """Run statements in one session of their own."""
    with closing(Client(subject.url)) as client:
        for statement in statements:
            client.execute(statement)


def _prepare(name, *statements):
    return f"XA START '{name}'", *statements, f"XA END '{name}'", f"XA PREPARE '{name}'"


@pytest.mark.parametrize("limits", [WIDE, _NARROW], ids=["in-memory", "read-twice"])
@pytest.mark.parametrize("restarts", [False, True])
def test_prepared_rows_are_read_at_their_commit(journal, monkeypatch, limits, restarts):
    monkeypatch.setattr(transactions, "_LOOK_BACK", (1, 100))
    reading = Reading(journal, limits)
    reading.poll()
    with closing(Client(journal.url)) as first, closing(Client(journal.url)) as second:
        for statement in _prepare("a b", *(_insert("xa", n) for n in (1, 2, 3))):
            first.execute(statement)
        for statement in _prepare("c", _insert("undone", 1)):
            second.execute(statement)
        journal.commit(("p", 1))
        before = keys(reading.poll())
        second.execute("XA ROLLBACK 'c'")
        first.execute("XA COMMIT 'a b'")
    _run(journal, *_prepare("c", _insert("xa", 4)), "XA COMMIT 'c'")
    journal.commit(("p", 2))
    found = []
    while ("p", 2) not in found:
        if restarts:
            reading.restart()
        found += keys(reading.page().rows)
    assert before == [("p", 1)]
    assert found == [*(("xa", n) for n in (1, 2, 3, 4)), ("p", 2)]


def test_prepared_rows_are_found_in_the_first_file_of_a_log(request, logging_mysql):
    logging_mysql.reset_log()
    journal = request.getfixturevalue("journal")
    reading = Reading(journal)
    with closing(Client(journal.url)) as client:
        for statement in _prepare("x", _insert("xa", 1)):
            client.execute(statement)
        journal.commit(("p", 1))
        reading.poll()
        logging_mysql.run("FLUSH BINARY LOGS")
        client.execute("XA COMMIT 'x'")
    reading.restart()
    assert keys(reading.poll()) == [("xa", 1)]


def test_a_commit_of_purged_rows_stops_the_reader(journal, logging_mysql):
    reading = Reading(journal)
    with closing(Client(journal.url)) as client:
        for statement in _prepare("x", _insert("xa", 1)):
            client.execute(statement)
        try:
            reading.poll()
            reading.journal.close()
            logging_mysql.purge_log()
        finally:
            client.execute("XA COMMIT 'x'")
    reading.restart()
    with pytest.raises(OperatorError, match="no longer has the rows that it prepared"):
        reading.poll()


@pytest.mark.parametrize(
    "mysql_product", ["mariadb", pytest.param("mysql", marks=pytest.mark.stores)]
)
def test_compressed_entries_are_read(journal, logging_mysql, monkeypatch):
    monkeypatch.setattr(compression, "IN_MEMORY_BYTES", 1_000_000)
    setting = "log_bin_compress" if logging_mysql.is_mariadb else "binlog_transaction_compression"
    reading = Reading(journal)
    reading.poll()
    sizes = [5_000, 2_500_000, 300]
    logging_mysql.run(f"SET GLOBAL {setting} = ON")
    try:
        assert journal.installer().inspect().errors == ()
        _run(
            journal,
            *(_insert("p", n, f"REPEAT('x', {size})") for n, size in enumerate(sizes, start=1)),
            "UPDATE events SET tags = 'b'",
            "DELETE FROM events",
            *_prepare("x", _insert("p", 4, "REPEAT('x', 400)")),
            "XA COMMIT 'x'",
            f"RENAME TABLE events TO other /* {'x' * 500} */",
            "RENAME TABLE other TO events",
        )
    finally:
        logging_mysql.run(f"SET GLOBAL {setting} = OFF")
    logged = logging_mysql.run("SHOW BINARY LOGS")[-1][0]
    kinds = {event[2] for event in journal.run("SHOW BINLOG EVENTS IN %s", logged)}
    assert kinds & {"Write_rows_compressed_v1", "Transaction_payload"}
    assert [row.payload for row in reading.page().rows] == [b"x" * n for n in (*sizes, 400)]
    with pytest.raises(OperatorError, match="was renamed"):
        reading.page()


def test_a_statement_is_passed_only_if_it_cannot_have_written_events(journal, logging_mysql):
    _run(journal, "CREATE TABLE others (id INT)")
    user = database_of(journal.url)
    logging_mysql.run("CREATE USER %s", user)
    try:
        journal.installer().install(user)
        root, journal.url = journal.url, journal.url.replace("root@", f"{user}@")
        reading = Reading(journal)
        reading.poll()
        relay, journal.url = journal.url, root
        _run(journal, _AS_TEXT, "INSERT INTO others VALUES (1)", "UPDATE others SET id = 2")
        journal.commit(("p", 1))
        with pytest.raises(OperatorError, match="privilege TRIGGER on others"):
            reading.poll()
        journal.run(f"GRANT TRIGGER ON others TO {user}")
        journal.url = relay
        reading.restart()
        assert keys(reading.poll()) == [("p", 1)]
    finally:
        logging_mysql.run("DROP USER %s", user)


@pytest.mark.parametrize(
    ("verb", "statement"),
    [("INSERT", "INSERT INTO others VALUES (2)"), ("DELETE", "DELETE FROM others")],
)
def test_a_statement_whose_trigger_writes_events_stops_the_reader(journal, verb, statement):
    trigger = f"CREATE TRIGGER t AFTER {verb} ON others FOR EACH ROW {_insert('p', 1)}"
    _run(journal, "CREATE TABLE others (id INT)", "INSERT INTO others VALUES (1)", trigger)
    reading = Reading(journal)
    _run(journal, _AS_TEXT, statement)
    with pytest.raises(OperatorError, match="a trigger"):
        reading.poll()


def test_a_statement_whose_trigger_was_dropped_since_stops_the_reader(journal):
    trigger = f"CREATE TRIGGER t AFTER INSERT ON others FOR EACH ROW {_insert('p', 1)}"
    _run(journal, "CREATE TABLE others (id INT)", trigger)
    reading = Reading(journal)
    _run(journal, _AS_TEXT, "INSERT INTO others VALUES (1)", "DROP TRIGGER t")
    with pytest.raises(OperatorError, match="may have been dropped since"):
        reading.poll()


def _doubts(reading):
    """Read to the end of the log; return the new keys, and the reasons of the warnings."""
    with capture_logs() as logs:
        found = keys(reading.poll())
    loud = (line for line in logs if line["log_level"] != "info")
    missed = (line["what"] for line in loud if line["event"] == "events_possibly_missed")
    return found, [what.rpartition(", and ")[2] for what in missed]


def test_a_statement_whose_triggers_the_relay_cannot_see_is_reported_in_its_database(
    journal, logging_mysql
):
    user = database_of(journal.url)
    far, hidden = f"{user}_far.t", _insert("hidden", 1).replace("events", f"{user}.events")
    logging_mysql.run("CREATE USER %s", user)
    try:
        _run(
            journal,
            f"CREATE DATABASE {user}_far",
            f"CREATE TABLE {far} (id INT)",
            f"CREATE TRIGGER {far} AFTER INSERT ON {far} FOR EACH ROW {hidden}",
            "CREATE TABLE others AS SELECT 1 AS id",
            f"CREATE TRIGGER t AFTER DELETE ON others FOR EACH ROW {_insert('hidden', 2)}",
        )
        journal.installer().install(user)
        root, journal.url = journal.url, journal.url.replace("root@", f"{user}@")
        reading = Reading(journal)
        reading.poll()
        journal.url = root
        _run(journal, _AS_TEXT, f"INSERT INTO {far} VALUES (1)", *["DELETE FROM others"] * 2)
        journal.commit(("p", 1))
        why = "without the privilege TRIGGER on {}, its triggers cannot be ruled out"
        assert _doubts(reading) == ([("p", 1)], [why.format("others")])
        target = SqlTarget(journal.table.reader, journal.url, journal.table)
        with closing(BinlogHealth(target)) as health:
            assert list(health.recorded_losses(has_trigger=False)) == ["events_possibly_missed"]
    finally:
        logging_mysql.run("DROP USER %s", user)
        logging_mysql.run(f"DROP DATABASE IF EXISTS {user}_far")


@pytest.mark.parametrize(("parted", "plain"), [("events", "other"), ("other", "events")])
def test_rows_that_come_by_an_exchange_are_reported_once(journal, parted, plain):
    reading = Reading(journal)
    reading.poll()
    _run(
        journal,
        "CREATE TABLE other LIKE events",
        _insert("hidden", 1).replace("events", "other"),
        f"ALTER TABLE {parted} PARTITION BY HASH (sequence_nr) PARTITIONS 1",
        f"ALTER TABLE {parted} EXCHANGE PARTITION p0 WITH TABLE {plain}",
    )
    journal.commit(("p", 1))
    found, [why] = _doubts(reading)
    assert (found, "by an exchange" in why) == ([("p", 1)], True)
    with capture_logs() as logs:
        reading.restart()
    assert "events_possibly_missed" not in str(logs)


def test_a_delete_is_reported_unless_it_is_proven_harmless(journal):
    _run(
        journal,
        *(f"CREATE TABLE {name} AS SELECT 1 AS id" for name in ("plain", "calls", "dropped")),
        f"CREATE PROCEDURE store(n INT) {_insert('hidden', 'n')}",
        f"CREATE TRIGGER unfired AFTER INSERT ON plain FOR EACH ROW {_insert('p', 1)}",
        "CREATE TRIGGER a AFTER DELETE ON calls FOR EACH ROW CALL store(1)",
        "CREATE TRIGGER b AFTER DELETE ON dropped FOR EACH ROW CALL store(2)",
    )
    reading = Reading(journal)
    reading.poll()
    harmless = "DELETE FROM plain", "DELETE FROM events", "DELETE FROM mysql.func WHERE name = ''"
    _run(journal, _AS_TEXT, *harmless, "CREATE TEMPORARY TABLE scratch (id INT)")
    assert _doubts(reading) == ([], [])
    _run(journal, _AS_TEXT, "DELETE FROM calls", "DELETE FROM dropped", "DROP TRIGGER b")
    assert _doubts(reading) == (
        [],
        ["table calls has a trigger", "the triggers of dropped may have been dropped since"],
    )


def test_deleted_events_after_an_unreadable_entry_stay_readable(journal):
    reading = Reading(journal)
    reading.poll()
    _run(journal, _AS_TEXT, _insert("p", 1))
    journal.commit(("p", 2), ("p", 3))
    journal.run("DELETE FROM events WHERE persistence_id = 'p' AND sequence_nr = 2")
    with pytest.raises(OperatorError, match="it writes to the journal"):
        reading.poll()
    journal.installer().install(None)
    with pytest.raises(OperatorError, match="reanchor"):
        reading.restart()  # it would skip the entry
    found = keys(Reading(journal).poll())
    assert found == [("old", 1), ("old", 2), ("p", 1), ("p", 2), ("p", 3)]


def test_waiting_rows_are_read_under_a_columns_later_name(logged_url):
    def subject(payload):
        layout = replace(LAYOUTS["debezium-outbox"], payload=payload)
        table = MysqlTable("debezium-outbox", None, "outbox", (APP, NAME), layout)
        return MysqlSubject(logged_url, table)

    def write(value):
        return f"INSERT INTO outbox VALUES (UUID(), 'order', 'a', 't', '{value}')"

    with closing(subject("payload")) as old, closing(subject("body")) as new:
        old.run(
            "CREATE TABLE outbox (id CHAR(36), aggregatetype TEXT, aggregateid TEXT, type TEXT,"
            " payload TEXT)"
        )
        old.installer().install(None)
        _run(old, write(1), "ALTER TABLE outbox CHANGE payload data TEXT", write(2))
        _run(old, "ALTER TABLE outbox RENAME COLUMN data TO body", write(3), "DELETE FROM outbox")
        assert [row.payload for row in Reading(new).poll()] == [b"1", b"2", b"3"]
