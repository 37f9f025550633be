"""Clean-up deletes an outbox table's published rows, and no other."""

from contextlib import closing

import pytest
from sqlalchemy import make_url, text

from bridge.config import load_config
from bridge.journals.registry import open_outbox_table
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.process import table_cleaner
from bridge.relay.process.outbox_purger import published_by_all
from bridge.relay.process.table_cleaner import TableCleaner
from bridge.relay.shard.runtime import ThreadRuntime
from tests.integration.log_bypass import bypass_the_log, prepare_bypass
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.logs.capture import capture_logs

pytestmark = pytest.mark.extended

_HOUR_MS = 3_600_000
_OLD = "UPDATE outbox SET created_at = '2020-01-01' WHERE message_key <> 'young'"
either_way = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _cleaner(outbox, table):
    config = load_config(outbox.bridge.config, {})
    brokers = brokers_of(config)
    return TableCleaner(
        lambda: table, lambda: published_by_all(config, "orders", brokers), ThreadRuntime()
    )


def _table(outbox):
    return closing(open_outbox_table(load_config(outbox.bridge.config, {}), "orders"))


@either_way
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
    with _table(outbox) as table, capture_logs() as logs:
        cleaner = _cleaner(outbox, table)
        cleaner.step()
        outbox.add("after the listing")
        cleaner.step()
        assert outbox.keys_in_table() == sorted([*everything, "after the listing"])
        outbox.sql("DELETE FROM outbox WHERE message_key = 'a'")
        outbox.drain()
        cleaner.step()
    assert [line for line in logs if line["event"] == "table_not_cleaned"] == []
    assert outbox.keys_in_table() == ["after the listing", "parked", "parked", "young"]


def test_a_listed_row_is_not_mistaken_for_its_successor_and_no_writer_is_waited_for(outbox):
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("replaced", "locked")
    with _table(outbox) as table, closing(outbox.engine.connect()) as writer:
        rows = table.old_rows((), 10).rows
        outbox.sql("DELETE FROM outbox WHERE id = 1")
        if outbox.is_postgres:
            with outbox.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as alone:
                alone.execute(text("VACUUM outbox"))
        outbox.sql("INSERT INTO outbox (id, topic, message_key, body) VALUES (1, 't', 'new', '{}')")
        writer.execute(text("SELECT * FROM outbox WHERE id = 2 FOR UPDATE"))
        assert table.delete(rows, ()) == 0
        writer.rollback()
        assert table.delete(rows, ()) == 1
    assert outbox.keys_in_table() == ["new"]


def test_a_row_that_the_trigger_has_not_copied_stays(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("copied", "changed")
    outbox.sql("UPDATE outbox SET body = 'later' WHERE message_key = 'changed'")
    with _table(outbox) as table:
        assert table.delete(table.old_rows((), 10).rows, ()) == 1
    assert outbox.keys_in_table() == ["changed"]


def _before(outbox):
    """Return the name of `bridge_before`, and that of its column for a receipt's hour."""
    if not outbox.is_postgres:
        return "bridge_before", "sequence_nr"
    [(home,)] = outbox.sql("SELECT schemaname FROM pg_tables WHERE tablename = 'bridge_before'")
    return f"{home}.bridge_before", "first_nr"


def test_a_row_that_has_bypassed_the_log_stays_and_is_reported(outbox, monkeypatch):
    prepare_bypass(outbox)
    outbox.add("backfill")
    outbox.configure_for(log=True, delete_after_ms=0)
    outbox.bridge.call("init")
    bypass_the_log(outbox, "bypassed")
    outbox.add("logged", "changed", "deleted by its writer")
    outbox.sql("UPDATE outbox SET body = 'later' WHERE message_key = 'changed'")
    outbox.sql("DELETE FROM outbox WHERE message_key = 'deleted by its writer'")
    before, hour = _before(outbox)
    receipts = f"SELECT count(*) FROM {before} WHERE {hour} < 0"

    def clean(cleaner, later):
        cleaner.step()
        outbox.add(later)
        outbox.drain()
        cleaner.step()
        return outbox.keys_in_table()

    with _table(outbox) as table, capture_logs() as logs:
        cleaner = _cleaner(outbox, table)
        assert clean(cleaner, "after the kept rows") == [
            "after the kept rows",
            "bypassed",
            "changed",
        ]
        monkeypatch.setattr(table_cleaner, "LISTED_ROWS", 1)
        assert outbox.sql(receipts) == [(3,)]
        assert not table.orphans(10)
        outbox.sql(f"UPDATE {before} SET {hour} = {hour} + 3 WHERE {hour} < 0")
        cleaner._orphans_due_ms = 0
        assert clean(cleaner, "last") == ["bypassed", "changed", "last"], logs
    assert outbox.sql(receipts) == [(1,)]
    [report] = [line for line in logs if line["log_level"] == "warning"]
    assert (report["event"], sorted(report["first"])) == ("unread_rows_kept", ["2", "4"])


def test_nothing_is_deleted_in_a_database_that_is_not_the_cursors(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a")
    with _table(outbox) as table, capture_logs() as logs:
        cleaner = _cleaner(outbox, table)
        cleaner.step()
        outbox.drain()
        [(home,)] = outbox.sql(
            "SELECT table_schema FROM information_schema.tables WHERE table_name = 'bridge_state'"
            if outbox.is_postgres
            else "SELECT DATABASE()"
        )
        outbox.sql(f"UPDATE {home}.bridge_state s SET value = 'x' WHERE s.key LIKE 'witness%'")
        cleaner.step()
    assert [line["event"] for line in logs if "is not the database" in line.get("error", "")] == [
        "table_not_cleaned"
    ]
    assert outbox.keys_in_table() == ["a"]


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
def test_the_kinds_of_marks(outbox, kind, values, sent, marked):
    outbox.sql(f"ALTER TABLE outbox ADD mark {kind}")
    for value in values:
        outbox.sql(f"INSERT INTO outbox (topic, body, mark) VALUES ('t', '', {value})")
    outbox.configure_for(log=True, columns={"sent": sent})
    with _table(outbox) as table:
        found = table.marks()
    assert (found.sent, found.unsent) == (marked, len(values) - marked)
    assert isinstance(sent, dict) or found.other is None


def test_a_status_needs_its_values(outbox):
    outbox.add("a")
    outbox.configure_for(log=True, columns={"sent": "message_key"})
    refused = outbox.bridge.end_of_call("init")
    assert (refused.code, "sent: {message_key: [SENT]}" in refused.err) == (3, True)


@pytest.mark.parametrize("log", [True, pytest.param(False, marks=pytest.mark.slow)])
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
    with _table(outbox) as table:
        read = table.confirm(table.old_rows((), 10).rows, (), 0)
        assert table.delete(read.rows, ()) == 1
        if log:
            table.delete_receipts(read.keys)
