"""Clean-up deletes an outbox table's published rows, and no other."""

from contextlib import closing

import pytest
from sqlalchemy import make_url, text

from bridge.relay.process.clean_up import schedule
from tests.integration.cleaning import clean_up, cleaner_of, left_by_clean_up, table_of
from tests.integration.log_bypass import bypass_the_log, prepare_bypass
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.logs.capture import capture_logs

_HOUR_MS = 3_600_000
_OLD = "UPDATE outbox SET created_at = '2020-01-01' WHERE message_key <> 'young'"
either_way = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _warnings(logs):
    return [line for line in logs if line["log_level"] == "warning"]


@either_way
@pytest.mark.sampled
@pytest.mark.slow_cases("mariadb-trigger")
def test_only_old_rows_that_every_cursor_has_passed_are_deleted(outbox, log):
    outbox.add("sent")
    outbox.sql("UPDATE outbox SET sent_at = created_at")
    outbox.configure_for(log=log, delete_after_ms=_HOUR_MS, more={"topics": {"max_topics": 1}})
    outbox.bridge.call("init")
    outbox.add("a", "young")
    outbox.drain()
    outbox.add("waits")
    outbox.add("parked", topic=f"{outbox.topic}.over-the-limit")
    outbox.add("parked")
    outbox.sql(_OLD)
    everything = outbox.keys_in_table()
    with table_of(outbox) as table, capture_logs() as logs:
        cleaner = cleaner_of(outbox, table)
        cleaner.step()
        outbox.add("after the listing")
        cleaner.step()
        assert outbox.keys_in_table() == sorted([*everything, "after the listing"])
        outbox.sql("DELETE FROM outbox WHERE message_key = 'a'")
        outbox.drain()
        cleaner.step()
    assert _warnings(logs) == []
    assert outbox.keys_in_table() == ["after the listing", "parked", "parked", "young"]


def test_a_listed_row_is_not_mistaken_for_its_successor_and_no_writer_is_waited_for(outbox):
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("replaced", "locked")
    with table_of(outbox) as table, closing(outbox.engine.connect()) as writer:
        rows = list(table.old_rows(10))
        outbox.sql("DELETE FROM outbox WHERE id = 1")
        if outbox.is_postgres:
            with outbox.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as alone:
                alone.execute(text("VACUUM outbox"))
        outbox.sql("INSERT INTO outbox (id, topic, message_key, body) VALUES (1, 't', 'new', '{}')")
        writer.execute(text("SELECT * FROM outbox WHERE id = 2 FOR UPDATE"))
        assert table.delete(rows) is None
        writer.rollback()
        assert table.delete(rows) == 1
    assert outbox.keys_in_table() == ["new"]


@pytest.mark.slow_cases("postgresql")
def test_a_locked_row_and_an_open_insert_keep_no_other_row(outbox):
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add(*"abcdef")
    with closing(outbox.engine.connect()) as writer:
        writer.execute(text("SELECT * FROM outbox WHERE id = 2 FOR UPDATE"))
        writer.execute(text("INSERT INTO outbox (topic, message_key, body) VALUES ('t', 'x', '')"))
        assert left_by_clean_up(outbox) == ["b"]
    assert "5 rows deleted, 1 kept (1 locked)" in outbox.bridge.call("status")


