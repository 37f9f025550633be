"""By default, a commit that a synchronous standby lacks is not published."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from sqlalchemy import make_url

from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_WAITING = "SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = %s"
_POLLING = "SELECT FROM pg_stat_activity WHERE usename = %s AND query ~ 'sync_state'"


def _commits_wait(url):
    with (
        psycopg.connect(url, autocommit=True) as conn,
        psycopg.connect(url, autocommit=True) as watcher,
        ThreadPoolExecutor() as pool,
    ):
        conn.execute("SET synchronous_commit = on")
        user = conn.info.user
        commit = pool.submit(conn.execute, "SELECT pg_logical_emit_message(true, 'test', '')")
        try:
            wait_until(lambda: commit.done() or watcher.execute(_WAITING, [user]).fetchall(), 30)
            return not commit.done()
        finally:
            conn.cancel_safe()


@pytest.mark.parametrize(
    ("ordering", "role"),
    [("wal", ""), pytest.param("snapshot", "IN ROLE pg_monitor", marks=pytest.mark.slow)],
)
def test_a_running_relay_waits_once_the_server_has_one(
    private_postgres, kafka, app, tmp_path, ordering, role
):
    """The writers' commits do not wait, and the standby is away."""
    url = private_postgres({"synchronous_commit": "local"}).create_database()
    stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.sql(f"CREATE ROLE relay LOGIN REPLICATION {role}")
    stage.configure(ordering=ordering)
    stage.bridge.call("init", "--relay-role", "relay")
    as_relay = make_url(url).set(username="relay").render_as_string(hide_password=False)
    stage.configure(ordering=ordering, url=as_relay)

    def require(names):
        admin.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        admin.execute("SELECT pg_reload_conf()")
        wait_until(lambda: _commits_wait(url) == bool(names), 30, "the setting applies")

    with psycopg.connect(url, autocommit=True) as admin, Relay(stage.bridge):
        stage.write("a", 1)
        wait_until(lambda: stage.values() == {"a": [1]}, 60, "the first event")
        require("away")
        stage.write("a", 2)
        waiting = _POLLING if role else _WAITING
        wait_until(lambda: admin.execute(waiting, ["relay"]).fetchall(), 60, "the relay waits")
        assert stage.values() == {"a": [1]}
        require("")
        wait_until(lambda: stage.values() == {"a": [1, 2]}, 60, "the second event")


@pytest.mark.slow
@pytest.mark.parametrize("mysql_product", ["mariadb"])
def test_a_relay_waits_for_mariadbs_semi_synchronous_replica(private_mysql, kafka, app, tmp_path):
    """The replica is away, and the server has logged a commit that waits for it."""
    url = private_mysql(READABLE_LOG).create_database()
    stage = OutboxStage(tmp_path, url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    waiting = (
        "SELECT count(*) FROM information_schema.processlist WHERE state LIKE '%semi-sync ACK%'"
    )
    with Relay(stage.bridge), ThreadPoolExecutor() as pool:
        wait_until(lambda: '"attached"' in stage.bridge.log.read_text(), 60, "the relay")
        stage.sql(
            "SET GLOBAL rpl_semi_sync_master_timeout = 600000",
            "SET GLOBAL rpl_semi_sync_master_enabled = ON",
        )
        try:
            pool.submit(stage.write, "a", 1)
            wait_until(lambda: stage.sql(waiting)[0][0] >= 2, 60, "writer and relay wait")
            assert stage.values() == {}
        finally:
            stage.sql("SET GLOBAL rpl_semi_sync_master_enabled = OFF")
        wait_until(lambda: stage.values() == {"a": [1]}, 60, "the event")
