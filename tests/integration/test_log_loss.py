"""`reanchor` and `uninstall` give up no event that only a log has held, unless a flag says so."""

import json
import uuid

import pytest

from bridge.config import load_config
from bridge.core.model.gtids import Gtid, GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.journals.postgres.wal.retention.advancing import KEPT_BYTES
from bridge.journals.registry import open_installer
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_REANCHOR = ("cursors", "reanchor", "--yes")
_TIME = 1_700_000_000_000
_AGES = {"id": {"id": "n"}, "timestamp": {"timestamp": "n", "timestamp_format": "ms"}}
_EVENTS = (
    "CREATE TABLE events (persistence_id varchar(255), sequence_nr bigint, payload text,"
    " tags text, timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
)


@pytest.fixture(params=["wal", "mariadb"])
def outbox(request, tmp_path, kafka, app):
    server = None
    if request.param == "wal":
        url = request.getfixturevalue("database_url")
    else:
        server = request.getfixturevalue("shared_mysql")(request.param, **READABLE_LOG)
        url = request.getfixturevalue("mysql_database")(request.param, **READABLE_LOG)
    stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
    stage.mysql = server
    stage.create_outbox()
    return stage


_ON_BINLOG = pytest.mark.parametrize("outbox", ["mariadb"], indirect=True)
_SLOW_ON_BINLOG = pytest.mark.parametrize(
    "outbox", ["wal", pytest.param("mariadb", marks=pytest.mark.slow)], indirect=True
)


def _lose_the_log(outbox):
    if outbox.mysql:
        outbox.mysql.purge_log()
        return
    outbox.sql(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
        " WHERE database = current_database() AND NOT temporary"
    )


def _keeps_one_file(server):
    server.run("PURGE BINARY LOGS TO %s", server.run("SHOW BINARY LOGS")[-1][0])
    return len(server.run("SHOW BINARY LOGS")) == 1


def _refused(outbox, *command):
    ended = outbox.bridge.end_of_call(*command)
    assert (ended.code != 0, "agree" in ended.out) == (True, False), ended
    return ended.err


def _stops(outbox):
    ended = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert ended.code == 6, ended
    return ended.err


def _coverage(outbox):
    return outbox.bridge.end_of_call("verify", "--json").json["coverage"]


def _event_store(outbox):
    outbox.sql(_EVENTS)
    outbox.configure(layout="actor-ts", install="none")
    outbox.bridge.call("init")


def _append(outbox, *numbers):
    values = (f"""('a', {n}, '{{"n": {n}}}', 'order', 1800000000000)""" for n in numbers)
    outbox.sql(f"INSERT INTO events VALUES {', '.join(values)}")


@_SLOW_ON_BINLOG
def test_rows_of_unknown_age_need_a_decision(outbox):
    outbox.write("old", 1)
    outbox.configure(start="now")
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.drain()
    outbox.write("a", 2)
    _lose_the_log(outbox)
    if outbox.mysql:  # so that it asks for a new start
        _stops(outbox)
    assert "are lost, unless" in outbox.bridge.end_of_run("init").err
    outbox.write("a", 3)
    assert "--drop-events" in _refused(outbox, *_REANCHOR)
    assert "2 rows have no record" in _refused(outbox, *_REANCHOR, "--drop-events")
    outbox.sql("DELETE FROM outbox WHERE aggregateid = 'old'")
    outbox.bridge.call(*_REANCHOR, "--drop-events", "--if-unknown", "publish")
    assert outbox.values() == {"a": [1, 2, 3]}
    assert "agree" not in outbox.bridge.end_of_call("verify").out
    assert "given_up_at_ms" in _coverage(outbox)
    assert "unpublished" not in outbox.bridge.call("uninstall")


