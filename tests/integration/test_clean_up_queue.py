"""Each row that comes through a log gets an entry in the queue, after it is published."""

import json
import uuid
from contextlib import closing
from urllib.request import urlopen

import pytest
from sqlalchemy import make_url, text

from bridge.config import load_config
from bridge.journals.postgres.wal.retention import advancing
from bridge.journals.registry import open_outbox
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.process.clean_up.queue import take_due
from bridge.relay.process.outbox_purger import published_by_all
from tests.hostile.relays import Relay
from tests.integration.cleaning import left_by_clean_up, release_read_log, table_of
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.logs.capture import capture_logs
from tests.services.ports import reserve_port
from tests.waiting import wait_until

_AWKWARD = "'\"\\ %s {0} \n\t é 😀 "
_UUID = uuid.UUID(int=2**127 + 255)
_COLUMNS = {  # the types of id, key and payload on PostgreSQL and on MySQL, and their values
    "text": ("text text text", "varchar(99) text text", (_AWKWARD, _AWKWARD, _AWKWARD)),
    "padded": ("char(9) char(9) json", "char(9) char(9) json", ("a", "b", '{"b":1,  "a":"é"}')),
    "numbers": ("bigint int jsonb", "bigint int text", (-1, 2, '{"b":1.10,"a":2}')),
    "bytes": ("bytea text bytea", "binary(16) text blob", (_UUID.bytes, "a", b"\0\xff")),
    "empty": ("text text text", "varchar(9) text text", ("null", "", "")),
    "long": ("text text text", "varchar(200) text text", ("x" * 150, "a", "{}")),
    "no key": ("uuid text text", "char(36) text text", (str(_UUID), None, "{}")),
}


