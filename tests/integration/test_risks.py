"""A risk that bridge can see is refused before the first event, and its remedy works."""

import re
import uuid
from contextlib import closing

import psycopg
import pytest
from sqlalchemy import make_url

from bridge.config import load_config
from bridge.drivers.session_settings import UNTIL_FROZEN
from bridge.errors import UnavailableError
from bridge.journals.mysql.db import session as mysql_session
from bridge.journals.registry import open_outbox_table
from bridge.relay.risks import clean_up_risks
from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import url_of
from tests.integration.standby import primary_server, standby_of
from tests.waiting import wait_until

_SETUP = 3
_DRAIN = ("relay", "--until-caught-up")
_PRODUCTS = ["postgresql", "mariadb", pytest.param("mysql", marks=pytest.mark.slow)]


@pytest.fixture
def stage_on(tmp_path, kafka, app):
    def create(url, **journal):
        stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
        stage.create_outbox()
        stage.configure(accept_risks=[], **journal)
        return stage

    return create


def _refusal(stage, risk, *command):
    ended = stage.bridge.end_of_call(*command) if command != _DRAIN else _drained(stage)
    said = ended.out + ended.err
    assert (ended.code, f"`accept_risks: [{risk}]`" in said) == (_SETUP, True), ended
    return said


def _drained(stage):
    return stage.bridge.end_of_run(*_DRAIN)


def _proposal(stage):
    ended = stage.bridge.end_of_call("discover", stage.url, "--bootstrap-servers", stage.servers)
    assert ended.code == 0, ended
    return ended.out


def _alter_system(stage, *statements):
    with psycopg.connect(stage.url, autocommit=True) as connection:
        for statement in statements:
            connection.execute(statement)


def _await_limit(stage, limit):
    wait_until(lambda: stage.sql("SHOW max_slot_wal_keep_size") == [(limit,)], 30, "the reload")


def test_a_slot_without_a_limit_is_refused_until_the_remedy_is_followed(private_postgres, stage_on):
    stage = stage_on(private_postgres({"max_slot_wal_keep_size": "-1"}).create_database())
    assert "install: outbox" in _proposal(stage)
    _refusal(stage, "unlimited-slot", "check", "--connect")
    remedy = re.findall("`((?:ALTER|SELECT) .*?)`", _refusal(stage, "unlimited-slot", "init"))
    assert stage.sql("SELECT FROM pg_replication_slots") == []

    def set_limit(is_set):
        _alter_system(stage, *(remedy if is_set else ("ALTER SYSTEM RESET ALL", remedy[1])))
        _await_limit(stage, "10GB" if is_set else "-1")

    set_limit(True)
    assert "ordering: wal" in _proposal(stage)
    stage.bridge.call("init")
    stage.write("a", 1)
    set_limit(False)
    _refusal(stage, "unlimited-slot", *_DRAIN)
    set_limit(True)
    stage.drain()

    set_limit(False)  # from here on, the installation runs
    stage.bridge.call("init")
    stage.write("a", 2)
    stage.drain()
    assert stage.values() == {"a": [1, 2]}
    assert "max_slot_wal_keep_size" in stage.bridge.call("check", "--connect")
    stage.configure(accept_risks=["unlimited-slot"])
    assert "max_slot_wal_keep_size" not in stage.bridge.call("check", "--connect")


def test_a_standby_that_gets_no_slot_is_refused_unless_that_is_accepted(stage_on):
    with primary_server() as primary:
        stage = stage_on(primary.create_database())
        with standby_of(primary):
            assert "install: outbox" in _proposal(stage)
            _refusal(stage, "standby-without-slot", "init")
            stage.configure(accept_risks="standby-without-slot")
            stage.bridge.call("init")


@pytest.mark.stores
def test_a_standby_that_synchronizes_slots_is_no_risk(stage_on, monkeypatch):
    monkeypatch.setenv("BRIDGE_TEST_POSTGRES_VERSION", "18")
    syncs = ("sync_replication_slots=on", "hot_standby_feedback=on", "primary_slot_name=two")
    with primary_server() as primary:
        stage = stage_on(primary.create_database())
        stage.sql("SELECT pg_create_physical_replication_slot('two')")
        with standby_of(primary, syncs[2]):
            assert "sync_replication_slots = on" in _refusal(stage, "standby-without-slot", "init")
        with standby_of(primary, *syncs):
            wait_until(lambda: stage.bridge.end_of_call("init").code == 0, 60, "init is accepted")


