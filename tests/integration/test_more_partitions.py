"""Topics that are given more partitions, with relays, projections and commands on them."""

import asyncio
import sqlite3
from collections import defaultdict
from contextlib import closing

import pytest
from confluent_kafka.admin import AclOperation, ResourceType

from bridge.config import load_config
from bridge.core.model.murmur2 import partition_of
from bridge.errors import UnavailableError
from bridge.kafka.acl.errors import AclError
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import cursor_store
from bridge.ops.cursors.accept_partitions import PartitionUpdater
from bridge.records.outbound import OutboundRecord
from bridge.relay.shard_factory import BATCH_BYTES, publisher_of
from tests.hostile.relays import Relay
from tests.integration.administration import Acl, Administrator
from tests.integration.sqlite_stage import SqliteStage
from tests.projections.shop import ReadModel, catch_up, soon
from tests.waiting import wait_until

_ENTITIES = [f"e{number}" for number in range(24)]
_ACCEPT = ("topics", "accept-partitions")


class _Growing:
    """A journal whose topic `red` begins with two partitions."""

    def __init__(self, stage, shards):
        self.stage, self.bridge, self.topic = stage, stage.bridge, f"{stage.app}.red"
        self.administrator = Administrator(stage.servers)
        stage.configure(topics={"partitions": 2}, relay={"shards": shards})
        self.config = load_config(stage.bridge.config, {})
        self.head = 0

    def write(self):
        """Commit the next two events of every entity."""
        rows = [(entity, self.head + n) for n in (1, 2) for entity in _ENTITIES]
        with closing(sqlite3.connect(self.stage.file)) as db, db:
            db.executemany("INSERT INTO events VALUES (?, ?, '{}', 'red', 1700000000000)", rows)
        self.head += 2

    def publish(self):
        self.write()
        self.bridge.run("relay", "--until-caught-up")

    def grow(self, partitions):
        self.administrator.add_partitions(self.topic, partitions)

    def switch(self, partitions):
        self.grow(partitions)
        self.bridge.run(*_ACCEPT)
        self.publish()

    def counts(self, shard):
        cursor = cursor_store(self.config, "orders", shard).latest()
        (topic,) = (topic for topic in cursor.topics if topic.name == self.topic)
        return [(switch.before, switch.after) for switch in topic.switches]

    def assert_applied(self, model):
        found = defaultdict(list)
        for entity, number in model.applied():
            found[entity].append(number)
        assert found == {entity: list(range(1, self.head + 1)) for entity in _ENTITIES}


def test_shards_accept_growth_one_by_one_and_a_later_projection_keeps_the_order(
    sqlite_stage, database_url, monkeypatch
):
    journal, model = _Growing(sqlite_stage, shards=2), ReadModel(database_url)
    bridge = journal.bridge
    journal.publish()
    assert "nothing to accept" in bridge.call(*_ACCEPT)

    journal.grow(3)
    stopped = sqlite_stage.drain()
    assert (stopped.code, "`bridge topics accept-partitions`" in stopped.err) == (6, True)
    uneven = bridge.end_of_call(*_ACCEPT)
    assert (uneven.code, "raise its partition count to 4" in uneven.err) == (3, True)
    journal.grow(4)
    assert "grown from 2 to 4" in bridge.call(*_ACCEPT, "--dry-run")
    assert journal.counts(0) == []

    switch = PartitionUpdater._switch

    def only_the_first(updater, shard):
        if shard.number:
            raise UnavailableError("interrupted")
        return switch(updater, shard)

    with monkeypatch.context() as patch:
        patch.setattr(PartitionUpdater, "_switch", only_the_first)
        assert f"{journal.topic}[0] switches at offset" in bridge.end_of_call(*_ACCEPT).out
    assert "the cursor knows 2" in bridge.end_of_call("status").out
    journal.write()
    assert sqlite_stage.drain().code == 6  # shard 0 may publish with 4 partitions meanwhile
    bridge.verify()
    journal.switch(6)
    assert (journal.counts(0), journal.counts(1)) == ([(2, 4), (4, 6)], [(2, 6)])
    assert "nothing to accept" in bridge.call(*_ACCEPT)

    bridge.call("cursors", "reshard", "--shards", "1")
    sqlite_stage.configure(topics={"partitions": 2})
    journal.switch(7)
    newest = [r for r in sqlite_stage.records() if int(dict(r.headers)["ce_sequence"]) > 6]
    assert {r.partition == partition_of(r.key, 7) for r in newest} == {True}
    assert "from 6 to 7 partitions" in bridge.call("cursors", "show")
    journal.write()
    bridge.call("cursors", "reanchor", "--yes")
    assert bridge.verify()["records"] == len(_ENTITIES) * journal.head
    assert bridge.verify("--sample", "50%")["records"] > 0
    catch_up(model.projection(tags=["red"], batch_max_records=5), journal.config)
    journal.assert_applied(model)