@pytest.fixture(params=DATABASES)
def stage(request, tmp_path, kafka, app):
    return OutboxStage(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _install(stage, **journal):
    stage.configure({"relay": {"batch_max_records": 5_000}}, delete_after_ms=0, **journal)
    stage.bridge.call("init")
    return "bridge_public_outbox." * stage.is_postgres + "bridge_queue"


def _assert_entries_equal_records(stage, rows):
    headers = [dict(record.headers) for record in stage.records()]
    with table_of(stage) as table:
        found = {row.event_id: row.numbers for row in take_due(table).rows}
    assert len(headers) == rows
    assert found == {one["id"].decode()[:100]: (int(one["ce_sequence"]),) for one in headers}


@pytest.mark.parametrize("case", _COLUMNS)
def test_an_events_digest_is_that_of_its_row(stage, case):
    on_postgres, on_mysql, (id_, key, payload) = _COLUMNS[case]
    stage.sql(
        "CREATE TABLE outbox (id {} PRIMARY KEY, aggregatetype text, aggregateid {}, type text, "
        "payload {})".format(*(on_postgres if stage.is_postgres else on_mysql).split())
    )
    columns = {"bytes": {"payload_format": "bytes"}, "no key": {"optional_key": True}}
    _install(stage, columns=columns.get(case, {}))
    stage.sql(
        "INSERT INTO outbox VALUES (:id, 'a', :key, 'T', :body)", id=id_, key=key, body=payload
    )
    stage.drain()
    _assert_entries_equal_records(stage, 1)


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_the_digest_is_of_the_stored_bytes(tmp_path, private_postgres, kafka, app, encoding):
    url = private_postgres().create_database(encoding=encoding)
    stage = OutboxStage(tmp_path, f"{url}?client_encoding=UTF8", kafka.bootstrap_servers, app)
    stage.create_outbox()
    _install(stage, url=url)
    stage.sql("""INSERT INTO outbox VALUES (:id, 'a', 'é', 'T', '"ü"')""", id=_UUID)
    stage.drain()
    _assert_entries_equal_records(stage, 1)


def test_the_entries_of_a_backlog_share_bundles(stage):
    stage.create_outbox()
    queue = _install(stage)
    rows = (f"('{stage.new_id()}', 'order', 'k{n}', 'T', '{n}')" for n in range(2_500))
    stage.sql(f"INSERT INTO outbox VALUES {', '.join(rows)}")
    stage.drain()
    assert len(stage.sql(f"SELECT 1 FROM {queue}")) <= 3
    _assert_entries_equal_records(stage, 2_500)


def test_postgresql_finds_a_round_of_rows_without_a_scan(tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    _install(stage)
    rows = "SELECT gen_random_uuid(), 'a', 'k', 'T', '1' FROM generate_series(1, 5000)"
    stage.sql(f"INSERT INTO outbox {rows}", "ANALYZE outbox")
    ids = [id_ for (id_,) in stage.sql("SELECT id::text FROM outbox LIMIT 2000")]
    with table_of(stage) as table, closing(table.rows_with_ids(ids)) as found:
        assert next(found).event_id in ids
        scans = "SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'outbox'"
        assert table._connected().execute(scans).fetchall() == [(0,)]


def _polled(stage, **journal):
    outbox = PolledOutbox(stage.bridge.config.parent, stage.url, stage.servers, stage.app)
    outbox.configure_for(log=True, **journal)
    outbox.bridge.call("init")
    return outbox


@pytest.mark.slow_cases("mariadb")
def test_a_row_is_deleted_when_it_is_old_whatever_the_time_of_its_bundle(stage):
    outbox = _polled(stage, delete_after_ms=86_400_000, records={"timestamp": "publish"})
    insert = (
        "INSERT INTO outbox (topic, message_key, body, created_at) "
        "VALUES (:topic, :key, '{{}}', now() + INTERVAL '{}' HOUR)"
    )
    for key, hours in (("due", -25), ("young", -23), ("future", 3)):
        outbox.sql(insert.format(hours), topic=outbox.topic, key=key)
        outbox.drain()
    with table_of(outbox) as table:
        assert [row.persistence_id for row in take_due(table).rows] == ["due"]
    assert left_by_clean_up(outbox) == ["future", "young"]

    outbox.sql("UPDATE outbox SET created_at = '2020-01-01' WHERE message_key = 'young'")
    assert left_by_clean_up(outbox) == ["future"]
    outbox.configure_for(log=True, delete_after_ms=0, records={"timestamp": "publish"})
    assert left_by_clean_up(outbox) == []


def _locked_queue(stage):
    if stage.is_postgres:
        return text("LOCK bridge_public_outbox.bridge_queue IN SHARE MODE")
    return text("SELECT * FROM bridge_queue LOCK IN SHARE MODE")


def _kill_before_the_entries(outbox):
    """Publish the event `a` while the queue is locked, and kill the relay."""
    outbox.drain()
    with closing(outbox.engine.connect()) as locking, Relay(outbox.bridge) as relay:
        locking.execute(_locked_queue(outbox))
        outbox.add("a")
        wait_until(lambda: outbox.consumed() == outbox.written, 60, "no commit waits for the lock")
        relay.kill()


@pytest.mark.slow_cases("postgresql")
def test_the_successor_of_a_killed_relay_reads_the_unqueued_events_again(stage):
    outbox = _polled(stage, delete_after_ms=0)
    _kill_before_the_entries(outbox)
    assert left_by_clean_up(outbox) == []
    assert outbox.consumed() == outbox.written


@pytest.mark.slow_cases("mariadb")
def test_unqueued_events_whose_log_is_gone_stay_until_they_are_verified(stage):
    outbox = _polled(stage, delete_after_ms=0)
    _kill_before_the_entries(outbox)

    def move_cursors_without_a_queue():
        outbox.configure_for(log=True)
        outbox.add("b")
        outbox.drain()
        outbox.configure_for(log=True, delete_after_ms=0)

    move_cursors_without_a_queue()
    release_read_log(outbox, move_cursors_without_a_queue)
    with capture_logs() as logs:
        assert "b" in left_by_clean_up(outbox)
    assert "unread_rows_kept" in {line["event"] for line in logs}
    outbox.bridge.call("verify", "--write-receipts")
    assert left_by_clean_up(outbox) == []


@pytest.mark.parametrize("stage", ["postgresql"], indirect=True)
def test_the_slot_stays_before_the_unqueued_events_up_to_a_limit(stage, monkeypatch):
    outbox = _polled(stage, delete_after_ms=0)
    _kill_before_the_entries(outbox)
    config = load_config(outbox.bridge.config, {})
    cursor = published_by_all(config, "orders", brokers_of(config)).cursor
    with table_of(outbox) as table:
        queued = table.queued_position().position

    def advanced():
        with closing(open_outbox(config, "orders")) as retention:
            retention._kept = 0
            retention.release(None, cursor, ())
            retention.purge()
        [(lsn,)] = outbox.sql(
            "SELECT max(confirmed_flush_lsn - '0/0') FROM pg_replication_slots "
            "WHERE database = current_database() AND NOT temporary"
        )
        return lsn

    assert advanced() <= queued.lsn < cursor.position.lsn
    monkeypatch.setattr(advancing, "_UNQUEUED_BYTES", 0)
    assert advanced() == cursor.position.lsn


def test_the_queue_survives_a_crash_of_a_server_that_commits_asynchronously(
    tmp_path, private_postgres, kafka, app
):
    server = private_postgres({"synchronous_commit": "off", "wal_writer_delay": "10s"})
    stage = OutboxStage(tmp_path, server.create_database(), kafka.bootstrap_servers, app)
    stage.create_outbox()
    _install(stage)
    stage.write("a", 1)
    stage.drain()
    server.kill()
    server.start()
    _assert_entries_equal_records(stage, 1)


def _assert_no_trouble(relay):
    events = {json.loads(line)["event"] for line in relay.printed().splitlines()}
    assert events.isdisjoint({"failed", "table_not_cleaned", "outbox_not_purged"}), relay.printed()


@pytest.mark.slow
def test_a_lock_on_the_queue_delays_only_the_clean_up(stage):
    stage.create_outbox()
    _install(stage)
    stage.drain()
    with Relay(stage.bridge) as relay:
        with closing(stage.engine.connect()) as locking:
            locking.execute(_locked_queue(stage))
            stage.write("a", 1)
            wait_until(lambda: stage.values() == {"a": [1]}, 60, "the record")
        wait_until(lambda: not stage.sql("SELECT 1 FROM outbox"), 120, "the clean-up")
        _assert_no_trouble(relay)


@pytest.mark.slow
def test_ten_connections_are_enough(stage):
    """Roles have this limit, because the manual names it."""
    role, port = f"relay_{uuid.uuid4().hex[:12]}", reserve_port()
    stage.create_outbox()
    stage.sql(
        f"CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'x' CONNECTION LIMIT 10"
        if stage.is_postgres
        else f"CREATE USER {role} IDENTIFIED BY 'x' WITH MAX_USER_CONNECTIONS 10"
    )
    stage.configure(delete_after_ms=0)
    stage.bridge.call("init", "--relay-role", role)
    url = make_url(stage.url).set(username=role, password="x").render_as_string(False)
    stage.configure({"service": {"port": port.number}}, url=url, delete_after_ms=0)
    with Relay(stage.bridge) as relay:
        for number in range(3):
            stage.write("a", number)
            wait_until(lambda: not stage.sql("SELECT 1 FROM outbox"), 90, "the clean-up")
            with urlopen(f"http://127.0.0.1:{port.number}/api/v1/status") as status:
                shown = status.read().decode()
            assert "connections" not in shown + relay.printed()
        _assert_no_trouble(relay)
    port.release()
    assert stage.values() == {"a": [0, 1, 2]}