def test_a_row_that_the_trigger_has_not_copied_stays(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("copied", "changed")
    outbox.sql("UPDATE outbox SET body = 'later' WHERE message_key = 'changed'")
    assert left_by_clean_up(outbox) == ["changed"]


def _listed(outbox):
    """Count the entries of the backfill."""
    home = "bridge_public_outbox." * outbox.is_postgres
    return len(outbox.sql(f"SELECT 1 FROM {home}bridge_before"))


def test_a_row_that_has_bypassed_the_log_stays_and_is_reported(outbox, monkeypatch):
    monkeypatch.setattr(schedule, "_SWEEP_PAUSE", 0)
    prepare_bypass(outbox)
    outbox.add("backfill")
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    bypass_the_log(outbox, "bypassed")
    outbox.add("logged", "changed")
    outbox.sql("UPDATE outbox SET body = 'later' WHERE message_key = 'changed'")
    outbox.add(*(f"deleted by its writer {n}" for n in range(3)))
    outbox.sql("DELETE FROM outbox WHERE message_key LIKE 'deleted%'")

    def clean(cleaner, later):
        cleaner.step()
        outbox.add(later)
        outbox.drain()
        cleaner.step()
        return outbox.keys_in_table()

    with table_of(outbox) as table, capture_logs() as logs:
        cleaner = cleaner_of(outbox, table)
        assert clean(cleaner, "later") == ["bypassed", "changed", "later"]
        assert _listed(outbox) == 0
        assert clean(cleaner, "last") == ["bypassed", "changed", "last"], logs
    [report] = _warnings(logs)
    assert (report["event"], sorted(report["first"])) == ("unread_rows_kept", ["2", "4"])


def test_nothing_is_deleted_in_a_database_that_is_not_the_cursors(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a")

    def restore():
        outbox.drain()
        home = "bridge_public_outbox." * outbox.is_postgres
        outbox.sql(f"UPDATE {home}bridge_state s SET value = 'x' WHERE s.key LIKE 'witness%'")

    with capture_logs() as logs:
        clean_up(outbox, restore)
    assert [line["event"] for line in logs if "is not the database" in line.get("error", "")] == [
        "table_not_cleaned"
    ]
    assert outbox.keys_in_table() == ["a"]


def test_a_referenced_row_keeps_only_itself_and_check_and_status_name_the_cause(outbox):
    outbox.add(*(f"k{n}" for n in range(20)))
    unsigned = "" if outbox.is_postgres else "unsigned"
    outbox.sql(
        f"CREATE TABLE failed (event bigint {unsigned}, "
        "CONSTRAINT failed_event FOREIGN KEY (event) REFERENCES outbox (id))",
        "INSERT INTO failed VALUES (8)",
    )
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    with capture_logs() as logs:
        assert left_by_clean_up(outbox) == ["k7"]
    [warning] = _warnings(logs)
    assert ("failed_event" in warning["error"], "event id 8" in warning["error"]) == (True, True)
    report = outbox.bridge.end_of_call("status", "--json").json["journals"][0]["clean_up"]
    assert (report["deleted"], report["kept"]) == (19, {"refused": 1})
    assert "19 rows deleted, 1 kept (1 refused), last success" in outbox.bridge.call("status")
    checked = " ".join(outbox.bridge.call("check", "--connect").split())
    assert ("the clean-up keeps 1 row:" in checked, "failed_event" in checked) == (True, True)


def test_a_missing_replica_identity_is_named_and_its_hint_works(tmp_path, database_url, kafka, app):
    outbox = PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    outbox.sql("ALTER TABLE outbox DROP CONSTRAINT outbox_pkey")
    outbox.sql("CREATE PUBLICATION warehouse FOR TABLE outbox")
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    checked = outbox.bridge.end_of_call("check", "--connect")
    assert (checked.code, "REPLICA IDENTITY FULL" in " ".join(checked.out.split())) == (3, True)
    outbox.add("a")
    with capture_logs() as logs:
        assert left_by_clean_up(outbox) == ["a"]
    assert ["replica identity" in line["error"] for line in _warnings(logs)] == [True]
    outbox.sql("ALTER TABLE outbox REPLICA IDENTITY FULL")
    assert left_by_clean_up(outbox) == []


@pytest.mark.parametrize(
    ("kind", "values", "sent", "marked"),
    [
        ("boolean", ["false", "true", "NULL"], "mark", 1),
        ("boolean", ["false", "true", "false"], {"mark": False}, 2),
        ("bigint", ["0", "1767225600000", "1767225600"], "mark", 2),
        ("date", ["'0001-01-01'", "'1970-01-01'", "'2026-01-01'"], "mark", 1),
        ("varchar(9)", ["'NEW'", "'a.b'", "'aXb'", "'it''s'"], {"mark": ["a.b", "it's"]}, 2),
    ],
)
@pytest.mark.sampled
def test_the_kinds_of_marks(outbox, kind, values, sent, marked):
    outbox.sql(f"ALTER TABLE outbox ADD mark {kind}")
    for value in values:
        outbox.sql(f"INSERT INTO outbox (topic, body, mark) VALUES ('t', '', {value})")
    outbox.configure_for(log=True, columns={"sent": sent})
    with table_of(outbox) as table:
        found = table.marks()
    assert (found.sent, found.unsent) == (marked, len(values) - marked)
    assert isinstance(sent, dict) or found.other is None


def test_a_status_needs_its_values(outbox):
    outbox.add("a")
    outbox.configure_for(log=True, columns={"sent": "message_key"})
    refused = outbox.bridge.end_of_call("init")
    assert (refused.code, "sent: {message_key: [SENT]}" in refused.err) == (3, True)


@pytest.mark.parametrize("log", [True, pytest.param(False, marks=pytest.mark.slow)])
@pytest.mark.slow_cases("mariadb-True")
def test_check_tries_the_privilege_that_init_grants(outbox, log):
    role, admin = f"relay_{outbox.topic[-12:]}", outbox.url
    create = (
        "ROLE {} LOGIN REPLICATION PASSWORD 'x'"
        if outbox.is_postgres
        else "USER {} IDENTIFIED BY 'x'"
    )
    outbox.sql(f"CREATE {create.format(role)}")
    as_relay = make_url(admin).set(username=role, password="x").render_as_string(False)
    for granted, code in (({}, 3), ({"delete_after_ms": 0}, 0)):
        outbox.configure_for(log=log, **granted)
        outbox.bridge.call("init", "--relay-role", role)
        outbox.configure_for(log=log, url=as_relay, delete_after_ms=0)
        checked = outbox.bridge.end_of_call("check", "--connect")
        assert ("published rows can be deleted" in checked.out, checked.code) == (not code, code)
        assert ("`delete_after_ms` needs DELETE" in checked.out) == bool(code)
    outbox.add("a")
    outbox.drain()
    assert "cannot list transactions" not in outbox.bridge.call("status")
    outbox.bridge.call("verify", "--write-receipts")
    assert left_by_clean_up(outbox) == []


@either_way
@pytest.mark.sampled
def test_a_table_whose_event_id_is_not_its_primary_key_is_cleaned(outbox, log):
    """Only then does the clean-up search the table for repeated ids."""
    outbox.configure_for(log=log, delete_after_ms=0, columns={"event_id": "message_key"})
    outbox.bridge.call("init")
    outbox.add("a", "b")
    assert left_by_clean_up(outbox) == []


on_mysql = pytest.mark.parametrize("outbox", DATABASES[1:], indirect=True)


@on_mysql
def test_a_unique_key_serves_as_the_primary_key_and_init_refuses_a_table_with_neither(outbox):
    outbox.sql(
        "DROP TABLE outbox",
        "CREATE TABLE outbox (id bigint AUTO_INCREMENT, topic text, message_key varchar(99), "
        "body text, created_at datetime DEFAULT now(), sent_at datetime, KEY plain (id))",
    )
    outbox.configure_for(log=True, delete_after_ms=0)
    refused = outbox.bridge.end_of_call("init")
    assert (refused.code, "has no primary key" in refused.err) == (3, True), refused
    outbox.sql("CREATE UNIQUE INDEX `by id` ON outbox (id)")
    outbox.bridge.call("init")
    outbox.add("a", "b")
    assert left_by_clean_up(outbox) == []


@pytest.mark.stores
@pytest.mark.parametrize("outbox", ["mysql"], indirect=True)
def test_on_mysql_the_clean_up_waits_for_no_row_while_it_holds_another(outbox):
    """Such a wait is half of a deadlock, which the server may end by failing the application."""
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add(*"abcdef")
    waits = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'"
    with table_of(outbox) as table, closing(outbox.engine.connect()) as writer:
        rows = list(table.old_rows(10))
        writer.execute(text("UPDATE outbox SET sent_at = now() WHERE id = 5"))
        before = outbox.sql(waits)
        assert table.delete(rows) is None
        assert outbox.sql(waits) == before
        writer.commit()
        assert table.delete(rows) == 6


@either_way
@pytest.mark.sampled
@pytest.mark.slow_cases("postgresql-log")
def test_check_warns_of_rows_without_a_time_and_its_hint_frees_them(outbox, log):
    outbox.configure_for(
        log=log, delete_after_ms=_HOUR_MS, columns={"timestamp": "sent_at", "sent": False}
    )
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    assert "`columns.timestamp` is NULL" in outbox.bridge.call("check", "--connect")
    outbox.sql("UPDATE outbox SET sent_at = '2020-01-01'")
    assert "is NULL" not in outbox.bridge.call("check", "--connect")
    assert left_by_clean_up(outbox) == []
