"""The released code prepares a database and relays; this code takes over while a writer writes.

These tests need the repository's history.
"""

import json
import os
import subprocess
import sys
import threading
from contextlib import contextmanager
from itertools import count

import pytest
import sqlalchemy

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, Relay, write_config
from tests.integration.outbox_stage import OutboxStage
from tests.service.port import served
from tests.upgrade.releases import extract
from tests.waiting import wait_until

pytestmark = pytest.mark.slow

EVENTS = """CREATE TABLE events (persistence_id varchar(255) NOT NULL, sequence_nr bigint NOT NULL,
  payload text, tags text, timestamp bigint NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"""
DRIVERS = {
    "postgresql": "postgresql+psycopg",
    "mysql": "mysql+pymysql",
    "mariadb": "mysql+pymysql",
}


@pytest.fixture
def sqlite_url(tmp_path):
    return f"sqlite:///{tmp_path}/journal.db"


@pytest.fixture
def mariadb_url(mysql_database):
    return mysql_database("mariadb")


@contextmanager
def _writing(add):
    """Append to entity `busy` until the block ends; yields the list of numbers written."""
    written, errors, done = [], [], threading.Event()

    def write():
        try:
            for number in count(1):
                add("busy", number)
                written.append(number)
                if done.wait(0.01):
                    return
        except sqlalchemy.exc.DBAPIError as e:
            errors.append(e)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield written
    finally:
        done.set()
        thread.join()
    assert errors == []


@pytest.mark.parametrize(
    ("database", "journal"),
    [
        ("database_url", {}),
        ("database_url", {"install": "columns"}),
        ("database_url", {"ordering": "wal"}),
        ("mariadb_url", {}),
        ("sqlite_url", {}),
    ],
    ids=str,
)
def test_init_upgrades_under_writers_and_an_old_relay(
    request, released, tmp_path, kafka, app, database, journal
):
    url, servers = request.getfixturevalue(database), kafka.bootstrap_servers
    scheme, _, rest = url.partition("://")
    engine = sqlalchemy.create_engine(
        f"{DRIVERS.get(scheme, scheme)}://{rest}", isolation_level="AUTOCOMMIT"
    )
    request.addfinalizer(engine.dispose)
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "relay.log")
    journal = {"url": url, "layout": "actor-ts", **journal}
    write_config(bridge.config, app=app, bootstrap_servers=servers, journal=journal, partitions=1)
    old = [sys.executable, "-m", "bridge", "-c", str(bridge.config)]
    place = {"cwd": released, "env": {"PATH": os.environ["PATH"]}}

    def sql(statement, **values):
        with engine.connect() as connection:
            connection.execute(sqlalchemy.text(statement), values)

    def add(entity, number, payload="{}"):
        sql(
            "INSERT INTO events VALUES (:e, :n, :p, 'red', 1700000000000)",
            e=entity,
            n=number,
            p=payload,
        )

    def published(entity):
        ids = (dict(r.headers)["ce_id"].decode() for r in TopicReader(servers, f"{app}.").read())
        return [int(id_.split("/")[1]) for id_ in ids if id_.startswith(entity)]

    if scheme == "sqlite":
        sql("PRAGMA journal_mode = wal")
    sql(EVENTS)
    add("early", 1)
    subprocess.run([*old, "init"], check=True, **place)
    add("parked", 1, None)
    with subprocess.Popen([*old, "relay"], **place) as relay:
        try:
            add("early", 2)
            wait_until(lambda: published("early") == [1, 2], 60, "the old relay publishes")
            with _writing(add) as written:
                wait_until(lambda: len(written) > 20, 60, "writes before init")
                bridge.call("init")
                enough = len(written) + 20
                wait_until(lambda: len(written) > enough, 60, "writes after init")
            wait_until(lambda: published("busy") == written, 60, "the old relay goes on")
        finally:
            relay.terminate()

    add("early", 3)
    add("parked", 2)
    for table in ("events", "bridge_outbox")[: 1 + (len(journal) == 2)]:
        sql(f"UPDATE {table} SET payload = '{{}}' WHERE payload IS NULL")
    with Relay(bridge):
        wait_until(lambda: published("early") == [1, 2, 3], 60, "the new relay publishes")
        bridge.call("dlq", "replay", "parked")
        wait_until(lambda: published("parked") == [1, 2], 60, "the parked entity is released")
    assert published("busy") == written
    bridge.verify()


@pytest.mark.parametrize("database", ["database_url", "mariadb_url"])
def test_a_changed_outbox_row_trips_no_monitor_of_0_3_0(request, tmp_path, kafka, app, database):
    stage = OutboxStage(tmp_path, request.getfixturevalue(database), kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure(ordering="auto")
    (folder := tmp_path / "released").mkdir()
    extract("0.3.0", folder)

    def old(*arguments):
        command = [sys.executable, "-m", "bridge", "-c", str(stage.bridge.config), *arguments]
        return subprocess.check_output(command, cwd=folder, env={"PATH": os.environ["PATH"]})

    old("init")
    stage.bridge.call("init")
    stage.write("a", 1)
    stage.drain()
    stage.sql("UPDATE outbox SET payload = '{}'")
    [before] = json.loads(old("status", "--json"))["journals"]
    [after] = json.loads(stage.bridge.call("status", "--json"))["journals"]
    assert (after["bypassed"], after["problems"]) == (before["bypassed"], [])
    stage.bridge.call("check", "--connect")
    with served(stage.bridge, "relay", bypassed_interval_ms=200) as relay:
        relay.wait_for_metric("bridge_unmatched_rows", 1)
        relay.wait_for_metric("bridge_bypassed_rows", 0)
