"""`bridge replay` on a journal of layout `bridge` in PostgreSQL."""

import re
import signal

import pytest

from bridge.admin.progress import no_progress
from bridge.errors import OperatorError
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.ops.replay.command import Replay
from bridge.reconcile.selection import EventFilter
from tests.hostile.relays import Relay
from tests.ops.replay.replays import (
    assert_equals_originals,
    bridge_of,
    context_of,
    extend_config,
    ids,
    records,
    replay,
)
from tests.ops.shop import Shop
from tests.services.registry_mock import mock_registry
from tests.waiting import wait_until

_NOON_MS = 1_699_963_200_000  # 2023-11-14


def _write(shop, *events, **row):
    with shop.connect() as conn:
        for event in events:
            shop.append(conn, *event, **row)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (["--to", "shop.red"], "the relays publish to this topic"),
        (["--to", "everything"], "the relays publish to this topic"),
        (["--to", "mapped"], "the relays publish to this topic"),
        (["--to", "shop--orders--cursors"], "the relays publish to this topic"),
        (["--to", "shop--orders--dlq"], "shop--replay-1"),
        (["--to", "__consumer_offsets"], "not a valid topic name"),
        (["--to", "a b"], "not a valid topic name"),
        (["--to", "x", "--since", "yesterday"], "--since"),
        (["--to", "x", "--since", "2026-01-02", "--until", "2026-01-01"], "must be before"),
    ],
)
def test_wrong_options_are_refused_without_connecting(tmp_path, capsys, options, said):
    shop = Shop(tmp_path, "shop", f"sqlite:///{tmp_path}/shop.db", "kafka.invalid", capsys)
    shop.configure(topics={"all": "everything", "map": {"blue": "mapped"}})
    ended = shop.bridge("replay", *options)
    assert (ended.code, said in ended.err) == (2, True), ended


def test_logical_messages_are_refused(tmp_path, capsys):
    shop = Shop(tmp_path, "shop", "postgresql://db.invalid/shop", "kafka.invalid", capsys)
    members = {"persistence_id": "key", "payload": "body", "event_id": "id", "tags_column": "topic"}
    columns = {name: f'$."{member}"' for name, member in members.items()}
    shop.configure(
        journal={"layout": "custom", "ordering": "wal", "message_prefix": "m", "columns": columns}
    )
    ended = shop.bridge("replay", "--to", "again")
    assert (ended.code, "no table holds" in ended.err) == (3, True), ended


def test_a_time_range_needs_a_time_column(tmp_path, capsys):
    shop = Shop(tmp_path, "shop", "postgresql://db.invalid/shop", "kafka.invalid", capsys)
    shop.configure(journal={"layout": "debezium-outbox"})
    ended = shop.bridge("replay", "--to", "again", "--since", "2026-01-01")
    assert (ended.code, "no time column" in ended.err) == (2, True), ended


