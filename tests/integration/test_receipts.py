"""Each row that comes through a log gets its receipt, which is stored beside the publishing."""

import json
import uuid
from contextlib import closing
from urllib.request import urlopen

import pytest
from sqlalchemy import make_url, text

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.core.model.rows import JournalRow
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.relay.process.clean_up.schedule import BATCH_ROWS
from tests.hostile.relays import Relay
from tests.integration.cleaning import cleaner_of, left_by_clean_up, table_of
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.services.ports import reserve_port
from tests.waiting import wait_until

pytestmark = pytest.mark.sampled

_AWKWARD = "'\"\\ %s {0} \n\t é 😀 "
_UUID = uuid.UUID(int=2**127 + 255)
_COLUMNS = {  # the types of id, key and payload on PostgreSQL and on MySQL, and their values
    "text": ("text text text", "varchar(99) text text", (_AWKWARD, _AWKWARD, _AWKWARD)),
    "padded": ("char(9) char(9) json", "char(9) char(9) json", ("a", "b", '{"b":1,  "a":"é"}')),
    "numbers": ("bigint int jsonb", "bigint int text", (-1, 2, '{"b":1.10,"a":2}')),
    "bytes": ("bytea text bytea", "binary(16) text blob", (_UUID.bytes, "a", b"\0\xff")),
    "empty": ("text text text", "varchar(9) text text", ("null", "", "")),
    "no key": ("uuid text text", "char(36) text text", (str(_UUID), None, "{}")),
}


