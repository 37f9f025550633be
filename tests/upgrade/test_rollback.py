"""The two previous releases go on from what this code has stored, and hand back.

These tests need the repository's history.
"""

import re
import subprocess
from functools import partial

import psycopg
import pytest
import sqlalchemy

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, Relay, write_config
from tests.integration.outbox_stage import OutboxStage
from tests.services.mysql import READABLE_LOG
from tests.upgrade.releases import RELEASES, run_released
from tests.upgrade.test_released_code import DRIVERS, EVENTS
from tests.waiting import wait_until


@pytest.fixture
def mariadb_url(mysql_database):
    return mysql_database("mariadb", **READABLE_LOG)


@pytest.fixture
def neon_url(database_url):
    """A server on which every release runs, and those from 0.4.0 on write commit markers."""
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(f"ALTER DATABASE {conn.info.dbname} SET neon.timeline_id = 'abc'")
    return database_url


@pytest.mark.parametrize(
    "released",
    [
        pytest.param("0.3.0", marks=pytest.mark.slow),
        pytest.param("0.4.0", marks=pytest.mark.slow),
        list(RELEASES)[-1],
    ],
    indirect=True,
)
@pytest.mark.parametrize(
    ("database", "journal"),
    [
        pytest.param("database_url", {}),
        pytest.param("database_url", {"ordering": "wal"}, marks=pytest.mark.slow),
        pytest.param("neon_url", {}),
        pytest.param("mariadb_url", {}, marks=pytest.mark.slow),
        pytest.param("mariadb_url", {"ordering": "binlog"}, marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_an_earlier_release_takes_over_and_hands_back(
    request, released, tmp_path, kafka, app, database, journal
):
    url, servers = request.getfixturevalue(database), kafka.bootstrap_servers
    scheme, _, rest = url.partition("://")
    engine = sqlalchemy.create_engine(f"{DRIVERS[scheme]}://{rest}")
    request.addfinalizer(engine.dispose)
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "relay.log")
    journal = {"url": url, "layout": "actor-ts", **journal}
    write_config(bridge.config, app=app, bootstrap_servers=servers, journal=journal, partitions=1)

    def sql(statement):
        with engine.begin() as connection:
            connection.exec_driver_sql(statement)

    def add(entity, number, payload="'{}'"):
        sql(f"INSERT INTO events VALUES ('{entity}', {number}, {payload}, 'red', 1700000000000)")

    old = partial(run_released, released, bridge)

    def published():
        records = TopicReader(servers, f"{app}.").read()
        return [dict(record.headers)["ce_id"].decode() for record in records]

    sql(EVENTS)
    old("init")
    add("a", 1)
    old("relay", "--until-caught-up")

    bridge.call("init")
    add("parked", 1, "NULL")
    add("a", 2)
    with Relay(bridge) as new:
        wait_until(lambda: "a/2" in published(), 60, "the new relay publishes")
        assert new.terminate() == 0

    add("parked", 2)
    add("a", 3)
    if database == "neon_url" and request.node.callspec.params["released"] == "0.3.0":
        with pytest.raises(subprocess.CalledProcessError):
            old("relay", "--until-caught-up")
        assert published() == ["a/1", "a/2"]
        old("cursors", "reanchor", "--same-history", "--yes")
    old("relay", "--until-caught-up")
    assert published() == ["a/1", "a/2", "a/3"]
    old("init")

    add("a", 4)
    bridge.call("relay", "--until-caught-up")
    assert published() == ["a/1", "a/2", "a/3", "a/4"]
    assert "parked" in bridge.call("dlq", "list")
    bridge.verify()


@pytest.mark.parametrize("released", ["0.3.0"], indirect=True)
@pytest.mark.parametrize(
    "database",
    [
        pytest.param("database_url", marks=pytest.mark.slow),
        "mariadb_url",
    ],
)
def test_0_3_0_ignores_the_receipts_of_the_clean_up(
    request, released, tmp_path, kafka, app, database
):
    stage = OutboxStage(tmp_path, request.getfixturevalue(database), kafka.bootstrap_servers, app)
    old, columns = partial(run_released, released, stage.bridge), {"timestamp": "at"}
    stage.sql(
        "CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid text, type text,"
        " payload text, at timestamp DEFAULT CURRENT_TIMESTAMP)"
    )

    def add(n):
        stage.sql(f"""INSERT INTO outbox VALUES ({n}, 'order', 'a', 'A', '{{"n": {n}}}', now())""")

    def receipts():
        home = "bridge_public_outbox." * stage.is_postgres
        entries = stage.sql(f"SELECT persistence_id FROM {home}bridge_before")
        texts = [entry for (entry,) in entries if entry.startswith("read")]  # also in bundles
        return re.findall(r"(?i)\b[0-9a-f]{32}\b", " ".join(texts))

    stage.configure(columns=columns, delete_after_ms=86_400_000)
    stage.bridge.call("init")
    add(1)
    add(2)
    stage.drain()

    stage.configure(columns=columns)
    add(3)
    old("relay", "--until-caught-up")
    old("verify")
    add(4)
    old("cursors", "reanchor", "--yes")  # it reads a backfill whose list has only receipts
    assert (stage.values(), len(receipts())) == ({"a": [1, 2, 3, 4]}, 2)

    stage.configure(columns=columns, delete_after_ms=86_400_000)
    add(5)
    stage.drain()
    assert (stage.values(), len(receipts())) == ({"a": [1, 2, 3, 4, 5]}, 3)

    stage.configure(columns=columns)
    old("uninstall")
    assert not stage.sql(
        "SELECT 1 FROM information_schema.tables WHERE table_name = 'bridge_before'"
        + " AND table_schema = database()" * (not stage.is_postgres)
    )
