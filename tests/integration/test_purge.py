"""Purging the outbox while the relay runs loses, duplicates and forgets nothing."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import psycopg
import pytest

from bridge.config import load_config
from bridge.journals.trigger.purge import PURGE_ROWS
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.process.outbox_purger import published_by_all
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, RelayRole
from tests.hostile.targets import ACTOR_TS_OUTBOX
from tests.integration.administration import Administrator
from tests.integration.foreign import Environment, ForeignStage, foreign_stage
from tests.integration.purging import purge_all
from tests.integration.sqlite_stage import SqliteStage
from tests.integration.stage import TAG, event_ids, rows
from tests.ops.verify.shop import EVENTS, Shop
from tests.services import KafkaBroker
from tests.waiting import wait_until

_ENTITIES = 50
_EVENTS = 30_000
_LIMIT_S = 120


@pytest.fixture
def stage(
    tmp_path: Path, database_url: str, kafka: KafkaBroker, app: str
) -> Iterator[ForeignStage]:
    """Another application's journal, attached with an outbox."""
    environment = Environment(tmp_path, database_url, kafka.bootstrap_servers, app)
    with foreign_stage(environment, ACTOR_TS_OUTBOX) as created:
        created.attach()
        yield created


def _count(stage: ForeignStage, table: str) -> int:
    with psycopg.connect(stage.url) as connection:
        row = connection.execute(f"SELECT count(*) FROM {table}".encode()).fetchone()
    return int(row[0]) if row else 0


def _write(stage: ForeignStage, first: int, last: int) -> None:
    """Commit events of all entities in turn, as many as there are numbers."""
    stage.execute(
        "INSERT INTO events (persistence_id, sequence_nr, payload, tags, timestamp) "
        f"SELECT 'e-' || n % {_ENTITIES}, n / {_ENTITIES} + 1, '{{}}', '{TAG}', 1700000000000 + n "
        f"FROM generate_series({first}, {last}) AS n"
    )


@contextmanager
def _locked(stage: ForeignStage, number: int) -> Iterator[None]:
    """Lock the outbox row with this number against deletion during the block."""
    with psycopg.connect(stage.url) as connection:
        query = "SELECT FROM bridge_outbox WHERE ordering = %s FOR UPDATE"
        assert len(connection.execute(query, [number]).fetchall()) == 1
        yield


def _purge_waits(stage: ForeignStage) -> bool:
    query = (
        "SELECT FROM pg_stat_activity WHERE datname = current_database() "
        "AND application_name LIKE 'bridge purge%' AND wait_event_type = 'Lock'"
    )
    with psycopg.connect(stage.url) as connection:
        return bool(connection.execute(query.encode()).fetchall())


@pytest.mark.slow
def test_a_relay_killed_during_a_purge_loses_and_duplicates_nothing(
    stage: ForeignStage,
) -> None:
    _write(stage, 0, _EVENTS - 1)
    for number, option in ((PURGE_ROWS + 1, ["--until-caught-up"]), (3 * PURGE_ROWS + 1, [])):
        with _locked(stage, number), stage.relay(*option) as relay:
            wait_until(partial(_purge_waits, stage), _LIMIT_S, "a purge that cannot go on")
            relay.kill()
        assert _count(stage, "bridge_outbox") == _EVENTS - number + 1
    stage.execute("DELETE FROM events WHERE sequence_nr <= 300")
    _write(stage, _EVENTS, _EVENTS + 999)
    stage.catch_up()
    assert _count(stage, "bridge_outbox") == 0
    assert _count(stage, "bridge_purged") == _ENTITIES
    report = stage.bridge.verify()
    assert (report["records"], report["compacted"]) == (_EVENTS + 1_000, 300 * _ENTITIES)
    assert not any(report[kind] for kind in ("missing", "duplicated", "inverted", "unexpected"))
    (status,) = stage.bridge.end_of_call("status", "--json").json["journals"]
    assert status["bypassed"]["rows"] == 0
    assert status["outbox"]["rows"] == _count(stage, "bridge_outbox")
    assert status["outbox"]["readers"] == [f"{stage.app}/orders"]


def test_a_parked_event_outlives_purge_and_compaction(
    stage: ForeignStage, kafka: KafkaBroker
) -> None:
    administrator = Administrator(kafka.bootstrap_servers)
    administrator.create_topic(stage.topic(TAG), {"max.message.bytes": "2000"})
    waiting = [*rows("l", 1, padding=5_000), *rows("l", 2, start=2)]
    others = rows("s", 3)
    stage.append([*waiting, *others])
    stage.catch_up()
    stage.execute("DELETE FROM events")
    assert _count(stage, "bridge_outbox") == len(waiting)
    administrator.set_topic(stage.topic(TAG), "max.message.bytes", "20000")
    assert stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0").code == 6
    stage.catch_up()
    assert event_ids(stage.records(TAG)) == [event.id for event in [*others, *waiting]]
    assert _count(stage, "bridge_outbox") == 0
    assert stage.bridge.verify()["unexpected"] == 0


def test_a_shard_that_has_not_started_blocks_the_purge(
    tmp_path: Path,
    database_url: str,
    kafka: KafkaBroker,
    app: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    shop = Shop(database_url, app, kafka.bootstrap_servers, tmp_path / "bridge.yaml", capsys)
    shop.sql(EVENTS)
    shop.configure({"layout": "actor-ts"}, shards=2)
    shop.init()
    for number in range(10):
        shop.append(f"e-{number}", 1, 2)
    config = load_config(shop.file, {})
    brokers, runtime = brokers_of(config), ThreadRuntime()
    role = RelayRole("me", 2, until_caught_up=True)
    shards = KafkaShardFactory(config, "orders", brokers, role, runtime)
    shards.prepare()
    shards.driver(0).run()
    assert published_by_all(config, "orders", brokers) is None
    shards.driver(1).run()
    purge_all(shop.file)
    with psycopg.connect(database_url) as connection:
        assert connection.execute("SELECT count(*) FROM bridge_outbox").fetchone() == (0,)
    assert shop.differences(code=0) == {}


def test_a_restarted_relay_knows_the_order_of_purged_events(sqlite_stage: SqliteStage) -> None:
    stage = sqlite_stage
    stage.add("e", 1, 3, payload='"personal"')
    stage.execute("DELETE FROM events")
    assert stage.drain().code == 0
    with closing(sqlite3.connect(stage.file)) as db:
        assert "personal" not in "".join(db.iterdump())
    stage.add("e", 2)
    ended = stage.drain()
    assert (ended.code, "out of order" in ended.err, len(stage.records())) == (6, True, 2), (
        ended.err
    )