def test_a_short_binary_log_is_refused(request, stage_on):
    stage = stage_on(url_of(request, "mariadb"))
    stage.sql("SET GLOBAL binlog_expire_logs_seconds = 3600")
    try:
        assert "install: outbox" in _proposal(stage)
        stage.sql(re.search("`(SET .*?)`", _refusal(stage, "short-binlog", "init"))[1])
        stage.bridge.call("init")
        stage.sql("SET GLOBAL binlog_expire_logs_seconds = 3600")
        stage.bridge.call("init")
    finally:
        stage.sql("SET GLOBAL binlog_expire_logs_seconds = DEFAULT")


@pytest.mark.parametrize(("column", "moves"), [("is_archived", True), ("in_europe", False)])
def test_rows_that_move_between_partitions_are_refused(database_url, stage_on, column, moves):
    stage = stage_on(database_url, table="parts")
    stage.sql(
        f"CREATE TABLE parts (LIKE outbox, {column} boolean) PARTITION BY HASH (aggregateid)",
        "CREATE TABLE part PARTITION OF parts FOR VALUES WITH (MODULUS 1, REMAINDER 0) "
        f"PARTITION BY LIST ({column})",
        "CREATE TABLE leaf PARTITION OF part DEFAULT",
    )
    if moves:
        assert "`install: outbox`" in _refusal(stage, "moving-rows", "init")
        stage.configure(table="parts", ordering="auto", install="outbox")
    stage.bridge.call("init")


@pytest.mark.parametrize(
    ("product", "has_times"), [("postgresql", False), ("mariadb", False), ("mariadb", True)]
)
def test_a_backfill_in_unknown_order_is_refused(request, stage_on, product, has_times):
    columns = {"timestamp": "at_s", "timestamp_format": "s"} if has_times else {}
    stage = stage_on(url_of(request, product), columns=columns)
    stage.write("a", 1, 2)
    stage.sql("ALTER TABLE outbox ADD at_s bigint DEFAULT 1700000000")
    stage.bridge.call("init")
    assert "`start: now`" in _refusal(stage, "unordered-backfill", *_DRAIN)
    stage.bridge.call("uninstall", "--drop-events")
    stage.configure(accept_risks=[], columns=columns, start="now")
    stage.bridge.call("init")
    stage.sql(
        "INSERT INTO outbox (id, aggregatetype, aggregateid, type, payload) "
        f"""VALUES ('{uuid.uuid4()}', 'order', 'a', 'Changed', '{{"n": 3}}')"""
    )
    stage.drain()
    assert stage.values() == {"a": [3]}


def _refer_to_outbox(stage, action, table="notes"):
    kind = "uuid" if stage.is_postgres else "char(36)"
    stage.sql(
        f"CREATE TABLE {table} (id {kind}, CONSTRAINT of_event FOREIGN KEY (id) "
        f"REFERENCES outbox (id) ON DELETE {action})",
        f"INSERT INTO {table} SELECT id FROM outbox",
    )


@pytest.mark.parametrize("product", _PRODUCTS)
def test_each_action_of_a_foreign_key_is_a_risk_of_the_clean_up(request, stage_on, product):
    stage = stage_on(url_of(request, product), delete_after_ms=0)
    actions = ["CASCADE", "SET NULL", *(["SET DEFAULT"] if stage.is_postgres else [])]
    for action in actions:
        _refer_to_outbox(stage, action)
        said = _refusal(stage, "cascading-clean-up", "init")
        assert re.search(f"of_event of \\S*notes has ON DELETE {action}", said), said
        stage.sql("DROP TABLE notes")
    _refer_to_outbox(stage, "RESTRICT")
    stage.bridge.call("init")