@_SLOW_ON_BINLOG
def test_a_gap_is_refused_although_an_outbox_table_has_every_published_row(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.drain()
    outbox.write("a", 2, delete=True)
    outbox.write("a", 3)
    _renew_the_log(outbox)
    assert "--drop-events" in _refused(outbox, *_REANCHOR)
    assert "not compared" in outbox.bridge.call(*_REANCHOR, "--drop-events")
    assert outbox.values() == {"a": [1, 3]}
    assert "given_up_at_ms" in _coverage(outbox)


@_SLOW_ON_BINLOG
def test_a_gap_is_named_and_is_refused_if_an_event_store_deletes_rows(outbox):
    _event_store(outbox)
    _append(outbox, 1, 2)
    outbox.drain()
    _append(outbox, 3)
    outbox.sql("INSERT INTO events VALUES ('b', 1, '{}', 'order', 1)")
    outbox.sql("DELETE FROM events WHERE persistence_id = 'b'")
    _lose_the_log(outbox)
    outbox.bridge.call("init")
    shown = outbox.bridge.call(*_REANCHOR)
    assert ("not compared" in shown, "agree" in shown) == (True, False)
    assert "agree" not in outbox.bridge.call("verify")
    assert "given_up_at_ms" in _coverage(outbox)
    _append(outbox, 4)
    outbox.sql("DELETE FROM events WHERE sequence_nr IN (1, 4)")
    _lose_the_log(outbox)
    outbox.bridge.call("init")
    assert "--drop-events" in _refused(outbox, *_REANCHOR)
    assert "events may be unpublished" in outbox.bridge.call("uninstall")


@pytest.mark.slow_cases("wal")
def test_a_new_backfill_drops_no_deleted_event_that_the_log_still_has(outbox):
    _event_store(outbox)
    _append(outbox, 1)
    if outbox.mysql:
        outbox.drain()
        outbox.mysql.run("FLUSH BINARY LOGS")
        _append(outbox, 2)
        outbox.drain()
        wait_until(lambda: _keeps_one_file(outbox.mysql), 60, "the older files are purged")
    else:  # so that the slot advances
        outbox.sql(f"SELECT pg_logical_emit_message(true, 'x', repeat('x', {2 * KEPT_BYTES}))")
        _append(outbox, 2)
        outbox.drain()
    _append(outbox, 3, 4)
    outbox.sql("DELETE FROM events WHERE sequence_nr = 3")
    outbox.bridge.call("init")
    if not outbox.mysql:  # the slot is kept
        outbox.bridge.call(*_REANCHOR)
        assert _marked(outbox) == [(1, False), (2, False), (4, False), (3, True)]
        return
    assert "would drop 1 event that" in _refused(outbox, *_REANCHOR)
    outbox.drain()
    assert outbox.values() == {"a": [1, 2, 3, 4]}


@_ON_BINLOG
def test_an_unreadable_entry_costs_no_later_event(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1, delete=True)
    insert = """INSERT INTO outbox VALUES ('e2', 'order', 'a', 'Changed', '{"n": 2}')"""
    outbox.sql("SET binlog_format = STATEMENT", insert)
    outbox.write("a", 3, delete=True)
    outbox.write("a", 4)
    _stops(outbox)
    assert "cannot be counted" in _refused(outbox, "uninstall")
    outbox.bridge.call("init")
    assert "logged as text" in _refused(outbox, *_REANCHOR)
    outbox.bridge.call(*_REANCHOR, "--drop-events")
    assert outbox.values() == {"a": [1, 2, 3, 4]}
    assert outbox.verified() == {"compacted": 2, "compared": 2}


def _marked(outbox):
    return [
        (json.loads(record.value)["n"], "bridge_late" in dict(record.headers))
        for record in outbox.records()
    ]


@_ON_BINLOG
def test_events_between_unreadable_entries_are_late_even_if_they_are_parked(outbox):
    outbox.configure({"relay": {"max_metadata_bytes": 2_000}})
    outbox.sql("ALTER TABLE outbox MODIFY type text")
    outbox.bridge.call("init")
    insert = "INSERT INTO outbox VALUES (:n, 'order', 'a', :type, JSON_OBJECT('n', :n))"
    for n, form in enumerate(["STATEMENT", "ROW", "ROW", "STATEMENT", "ROW"], start=1):
        outbox.sql(f"SET binlog_format = {form}", insert, n=n, type="x" * (3_000 if n == 3 else 1))
    _stops(outbox)
    outbox.bridge.call("init")
    assert "which get bridge_late" in outbox.bridge.call(*_REANCHOR, "--drop-events")
    outbox.configure()
    outbox.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    outbox.drain()
    assert _marked(outbox) == [(1, False), (4, False), (2, True), (3, True), (5, False)]


@_ON_BINLOG
def test_only_overtaken_sequence_numbers_are_late_between_unreadable_entries(outbox):
    _event_store(outbox)
    insert = "INSERT INTO events VALUES (:key, :n, JSON_OBJECT('n', :n), 'order', 1800000000000)"
    outbox.sql("SET binlog_format = STATEMENT", insert, key="a", n=1)
    outbox.sql(insert, key="a", n=2)
    outbox.sql(insert, key="b", n=7)
    outbox.sql("SET binlog_format = STATEMENT", insert, key="a", n=3)
    outbox.sql("DELETE FROM events WHERE persistence_id = 'b'")
    _stops(outbox)
    outbox.bridge.call("init")
    outbox.bridge.call(*_REANCHOR, "--drop-events")
    assert _marked(outbox) == [(1, False), (3, False), (2, True), (7, False)]


@_ON_BINLOG
def test_uninstall_waits_for_the_events_that_only_the_binary_log_has(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1, 2, delete=True)
    outbox.write("a", 3)
    assert "the only copy of 2 events" in _refused(outbox, "uninstall")
    outbox.drain()
    outbox.write("a", 4)
    assert "1 event not known to be published" in _refused(outbox, "uninstall")
    outbox.drain()
    assert "unpublished" not in outbox.bridge.call("uninstall")


@pytest.mark.slow_cases("mariadb")
def test_a_row_with_an_id_from_before_the_start_is_old(outbox):
    outbox.sql(f"ALTER TABLE outbox ADD COLUMN n {'bigserial' if outbox.is_postgres else 'serial'}")
    insert = """INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload)
        VALUES (:id, 'order', 'a', 'Changed', :payload)"""
    outbox.sql(insert, id=str(uuid.uuid4()), payload='{"n": 1}')
    outbox.configure(start="now", columns={"id": "n"})
    outbox.bridge.call("init")
    outbox.sql(insert, id=str(uuid.uuid4()), payload='{"n": 2}')
    _lose_the_log(outbox)
    outbox.bridge.end_of_call(*_REANCHOR)  # under `binlog`, it asks for a new start
    outbox.bridge.call("init")
    assert "no relay has read is lost" in outbox.bridge.end_of_call("check", "--connect").out
    assert "no relay has read is lost" in _stops(outbox)
    outbox.bridge.call(*_REANCHOR, "--drop-events")
    assert outbox.values() == {"a": [2]}
    assert outbox.verified() == {"before_start": 1, "compared": 1}


@_ON_BINLOG
def test_init_sets_a_new_start_only_if_the_log_after_the_cursor_is_purged(outbox):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.mysql.run("FLUSH BINARY LOGS")
    outbox.write("a", 2)
    outbox.drain()
    wait_until(lambda: _keeps_one_file(outbox.mysql), 60, "the older files are purged")
    assert "are lost" not in outbox.bridge.end_of_run("init").err
    outbox.write("a", 3)
    _lose_the_log(outbox)
    assert "are lost, unless" in outbox.bridge.end_of_run("init").err
    outbox.bridge.call(*_REANCHOR, "--drop-events")
    assert outbox.values() == {"a": [1, 2, 3]}


def _renew_the_log(outbox):
    _lose_the_log(outbox)
    if outbox.mysql:  # so that it asks for a new start
        _refused(outbox, *_REANCHOR)
    outbox.bridge.call("init")


@pytest.mark.parametrize("age", ["id", pytest.param("timestamp", marks=pytest.mark.slow)])
@pytest.mark.slow_cases("mariadb-id")
def test_a_row_that_commits_after_the_start_with_a_lower_id_or_time_is_not_old(outbox, age):
    """The old row with the same id or time is deleted, so that a count would show nothing."""
    outbox.sql("ALTER TABLE outbox ADD COLUMN n bigint")
    insert = "INSERT INTO outbox VALUES (:id, 'order', :key, 'Changed', :payload, :n)"

    def write(key, n):
        outbox.sql(insert, id=str(uuid.uuid4()), key=key, payload=f'{{"n": {n}}}', n=_TIME + n)

    write("old", 2)
    outbox.configure(start="now", columns=_AGES[age])
    outbox.bridge.call("init")
    write("slow", 2)
    write("new", 3)
    outbox.sql("DELETE FROM outbox WHERE aggregateid = 'old'")
    _renew_the_log(outbox)
    assert "1 row has no record" in _refused(outbox, *_REANCHOR, "--drop-events")
    outbox.bridge.call(*_REANCHOR, "--drop-events", "--if-unknown", "publish")
    assert outbox.values() == {"slow": [2], "new": [3]}


@_SLOW_ON_BINLOG
def test_a_later_start_now_makes_no_row_of_a_gap_old(outbox, kafka):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.drain()
    outbox.write("a", 2)
    outbox.configure(start="now")
    _renew_the_log(outbox)
    assert "1 row has no record" in _refused(outbox, *_REANCHOR, "--drop-events")
    kafka.delete_topics(prefix=outbox.app)
    assert "may or may not predate" in outbox.bridge.end_of_call("check", "--connect").out


@pytest.mark.slow
def test_topics_can_be_reset_after_a_lost_log_that_a_relay_has_read(outbox, kafka):
    outbox.configure()
    outbox.bridge.call("init")
    outbox.write("a", 1)
    outbox.drain()
    _renew_the_log(outbox)
    outbox.bridge.call("init")
    kafka.delete_topics(prefix=outbox.app)
    outbox.drain()
    assert outbox.values() == {"a": [1]}


@_ON_BINLOG
def test_a_cursor_from_another_history_is_no_gap_while_the_whole_log_is_there(outbox):
    _event_store(outbox)
    _append(outbox, 1)
    [(position,)] = outbox.sql("SELECT @@gtid_binlog_pos")
    _append(outbox, 2)
    domain, server, number = Gtid.parse(position)
    diverged = BinlogPosition(GtidState((Gtid(domain, server + 1, number),)))
    installer = open_installer(load_config(outbox.bridge.config, {}), "orders")
    assert installer.log_gap(diverged) is None
    _lose_the_log(outbox)
    assert "no longer has" in installer.log_gap(diverged)