@pytest.fixture(params=DATABASES)
def stage(request, tmp_path, kafka, app):
    return OutboxStage(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _install(stage, **journal):
    stage.configure({"relay": {"batch_max_records": 5_000}}, delete_after_ms=0, **journal)
    stage.bridge.call("init")
    return "bridge_public_outbox." * stage.is_postgres + "bridge_before"


def _assert_receipts_equal_records(stage, rows):
    headers = [dict(record.headers) for record in stage.records()]
    with table_of(stage) as table:
        found = {row.event_id: row.numbers for row in table.old_rows(rows)}
    assert len(headers) == rows
    assert found == {one["id"].decode(): (int(one["ce_sequence"]),) for one in headers}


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
    _assert_receipts_equal_records(stage, 1)


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_the_digest_is_of_the_stored_bytes(tmp_path, private_postgres, kafka, app, encoding):
    url = private_postgres().create_database(encoding=encoding)
    stage = OutboxStage(tmp_path, f"{url}?client_encoding=UTF8", kafka.bootstrap_servers, app)
    stage.create_outbox()
    _install(stage, url=url)
    stage.sql("""INSERT INTO outbox VALUES (:id, 'a', 'é', 'T', '"ü"')""", id=_UUID)
    stage.drain()
    _assert_receipts_equal_records(stage, 1)


def test_a_backlogs_receipts_share_rows_until_the_clean_up_splits_them(stage):
    stage.create_outbox()
    before = _install(stage)
    rows = (f"('{stage.new_id()}', 'order', 'k{n}', 'T', '{n}')" for n in range(2_500))
    stage.sql(f"INSERT INTO outbox VALUES {', '.join(rows)}")
    stage.drain()
    assert len(stage.sql(f"SELECT 1 FROM {before}")) < 450
    with table_of(stage) as table:
        cleaner_of(stage, table).step()
    assert len(stage.sql(f"SELECT 1 FROM {before}")) == 2_500
    _assert_receipts_equal_records(stage, 2_500)


def test_the_receipts_of_kept_rows_stay_bundled_until_these_are_due(stage):
    outbox = PolledOutbox(stage.bridge.config.parent, stage.url, stage.servers, stage.app)
    outbox.configure_for(log=True, delete_after_ms=86_400_000, records={"timestamp": "publish"})
    outbox.bridge.call("init")
    entries = "SELECT persistence_id FROM " + "bridge_public_outbox." * stage.is_postgres
    insert = (
        "INSERT INTO outbox (topic, message_key, body, created_at) "
        "VALUES (:topic, :key, '{{}}', now() + INTERVAL '{}' HOUR)"
    )
    for key, hours in (("due", -25), ("young", -23), ("future", 3)):
        outbox.sql(insert.format(hours), topic=outbox.topic, key=key)
        outbox.drain()
    assert left_by_clean_up(outbox) == ["future", "young"]
    assert [entry[:5] for (entry,) in outbox.sql(f"{entries}bridge_before")] == ["reads"] * 3

    with table_of(outbox) as table:
        table.add_receipts([(1, orphan := "0" * 32)])
        assert table.orphans(2**62, 10) == [orphan]
    outbox.sql("UPDATE outbox SET created_at = '2020-01-01' WHERE message_key = 'young'")
    assert left_by_clean_up(outbox) == ["future"]
    outbox.configure_for(log=True, delete_after_ms=0, records={"timestamp": "publish"})
    assert left_by_clean_up(outbox) == []


@pytest.mark.parametrize("count", [1, 1_000], ids=["single", "bundled"])
def test_receipts_survive_a_crash_of_a_server_that_commits_asynchronously(
    count, tmp_path, private_postgres, kafka, app
):
    server = private_postgres({"synchronous_commit": "off", "wal_writer_delay": "10s"})
    stage = OutboxStage(tmp_path, server.create_database(), kafka.bootstrap_servers, app)
    stage.create_outbox()
    before = _install(stage)
    stage.sql("CHECKPOINT")
    events = [
        JournalRow("k", 10**15 + n, b"{}", ("order",), 0, None, "", (("id", str(n)),), ())
        for n in range(count)
    ]
    with table_of(stage) as table:
        table.prepare_receipts(events)()
        server.kill()
    server.start()
    assert stage.sql(f"SELECT sum(length(rtrim(persistence_id)) / 33) FROM {before}") == [(count,)]


def test_a_relay_that_is_killed_before_its_receipts_has_not_committed(stage):
    stage.create_outbox()
    before = _install(stage)
    stage.write("a", 1)
    stage.drain()
    lock = f"LOCK {before} IN SHARE MODE" if stage.is_postgres else f"LOCK TABLES {before} READ"
    context, topic = (
        JournalContext(load_config(stage.bridge.config, {}), "orders"),
        f"{stage.app}.order",
    )

    def is_transaction_open():
        [end] = KafkaTails(context.brokers.settings).ends([(topic, 0)]).values()
        return end.end > max(end.stable, 2)

    with closing(stage.engine.connect()) as locking, Relay(stage.bridge) as relay:
        locking.execute(text(lock))
        stage.write("a", 2)
        wait_until(is_transaction_open, 60, "the record is sent")
        relay.kill()
        assert is_transaction_open()
    stage.drain()
    assert stage.values() == {"a": [1, 2]}
    with table_of(stage) as table:
        assert {len(row.numbers) for row in table.old_rows(9)} == {1}


def test_deleting_receipts_passes_those_that_are_being_written(stage):
    """A scan of all receipts would meet the locked one, and cost more the more rows are kept."""
    stage.create_outbox()
    before = _install(stage)
    keys = [f"{number:032X}" for number in range(6 * BATCH_ROWS)]
    with table_of(stage) as table, closing(stage.engine.connect()) as writing:
        table.add_receipts(list(enumerate(keys, start=1)))
        last = stage.sql(f"SELECT * FROM {before} ORDER BY persistence_id DESC LIMIT 1")[0]
        condition = " AND ".join(f"{column} = :{column}" for column in last._fields)
        writing.execute(text(f"DELETE FROM {before} WHERE {condition}"), last._asdict())
        table.delete_receipts(keys[:BATCH_ROWS])
    assert len(stage.sql(f"SELECT 1 FROM {before}")) == 5 * BATCH_ROWS


def _assert_no_trouble(relay):
    events = {json.loads(line)["event"] for line in relay.printed().splitlines()}
    assert events.isdisjoint({"failed", "table_not_cleaned", "outbox_not_purged"}), relay.printed()


@pytest.mark.slow
def test_a_long_lock_on_the_receipts_only_delays_publishing(stage):
    stage.create_outbox()
    before = _install(stage)
    stage.drain()
    lock = f"LOCK {before}" if stage.is_postgres else f"LOCK TABLES {before} READ"
    with Relay(stage.bridge) as relay:
        stage.write("a", 1)
        wait_until(lambda: not stage.sql("SELECT 1 FROM outbox"), 90, "the clean-up")
        with closing(stage.engine.connect()) as locking:
            locking.execute(text(lock))
            stage.write("a", 2)
            wait_until(lambda: "receipts_delayed" in relay.printed(), 60, "the abort")
        wait_until(lambda: not stage.sql("SELECT 1 FROM outbox"), 90, "the clean-up")
        _assert_no_trouble(relay)
    assert stage.values() == {"a": [1, 2]}


@pytest.mark.parametrize("stage", ["mariadb"], indirect=True)
def test_receipts_wait_for_row_locks_such_as_those_of_a_checksum(stage):
    stage.create_outbox()
    _install(stage)
    stage.drain()
    waiting = (
        "SELECT 1 FROM information_schema.processlist "
        "WHERE db = DATABASE() AND info LIKE 'INSERT IGNORE%' AND time_ms > 200"
    )
    with Relay(stage.bridge) as relay:
        with closing(stage.engine.connect()) as locking:
            locking.execute(text("SELECT * FROM bridge_before LOCK IN SHARE MODE"))
            stage.write("a", 1)
            wait_until(lambda: stage.sql(waiting), 60, "the receipt waits")
        wait_until(lambda: stage.values() == {"a": [1]}, 60, "the record")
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
