"""A row is deleted only if each of its records was published, and no topic has lost one."""

import json

import pytest

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.core.clean_up_queue import Entries, Entry
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard_factory import KafkaShardFactory, RelayRole
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.backups import lose_log
from tests.integration.cleaning import (
    clean_up,
    cleaner_of,
    left_by_clean_up,
    release_read_log,
    table_of,
)
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.logs.capture import capture_logs

either_way = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


@pytest.fixture
def on_postgres(tmp_path, database_url, kafka, app):
    return PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)


def _keys_in(outbox, topic):
    return sorted(record.key.decode() for record in outbox.records() if record.topic == topic)


def _lose_a_topic(outbox, log):
    outbox.add("a", "b")
    outbox.configure_for(log=log, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    if log:
        release_read_log(outbox)
    outbox.add("a")

    def publish_and_delete_the_topic():
        outbox.add("b")
        outbox.drain()
        Administrator(outbox.servers).delete_topic(outbox.topic)

    clean_up(outbox, publish_and_delete_the_topic)
    assert len(outbox.keys_in_table()) == sum(map(len, outbox.written.values()))
    outbox.add("only in the log")
    outbox.sql("DELETE FROM outbox WHERE message_key = 'only in the log'")
    outbox.add("a")
    refused = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "`bridge cursors reanchor`" in refused.err) == (6, True)
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert "reanchor" in outbox.bridge.end_of_call("verify", "--json").json["coverage"]["given_up"]
    assert outbox.consumed() == outbox.written
    assert left_by_clean_up(outbox) == []
    assert outbox.consumed() == outbox.written


def test_no_row_is_deleted_until_a_reanchor_has_refilled_a_deleted_topic(on_postgres):
    _lose_a_topic(on_postgres, log=True)


@pytest.mark.parametrize(
    ("product", "log"),
    [
        ("postgresql", False),
        ("mariadb", True),
        pytest.param("mariadb", False, marks=pytest.mark.slow),
        pytest.param("mysql", True, marks=[pytest.mark.stores, pytest.mark.slow]),
    ],
)
@pytest.mark.slow_cases("postgresql-False")
def test_the_same_holds_for_the_other_orderings(request, tmp_path, kafka, app, product, log):
    url = url_of(request, product)
    _lose_a_topic(PolledOutbox(tmp_path, url, kafka.bootstrap_servers, app), log)


@pytest.mark.sampled
@either_way
@pytest.mark.parametrize("cleans_up", [True, False], ids=["from the start", "later"])
def test_a_row_that_an_earlier_filter_left_out_stays_until_it_is_published(outbox, log, cleans_up):
    other, age = f"{outbox.topic}.billing", {"delete_after_ms": 0} if cleans_up else {}
    outbox.add("backfill", topic=other)
    outbox.configure_for(log=log, topics={"include": [outbox.topic]}, **age)
    outbox.bridge.call("init")
    outbox.add("left out", topic=other)
    outbox.add("published")
    outbox.drain()
    outbox.configure_for(log=log, delete_after_ms=0)
    outbox.add("included", topic=other)
    without_receipt = ["published"] if log and not cleans_up else []
    assert left_by_clean_up(outbox) == ["backfill", "left out", *without_receipt]
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert left_by_clean_up(outbox) == []
    assert _keys_in(outbox, other) == ["backfill", "included", "left out"]


@either_way
@pytest.mark.sampled
@pytest.mark.slow_cases("mariadb-trigger")
def test_the_same_events_row_for_a_second_topic_is_published_or_stays(outbox, log):
    other = f"{outbox.topic}.audit"
    outbox.sql("ALTER TABLE outbox ADD event varchar(9)")
    insert = (
        "INSERT INTO outbox (topic, message_key, body, event) VALUES (:topic, :key, '{}', :key)"
    )

    def add_twice(key):
        for topic in (outbox.topic, other):
            outbox.sql(insert, topic=topic, key=key)

    add_twice("before")
    outbox.configure_for(log=log, delete_after_ms=0, columns={"event_id": "event"})
    outbox.bridge.call("init")
    add_twice("after")
    for _ in range(2):
        left_by_clean_up(outbox)
        outbox.bridge.end_of_call("verify", "--write-receipts")
        left = set(map(tuple, outbox.sql("SELECT topic, message_key FROM outbox")))
        published = {(record.topic, record.key.decode()) for record in outbox.records()}
        written = {(topic, key) for topic in (outbox.topic, other) for key in ("before", "after")}
        assert written - published <= left
    assert not log or "after" not in {key for _, key in left}


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("postgresql-log")
def test_of_a_parked_entity_only_the_discarded_row_stays(outbox, log):
    outbox.configure_for(log=log, delete_after_ms=0, more={"topics": {"max_topics": 1}})
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.add("a", topic=f"{outbox.topic}.over-the-limit")
    outbox.add("a")
    assert left_by_clean_up(outbox) == ["a"] * 3
    [entity] = (
        JournalContext(load_config(outbox.bridge.config, {}), "orders").ledger().entities.values()
    )
    with Relay(outbox.bridge):
        outbox.bridge.call("dlq", "discard", "a", str(entity.first))
    assert left_by_clean_up(outbox) == ["a"]
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert left_by_clean_up(outbox) == ["a"]
    [(body,)] = outbox.sql("SELECT body FROM outbox WHERE message_key = 'a'")
    assert (json.loads(body)["n"], outbox.consumed()["a"]) == (1, [0, 2])