@pytest.mark.parametrize(
    ("record_format", "publisher"),
    [
        pytest.param("raw", "bulk"),
        pytest.param("json", "librdkafka", marks=pytest.mark.slow),
        pytest.param("avro", "bulk", marks=pytest.mark.slow),
    ],
)
def test_the_records_equal_the_originals(shop, record_format, publisher):
    _write(shop, *((f"ü{n % 9}", n // 9 + 1) for n in range(600)), tags=["blue", "red"])
    _write(shop, ("empty", 1), payload=b"", at_ms=-5)  # its block is encoded row by row
    _write(shop, ("untagged", 1), tags=[])
    shop.execute("""UPDATE bridge_events SET metadata = '{"trace": "t"}' WHERE sequence_nr = 2""")
    with mock_registry("confluent") as registry:
        extend_config(shop, records={"format": record_format}, kafka={"publisher": publisher})
        if record_format == "avro":
            extend_config(shop, schema_registry={"url": registry.url})
        shop.relay()
        assert "would send 601 events" in replay(shop, "--dry-run").out
        assert not context_of(shop).topics.facts([f"{shop.app}-again"])
        assert replay(shop, "--tag", "red", "--json").json == {
            "journal": "orders",
            "topic": f"{shop.app}-again",
            "result": "done",
            "selected": 601,
            "already_sent": 0,
            "sent": 601,
            "parked": 0,
            "unavailable": 0,
            **dict.fromkeys(("discarded", "marked_sent", "deleted", "without_topic"), 0),
            **dict.fromkeys(("repeated", "unknown_order", "unknown_id", "unreadable"), 0),
            "may_lack_more": False,
            "unmatched_keys": [],
            "unmatched_tags": [],
            "complete": True,
        }
    assert_equals_originals(shop, "red", 601)


def test_times_keys_and_tags_select_and_no_later_replay_breaks_the_order(shop):
    for number in (1, 2, 3):
        _write(shop, ("a", number), ("b", number, ["blue"]), at_ms=_NOON_MS + number - 2)
    shop.relay()
    replay(shop, "--tag", "red", "--since", "2023-11-14T13:00+01:00")
    replay(shop, "--key", "b", "--key", "unknown", "--until", "2023-11-14T12:00")
    assert "lacks event 'a'/1" in replay(shop, code=6).err
    assert ids(shop) == ["a/2", "a/3", "b/1"]


@pytest.mark.slow
def test_a_bar_shows_the_progress(shop, monkeypatch):
    monkeypatch.setattr("bridge.cli.progress._STEP_LINE_S", 0)
    shop.publish(30)
    shop.configure(relay={"batch_max_records": 10})
    shown = shop.bridge("replay", "--to", f"{shop.app}-again").err
    assert re.search(r"sending: +67%\|#+.*\| 20/30", shown), shown


def test_a_second_run_fences_an_open_transaction_and_sends_the_rest(shop, monkeypatch):
    shop.publish(30)
    shop.configure(relay={"batch_max_records": 10})
    first, second = (Replay(context_of(shop), f"{shop.app}-again", EventFilter()) for _ in "12")
    commit, waiting = BulkPublisher._commit, [second]

    def overtaken(publisher):
        if first.counts.sent and waiting:
            waiting.pop().run(no_progress)
        return commit(publisher)

    monkeypatch.setattr(BulkPublisher, "_commit", overtaken)
    with pytest.raises(OperatorError, match="another replay"):
        first.run(no_progress)
    assert (first.counts.sent, second.counts.sent) == (10, 20)
    assert_equals_originals(shop, "red", 30)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_signals_duplicate_nothing_and_the_relay_goes_on(shop):
    shop.publish(5_000)  # one transaction each, so that no run ends before its signal
    bridge, topic = bridge_of(shop), f"{shop.app}--replay-1"
    slowly = bridge.but_for("relay.batch_max_records", 1, "slowly")
    with Relay(bridge) as relay:
        with Relay(slowly, "replay", "--to", topic, "--key", "p") as running:
            # It first reads the whole journal, also one row at a time.
            wait_until(lambda: ids(shop, "--replay-1"), 300, "the replay sends")
            running.send(signal.SIGTERM)
            assert running.wait() == 130
            sent = len(ids(shop, "--replay-1"))
            assert f"stopped after {sent:,} event" in running.printed()
        with Relay(slowly, "replay", "--to", topic, "--key", "p") as running:
            wait_until(lambda: len(ids(shop, "--replay-1")) > sent, 300, "it sends more")
            _write(shop, ("p", 5_001))
            wait_until(lambda: len(ids(shop, ".red")) == 5_001, 60, "the relay publishes")
            running.kill()
        replay(shop, to="--replay-1")
        assert relay.terminate() == 0
    assert_equals_originals(shop, "red", 5_001, "--replay-1")
    assert shop.differences() == {}


@pytest.mark.slow
def test_parked_and_discarded_events_are_left_out(shop):
    shop.configure(relay={"max_payload_bytes": 1_024, "shards": 2})
    _write(shop, ("a", 1), ("b", 1))
    _write(shop, ("a", 2), payload=bytes(2_000))
    assert "has no cursor" in replay(shop, code=6).err
    shop.relay()
    _write(shop, ("a", 3))
    assert "left out: 2 parked events" in replay(shop, code=6).out
    with Relay(bridge_of(shop)):
        bridge_of(shop).run("dlq", "discard", "a", "2")
        wait_until(lambda: "a/3" in ids(shop, ".red"), 60, "the entity is released")
    replay(shop)
    assert ids(shop) == ["a/1", "a/3", "b/1"]
    _write(shop, ("c", 1), payload=bytes(2_000))
    assert "event 'c'/1 cannot be sent" in replay(shop, code=6).err


@pytest.mark.slow
def test_an_existing_topic_is_used_as_it_is(shop):
    _write(shop, *((f"e{n}", 1) for n in range(50)))
    shop.relay()
    topics = context_of(shop).topics
    topics.create([f"{shop.app}-again"], 5, {"retention.ms": "-1"})
    topics.create([f"{shop.app}-brief"], 1, {"retention.ms": "60000"})
    replay(shop)
    assert {record[1] for record in records(shop)} == set(range(5))
    assert replay(shop, "--json", to="-brief").json["sent"] == 50