@pytest.mark.slow
def test_retention_of_an_old_partition_explains_the_events_of_entities_that_moved(sqlite_stage):
    journal = _Growing(sqlite_stage, shards=1)
    journal.publish()
    journal.grow(4)
    journal.bridge.call(*_ACCEPT)
    journal.administrator.empty_topic(journal.topic)
    journal.publish()
    assert journal.bridge.verify()["expired"] == len(_ENTITIES) * 2
    journal.bridge.call("cursors", "reanchor", "--yes", "--if-unknown", "skip")
    assert journal.bridge.verify()["records"] == len(_ENTITIES) * 2


@pytest.mark.slow
def test_running_workers_wait_for_one_that_lags_behind_the_switch(sqlite_stage, database_url):
    journal, model = _Growing(sqlite_stage, shards=1), ReadModel(database_url)
    slow = next(e for e in _ENTITIES if [partition_of(e.encode(), n) for n in (2, 4)] == [0, 2])
    journal.publish()

    async def live():
        held, proceed = asyncio.Event(), asyncio.Event()

        async def handler(event, tx):
            if (event.persistence_id, event.sequence_nr) == (slow, 3) and not proceed.is_set():
                held.set()
                raise RuntimeError("not yet")
            await model.apply(event, tx)

        one, other = (model.projection(handler, tags=["red"], attempts=1000) for _ in range(2))
        config = journal.config
        async with asyncio.timeout(120), one.running(config) as a, other.running(config) as b:
            await a.until_caught_up()
            await asyncio.to_thread(journal.publish)
            await held.wait()
            await asyncio.to_thread(journal.switch, 4)

            async def waits():
                return any(run._worker._barrier.waiting for run in (a, b))

            await soon(waits, "a worker has fetched records from after the switch", 60)
            assert max(number for _, number in await asyncio.to_thread(model.applied)) <= 4
            proceed.set()
            await a.until_caught_up()
            await asyncio.to_thread(journal.switch, 5)
            await b.until_caught_up()

    asyncio.run(live())
    journal.assert_applied(model)


def test_a_running_relay_stops_and_dead_letters_are_found_across_a_switch(sqlite_stage):
    journal = _Growing(sqlite_stage, shards=1)
    moved = next(e for e in _ENTITIES if partition_of(e.encode(), 4) > 1)
    sqlite_stage.add(moved, 1, payload=None)
    with Relay(journal.bridge) as relay:
        wait_until(
            lambda: "1 event waits" in journal.bridge.call("dlq", "list"), 60, "it is parked"
        )
        journal.administrator.add_partitions(f"{sqlite_stage.app}--orders--dlq", 4)
        assert relay.wait(60) == 6
    assert "bridge topics accept-partitions" in relay.printed()
    with closing(publisher_of(journal.config, "orders", 0, brokers_of(journal.config))) as zombie:
        letter = OutboundRecord(f"{sqlite_stage.app}--orders--dlq", 0, b"k", b"", 0, [])
        assert [zombie.open(BATCH_BYTES), zombie.begin(), zombie.send([letter])] == [None] * 3
        journal.bridge.call(*_ACCEPT)
        assert zombie.commit(b"") is not None, "nothing with the old count follows the switch"
    sqlite_stage.add(moved, 2)
    assert sqlite_stage.drain().work_code == 0
    assert len(journal.bridge.call("dlq", "show", moved, "--json").splitlines()) == 2


@pytest.mark.slow
def test_a_projection_that_may_not_read_the_cursors_stops(
    tmp_path, fragile_kafka, app, database_url
):
    stage = SqliteStage(tmp_path, fragile_kafka.bootstrap_servers, app)
    journal, model = _Growing(stage, shards=1), ReadModel(database_url)
    acl = Acl(ResourceType.TOPIC, cursor_topic_name(app, "orders"), AclOperation.READ)
    store = cursor_store(journal.config, "orders", 0)

    def is_denied():
        try:
            store.latest()
        except AclError:
            return True
        return False

    def set_denied(denied):
        (journal.administrator.revoke if denied else journal.administrator.restore)(acl)
        wait_until(lambda: is_denied() == denied, 30, "the ACL is in effect")

    journal.publish()
    set_denied(True)
    with pytest.raises(AclError, match="--cursors"):  # a topic's growth would go unnoticed
        catch_up(model.projection(tags=["red"]), journal.config)

    set_denied(False)
    catch_up(model.projection(tags=["red"]), journal.config)
    journal.assert_applied(model)
