"""The released code prepares a database and relays; this code takes over while a writer writes.

These tests need the repository's history.
"""

import os
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest
import sqlalchemy

from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, Relay, write_config
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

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
    return mysql_database("mariadb", **READABLE_LOG)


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


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("database", "journal"),
    [
        ("database_url", {}),
        ("database_url", {"install": "columns"}),
        ("database_url", {"ordering": "wal"}),
        ("mariadb_url", {}),
        ("mariadb_url", {"ordering": "binlog"}),
        ("sqlite_url", {}),
    ],
    ids=str,
)
def test_the_upgrade_loses_and_repeats_no_event_while_a_writer_writes(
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

    def await_writes(written):
        enough = len(written) + 20
        wait_until(lambda: len(written) > enough, 60, "writes")

    if scheme == "sqlite":
        sql("PRAGMA journal_mode = wal")
    sql(EVENTS)
    add("early", 1)
    subprocess.run([*old, "init"], check=True, **place)
    add("parked", 1, None)
    with ExitStack() as running:
        relay = running.enter_context(subprocess.Popen([*old, "relay"], **place))
        running.callback(relay.terminate)
        add("early", 2)
        wait_until(lambda: published("early") == [1, 2], 60, "the old relay publishes")
        with _writing(add) as written:
            await_writes(written)
            if request.node.callspec.params["released"] != "1.1.0":  # only that one may run on
                relay.terminate()
                relay.wait()
            await_writes(written)
            bridge.call("init")
            await_writes(written)
            running.enter_context(Relay(bridge))
        wait_until(lambda: published("busy") == written, 60, "a relay goes on")
        relay.terminate()
        relay.wait()

        add("early", 3)
        add("parked", 2)
        for table in ("events", "bridge_outbox")[: 1 + (len(journal) == 2)]:
            sql(f"UPDATE {table} SET payload = '{{}}' WHERE payload IS NULL")
        wait_until(lambda: published("early") == [1, 2, 3], 60, "the new relay publishes")
        bridge.call("dlq", "replay", "parked")
        wait_until(lambda: published("parked") == [1, 2], 60, "the parked entity is released")
    assert published("busy") == written
    bridge.verify()
