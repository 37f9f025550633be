"""`bridge replay` on an outbox table that is read from the database's log."""

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from tests.ops.replay.replays import (
    assert_equals_originals,
    context_of,
    extend_config,
    records,
    replay,
)
from tests.projections.stores.databases import sync_engine

pytestmark = pytest.mark.slow

_OUTBOX = (
    "CREATE TABLE outbox (id varchar(36) PRIMARY KEY, aggregatetype varchar(99) NOT NULL, "
    "aggregateid varchar(99) NOT NULL, type varchar(99) NOT NULL, payload text, at_s bigint)"
)


def _expire_records(shop):
    context, topics = context_of(shop), [f"{shop.app}.a"]
    context.topics.await_visible(topics)
    ends = [TopicPartition(*tp, end) for tp, (_, end) in context.whole_topics(topics).items()]
    admin = AdminClient({"bootstrap.servers": shop.bootstrap_servers})
    for deleted in admin.delete_records(ends).values():
        deleted.result(20)


def _replays(shop, url, ordering, has_times):
    def execute(statement):
        with sync_engine(url).begin() as tx:
            tx.exec_driver_sql(statement)

    def insert(*numbers):
        for n in numbers:  # the ids fall while the times rise
            execute(f"INSERT INTO outbox VALUES ('{9 - n}', 'a', 'x', 'T', '{n}', {60 * n})")

    execute(_OUTBOX)
    journal = {"url": url, "layout": "debezium-outbox", "table": "outbox", "ordering": ordering}
    if has_times:
        journal["columns"] = {"timestamp": "at_s", "timestamp_format": "s"}
    shop.configure(journal=journal)
    extend_config(shop, records={"format": "raw" if has_times else "debezium"})
    insert(1)
    assert shop.bridge("init").code == 0
    insert(2, 3)
    shop.relay()
    insert(4)
    replay(shop)
    shop.relay()
    assert_equals_originals(shop, "a", 4)

    _expire_records(shop)
    insert(5)
    shop.relay()
    assert replay(shop, "--json").json["sent"] == 1
    if has_times:
        replay(shop, "--until", "1970-01-01T00:03:00", to="-new")
        execute("DELETE FROM outbox WHERE at_s = 60")
    decision = () if has_times else ("--if-unknown", "skip")
    counts = replay(shop, "--json", *decision, to="-new").json
    assert counts["unavailable"] == (0 if has_times else 4)
    values = [int(record[2].strip(b'"')) for record in records(shop, "-new")]
    assert values == ([1, 2, 3, 4, 5] if has_times else [5])
    if has_times:
        execute("UPDATE outbox SET at_s = 122 WHERE at_s = 180")
        assert "--if-unknown" in replay(shop, to="-tied", code=6).err
        assert replay(shop, "--json", "--if-unknown", "skip", to="-tied").json["unavailable"] == 2
        assert [record[2] for record in records(shop, "-tied")] == [b"4", b"5"]


@pytest.mark.parametrize("has_times", [True, False])
def test_wal(bare_shop, has_times):
    _replays(bare_shop, bare_shop.url, "wal", has_times)


@pytest.mark.parametrize("has_times", [True, False])
def test_binlog(bare_shop, logged_url, has_times):
    _replays(bare_shop, logged_url, "binlog", has_times)