def test_a_reanchor_takes_a_parked_event_neither_for_a_repeat_nor_for_published(on_postgres):
    outbox = on_postgres
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.sql("INSERT INTO outbox (message_key, body) VALUES ('a', '{}')")
    outbox.add("a")
    outbox.drain()
    ended = outbox.bridge.end_of_run("cursors", "reanchor", "--yes")
    assert (ended.code, "keys_repeated" in ended.err) == (0, False)
    assert left_by_clean_up(outbox) == ["a"] * 3


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("mariadb-trigger")
def test_a_journal_that_began_now_cleans_up_later_and_keeps_its_older_rows(outbox, log):
    outbox.add("old")
    outbox.configure_for(log=log, start="now")
    outbox.bridge.call("init")
    outbox.add("before the first start")
    outbox.drain()
    outbox.add("before the clean-up")
    outbox.drain()
    outbox.configure_for(log=log, start="now", delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("new")
    skipped = [] if log else ["before the first start"]
    unproven = ["before the clean-up", "before the first start"] if log else skipped
    assert left_by_clean_up(outbox) == [*unproven, "old"]
    assert "receipts written" in outbox.bridge.call("verify", "--write-receipts")
    assert left_by_clean_up(outbox) == [*skipped, "old"]
    assert set(outbox.written) - set(outbox.consumed()) == {*skipped, "old"}


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("postgresql-log")
def test_a_journal_that_began_now_gets_its_deleted_topic_back(outbox, log):
    outbox.add("old")
    outbox.configure_for(log=log, start="now", delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.drain()
    outbox.add("a", "b")
    outbox.drain()
    if log:
        release_read_log(outbox)
    Administrator(outbox.servers).delete_topic(outbox.topic)
    if not log:
        refused = outbox.bridge.end_of_call("cursors", "reanchor", "--yes")
        assert (refused.code, "set `start: beginning`" in refused.err) == (6, True)
        outbox.configure_for(log=log, delete_after_ms=0)
    outbox.bridge.call("cursors", "reanchor", "--yes")
    published = set(outbox.consumed())
    assert {"a", "b"} <= published
    assert left_by_clean_up(outbox) == ([] if "old" in published else ["old"])
    assert not log or "old" not in published


@pytest.mark.slow_cases("mariadb")
def test_the_hint_for_rows_from_before_the_clean_up_deletes_those_in_the_topics(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a", "changed", "z")
    outbox.drain()
    # With its record's time, a rewritten row would still be that record's event.
    other_event = "body = 'later', created_at = '2020-01-02 03:04:05'"
    outbox.sql(f"UPDATE outbox SET {other_event} WHERE message_key = 'changed'")
    assert outbox.bridge.end_of_call("verify", "--write-receipts").code == 3
    outbox.configure_for(log=True, delete_after_ms=0)
    with capture_logs() as logs:
        assert left_by_clean_up(outbox) == ["a", "changed", "z"]
    [hint] = [line["hint"] for line in logs if line["event"] == "unread_rows_kept"]
    assert outbox.bridge.end_of_call(*hint.split("`")[1].split()[1:]).code == 1
    assert left_by_clean_up(outbox) == ["changed"]


def test_rows_stay_after_the_topics_were_reset(on_postgres):
    outbox, administrator = on_postgres, Administrator(on_postgres.servers)
    outbox.configure_for(log=True, delete_after_ms=0, columns={"sent": None}, topics=_own(outbox))
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    release_read_log(outbox)
    for topic in (outbox.topic, *(f"{outbox.app}--orders--{n}" for n in ("cursors", "parked"))):
        administrator.delete_topic(topic)
    assert (left_by_clean_up(outbox), list(outbox.consumed())) == (["a"], ["last"])
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert (left_by_clean_up(outbox), outbox.consumed()) == ([], outbox.written)


def _own(outbox):
    return {"name": "{app}.{tag}", "map": {outbox.topic: outbox.topic}}


@either_way
@pytest.mark.slow_cases("trigger")
def test_no_row_is_deleted_while_one_shard_lags(on_postgres, log):
    outbox, keys = on_postgres, [f"k{n}" for n in range(8)]
    outbox.configure_for(log=log, delete_after_ms=0, more={"relay": {"shards": 2}})
    outbox.bridge.call("init")
    outbox.drain()
    outbox.add(*keys)
    config = load_config(outbox.bridge.config, {})
    role = RelayRole("test", 2, until_caught_up=True)
    shards = KafkaShardFactory(config, "orders", brokers_of(config), role, ThreadRuntime())
    shards.prepare()
    with table_of(outbox) as table:
        cleaner = cleaner_of(outbox, table)
        cleaner.step()
        outbox.add(*keys)
        shards.driver(0).run()
        cleaner.step()
        assert 0 < len(outbox.consumed()) < len(keys)
        assert outbox.keys_in_table() == sorted(keys * 2)
        shards.driver(1).run()
        cleaner.step()
    assert outbox.keys_in_table() == keys


def test_kept_rows_are_still_deleted_after_the_steps_for_a_lost_slot(on_postgres):
    outbox = on_postgres
    outbox.add("backfill")
    outbox.configure_for(log=True, delete_after_ms=86_400_000)
    outbox.bridge.call("init")
    outbox.add("published")
    outbox.drain()
    outbox.add("unpublished")
    lose_log(outbox)
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--drop-events", "--yes")
    outbox.sql("UPDATE outbox SET created_at = '2020-01-01'")
    assert left_by_clean_up(outbox) == []
    assert outbox.consumed() == outbox.written


@pytest.mark.slow_cases("postgresql")
def test_an_entry_with_a_number_that_no_event_has_is_no_proof(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.configure_for(log=True, delete_after_ms=0)
    with table_of(outbox) as table:
        [row] = table.old_rows(10)
        table.enqueue(Entries.of([Entry(500_000, row.event_id, row.key, row.tags, 0)]).bundles())
    assert left_by_clean_up(outbox) == ["a"]