@pytest.mark.parametrize("product", ["postgresql", pytest.param("mariadb", marks=pytest.mark.slow)])
def test_a_later_cascade_stops_only_the_clean_up(request, stage_on, product):
    stage = stage_on(url_of(request, product), delete_after_ms=0)
    stage.bridge.call("init")
    stage.drain()
    stage.write("a", 1)
    _refer_to_outbox(stage, "CASCADE")
    stage.write("a", 2)
    with Relay(stage.bridge) as relay:
        wait_until(lambda: "ON DELETE CASCADE" in stage.bridge.log.read_text(), 60, "the refusal")
        wait_until(lambda: stage.values() == {"a": [1, 2]}, 60, "the relay publishes")
        assert relay.terminate() == 0
    assert (len(stage.sql("SELECT id FROM outbox")), len(stage.sql("SELECT id FROM notes"))) == (
        2,
        1,
    )
    stage.configure(delete_after_ms=0, accept_risks=["cascading-clean-up"])
    with Relay(stage.bridge):
        wait_until(lambda: not stage.sql("SELECT id FROM notes"), 60, "the clean-up cascades")


@pytest.mark.parametrize("product", _PRODUCTS[1:])
def test_a_foreign_key_that_the_user_cannot_see_is_not_taken_for_absent(request, stage_on, product):
    stage, user = stage_on(url_of(request, product)), f"u{uuid.uuid4().hex[:12]}"
    database = make_url(stage.url).database
    stage.sql("ALTER TABLE outbox RENAME TO `out-böx`", f"CREATE USER {user} IDENTIFIED BY 'p'")
    url = make_url(stage.url).set(username=user, password="p").render_as_string(False)
    stage.configure(url=url, table="out-böx", delete_after_ms=0)

    def risks():
        return " ".join(
            r.what for r in clean_up_risks(load_config(stage.bridge.config, {}), "orders")
        )

    stage.sql(f"GRANT SELECT, DELETE ON `out-böx` TO {user}")
    assert "cannot see" in risks()
    stage.sql(f"GRANT SELECT, DELETE ON `{database}`.* TO {user}")
    assert risks() == ""
    stage.sql(
        "CREATE TABLE notes (id char(36), FOREIGN KEY (id) REFERENCES `out-böx` (id) "
        "ON DELETE CASCADE)"
    )
    assert "notes has ON DELETE CASCADE" in risks()
    stage.sql(
        f"REVOKE SELECT, DELETE ON `{database}`.* FROM {user}", f"GRANT PROCESS ON *.* TO {user}"
    )
    assert "notes has ON DELETE CASCADE" in risks()


def test_a_relay_without_a_free_slot_names_the_cause(private_postgres, stage_on):
    stage = stage_on(private_postgres({"max_replication_slots": "2"}).create_database())
    stage.bridge.call("init")
    stage.write("a", 1)
    stage.sql("SELECT pg_create_physical_replication_slot('unused')")
    with Relay(stage.bridge):
        wait_until(lambda: "database-slots" in stage.bridge.log.read_text(), 60, "the cause")
        assert "database-unavailable" not in stage.bridge.log.read_text()
        stage.sql("SELECT pg_drop_replication_slot('unused')")
        wait_until(lambda: stage.values() == {"a": [1]}, 60, "the relay goes on")


def test_a_listing_that_is_not_read_further_releases_the_table(database_url, stage_on, monkeypatch):
    monkeypatch.setitem(UNTIL_FROZEN, "idle_in_transaction_session_timeout", "2s")
    stage = stage_on(database_url, delete_after_ms=0)
    stage.write("a", 1)
    stage.bridge.call("init")
    with closing(open_outbox_table(load_config(stage.bridge.config, {}), "orders")) as table:
        rows = table.old_rows(10)
        next(rows)
        stage.sql("SET lock_timeout = '60s'", "ALTER TABLE outbox ADD note text")
        with pytest.raises(UnavailableError):
            list(rows)


def test_a_transaction_that_stalls_on_mysql_releases_the_table(request, stage_on, monkeypatch):
    monkeypatch.setattr(mysql_session, "END_IF_FROZEN", "SET SESSION wait_timeout = 2")
    stage = stage_on(url_of(request, "mariadb"))

    def stall(session):
        with session.brief_transaction():
            session.rows("SELECT * FROM outbox")
            stage.sql("SET lock_wait_timeout = 60", "ALTER TABLE outbox ADD note text")

    with mysql_session.connect(stage.url, "testing") as session, pytest.raises(UnavailableError):
        stall(session)
    assert stage.sql("SELECT note FROM outbox") == []
