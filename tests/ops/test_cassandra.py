"""Every command on a journal in Cassandra, with events that appear late."""

import pytest

from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics, heads_topic_name
from bridge.kafka.client.settings import KafkaSettings
from tests.integration.administration import Administrator
from tests.journals.cassandra.subject import SUBJECTS, BridgeSubject
from tests.ops.shop import Shop
from tests.services.cassandra import CassandraServer

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine

_PROMPT = {"eventual_consistency_delay_ms": 100, "hole_timeout_ms": 600_000, "sweep_percent": 100}


@pytest.mark.parametrize(
    "name",
    ["bridge", *(pytest.param(one, marks=pytest.mark.slow) for one in ("actor-ts", "pekko"))],
)
def test_events_are_published_once_however_late_they_appear(
    bare_shop: Shop, cassandra: CassandraServer, cassandra_url: str, name: str
) -> None:
    journal = SUBJECTS[name](cassandra, cassandra_url)
    watermark = {**_PROMPT, "partition_size": journal.table.partition_size}
    bare_shop.configure(
        journal={"url": cassandra_url, "layout": journal.layout, "watermark": watermark}
    )
    assert "CREATE TABLE" in bare_shop.bridge("init", "--dry-run").out
    assert bare_shop.bridge("init").code == 0
    journal.commit(*(("early", nr) for nr in range(1, 9)))
    journal.commit(("late", 1), ("late", 2))
    assert bare_shop.status()["lag"]["rows"] == 10
    checked = bare_shop.bridge("check", "--connect")
    assert checked.code == 0, checked
    bare_shop.relay()
    found = bare_shop.status()
    assert (found["lag"]["rows"], found["ordering"]) == (0, "watermark")
    assert bare_shop.differences() == {}
    journal.commit(("late", 4))  # number 3 is under way
    with bare_shop.waiting_relay():
        assert bare_shop.differences() == {"not_published_yet": 1}
    journal.commit(("late", 3))
    assert bare_shop.status()["lag"]["rows"] == 2
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.bridge("cursors", "reanchor", "--yes").code == 0
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.bridge("verify", "--sample", "99%").code == 0
    journal.run("TRUNCATE {}.bridge_state")
    assert "witness" in bare_shop.status(code=6)["problems"][0]


def test_heads_and_cursor_belong_together(
    bare_shop: Shop, cassandra: CassandraServer, cassandra_url: str
) -> None:
    """Without heads every event would be published twice; without a cursor, none at all."""
    journal = BridgeSubject(cassandra, cassandra_url)
    bare_shop.configure(journal={"url": cassandra_url, "watermark": _PROMPT})
    journal.commit(("p", 1), ("p", 2))
    bare_shop.relay()
    administrator = Administrator(bare_shop.bootstrap_servers)
    topics = KafkaTopics(KafkaSettings(bare_shop.bootstrap_servers, {}), TopicDefaults(1, 1))
    heads = heads_topic_name(bare_shop.app, "orders")
    for name in topics.existing():
        if name.startswith(bare_shop.app) and name != heads:
            administrator.delete_topic(name)
    assert "to start over, delete this topic, too" in bare_shop.relay(code=6)
    assert heads in bare_shop.status(code=6)["problems"][0]
    administrator.delete_topic(heads)
    bare_shop.relay()
    assert bare_shop.differences() == {}
    administrator.delete_topic(heads)
    assert f"topic {heads} was deleted" in bare_shop.relay(code=6)


@pytest.mark.slow
def test_resharding_neither_loses_nor_duplicates_events(
    bare_shop: Shop, cassandra: CassandraServer, cassandra_url: str
) -> None:
    journal = BridgeSubject(cassandra, cassandra_url)
    settings = {"url": cassandra_url, "watermark": _PROMPT}
    bare_shop.configure(journal=settings)
    journal.commit(*((f"entity-{n}", 1) for n in range(8)))
    bare_shop.relay()
    resharded = bare_shop.bridge("cursors", "reshard", "--shards", "2")
    assert resharded.code == 0, resharded
    bare_shop.configure(journal=settings, relay={"shards": 2})
    journal.commit(*((f"entity-{n}", 2) for n in range(8)))
    bare_shop.relay()
    assert bare_shop.differences() == {}
    assert bare_shop.status()["lag"]["rows"] == 0
