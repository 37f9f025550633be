"""A relay continues a poller's table and topics: every event once, and no key moves."""

import random
from contextlib import ExitStack

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.config import load_config
from bridge.core.model.partitioners import KEY_HASHES
from bridge.errors import OperatorError
from bridge.projections import MemoryStore, Projection
from bridge.reconcile import topics as audited_topics
from tests.hostile.relays import Relay, draw_kill_point
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.projections.shop import catch_up
from tests.waiting import wait_until

_KEYS = [f"k{n}" for n in range(8)]
_CRC32 = {"partitioner": "crc32"}
_RUNNING = "poller_may_be_running"
either_way = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


def _created(servers, topic):
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(topic, 4)])[topic].result(30)
    return topic


def _outbox(tmp_path, url, kafka, app):
    stage = PolledOutbox(tmp_path, url, kafka.bootstrap_servers, app)
    _created(stage.servers, stage.topic)
    return stage


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return _outbox(tmp_path, url_of(request, request.param), kafka, app)


@pytest.fixture
def on_postgres(tmp_path, database_url, kafka, app):
    return _outbox(tmp_path, database_url, kafka, app)


def _checked(outbox):
    checked = outbox.bridge.end_of_call("check", "--connect")
    assert checked.code > 0
    return " ".join((checked.out + checked.err).split())


def _refusal(outbox):
    """Return what `check` and the first start both say."""
    started = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert started.code == 6, started
    return _checked(outbox), " ".join(started.err.split())


def _replace_a_running_poller(outbox, *, log, kills):
    rng = random.Random(kills)

    def length():
        return outbox.reader.log_length(outbox.topic, 4)

    outbox.configure_for(log=log, topics=_CRC32, delete_after_ms=0)
    with ExitStack() as relays:
        with outbox.writing():
            with outbox.polling():
                wait_until(lambda: length() > 50, 60, "the poller sends")
            wait_until(lambda: len(outbox.keys_in_table()) > length(), 60, "unsent rows wait")
            assert "are marked as sent and left out" in outbox.bridge.call("init")
            outbox.bridge.call("check", "--connect")
            for _ in range(kills):
                with Relay(outbox.bridge) as relay:
                    if rng.random() < 0.2:  # then it dies while it cleans up
                        oldest = outbox.sql("SELECT min(id) FROM outbox")
                        wait_until(
                            lambda was=oldest: outbox.sql("SELECT min(id) FROM outbox") != was,
                            90,
                            "rows are deleted",
                        )
                    else:
                        draw_kill_point(rng).wait(relay, length)
                    relay.kill()
            relay = relays.enter_context(Relay(outbox.bridge))
        wait_until(lambda: not outbox.keys_in_table(), 120, "the table is empty")
        assert relay.terminate() == 0
    assert outbox.consumed() == outbox.written
    assert outbox.verified().keys() <= {"foreign", "compacted", "compared"}


def test_a_running_poller_is_replaced_and_its_table_ends_empty(on_postgres):
    _replace_a_running_poller(on_postgres, log=True, kills=1)


@pytest.mark.slow
@either_way
@pytest.mark.timeout(900)
def test_twenty_kills_lose_nothing(outbox, log):
    _replace_a_running_poller(outbox, log=log, kills=20)


@either_way
@pytest.mark.sampled
def test_only_unsent_rows_are_backfilled(outbox, log):
    outbox.add(*_KEYS)
    outbox.poll(outbox.producer())
    outbox.add(*_KEYS[:3])
    outbox.configure_for(log=log, topics=_CRC32)
    assert "8 rows are marked as sent and left out; 3 lack the mark" in outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.drain()
    assert outbox.consumed() == outbox.written
    assert outbox.verified() == {"foreign": 8, "compared": 11}


def test_each_refusal_of_a_first_start_has_a_hint_that_works(on_postgres):
    outbox, poller = on_postgres, on_postgres.producer()
    outbox.add(*_KEYS)
    outbox.poll(poller)
    outbox.configure_for(log=False, columns={"sent": None})
    outbox.bridge.call("init")
    assert "set `columns.sent`" in _checked(outbox)

    outbox.configure_for(log=False)
    outbox.bridge.call("init")  # the trigger looks at the mark
    assert all("set topics.partitioner: crc32" in said for said in _refusal(outbox))

    outbox.configure_for(log=False, topics=_CRC32)
    outbox.bridge.call("init")  # the trigger's copies are there already
    assert "ran without this `columns.sent`" in _checked(outbox)

    outbox.bridge.call("uninstall", "--drop-events")
    outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.poll(poller)
    assert all("were marked as sent in sent_at after" in said for said in _refusal(outbox))

    outbox.add(*_KEYS)
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.bridge.call("init")
    outbox.drain()
    assert outbox.consumed() == outbox.written

    outbox.configure_for(log=False)
    assert "partitioner crc32" in outbox.bridge.end_of_call("check", "--connect").out


def test_a_topic_that_no_row_named_at_the_first_start_is_checked_at_its_first_use(on_postgres):
    outbox = on_postgres
    outbox.add(*_KEYS)
    outbox.poll(outbox.producer())
    outbox.sql("DELETE FROM outbox")
    outbox.configure_for(log=True, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.sql("DELETE FROM outbox")
    stopped = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (stopped.code, "topics.partitioner: crc32" in stopped.err) == (6, True)
    outbox.configure_for(log=True, columns={"sent": False}, topics=_CRC32)
    outbox.drain()
    assert outbox.consumed() == outbox.written


@pytest.mark.parametrize("rows_remain", [True, False])
@pytest.mark.slow_cases("False")
def test_a_poller_that_deletes_its_rows_after_init_is_refused(on_postgres, rows_remain):
    outbox, poller = on_postgres, on_postgres.producer()

    def poll():
        outbox.add(*_KEYS)
        outbox.poll(poller)
        outbox.sql("DELETE FROM outbox")

    poll()
    outbox.configure_for(log=True, columns={"sent": False}, topics=_CRC32)
    outbox.bridge.call("init")
    poll()
    if rows_remain:  # else only the log's events name the topic
        outbox.add(*_KEYS)
    assert all("the poller has sent rows after `bridge init`" in said for said in _refusal(outbox))
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.bridge.call("init")
    assert _RUNNING not in outbox.bridge.end_of_run("relay", "--until-caught-up").err
    assert outbox.consumed() == outbox.written


@pytest.mark.parametrize("is_named_at_the_start", [True, False])
@pytest.mark.slow_cases("True")
def test_a_topic_whose_name_would_be_escaped_is_not_replaced(on_postgres, is_named_at_the_start):
    outbox, name = on_postgres, f"{on_postgres.topic}--v2"
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    admin.create_topics([NewTopic(name, 4)])[name].result(30)
    outbox.configure_for(log=True, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add(*_KEYS, topic=name)
    if not is_named_at_the_start:
        outbox.sql("DELETE FROM outbox")
    stopped = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert (stopped.code, f"add `{name}: {name}` to topics.map" in stopped.err) == (6, True)
    outbox.configure_for(log=True, columns={"sent": False}, topics={"map": {name: name}})
    outbox.drain()
    assert {record.topic for record in outbox.records()} == {name}
    assert outbox.consumed() == outbox.written


@pytest.mark.parametrize("sent", ["sent_at", False])
def test_check_warns_of_a_poller_that_runs_beside_the_relays(on_postgres, sent):
    outbox, warning = on_postgres, "if that was the poller"
    outbox.add(*_KEYS)
    outbox.configure_for(log=True, columns={"sent": sent}, topics=_CRC32)
    outbox.bridge.call("init")
    outbox.drain()
    assert warning not in outbox.bridge.call("check", "--connect")
    outbox.poll(outbox.producer())
    assert warning in outbox.bridge.call("check", "--connect")


def test_keys_that_no_partitioner_explains_move_only_if_that_is_accepted(on_postgres):
    outbox, producer = on_postgres, on_postgres.producer()
    for key in _KEYS:
        producer.produce(outbox.topic, "{}", key, partition=0)
    producer.flush(30)
    outbox.add("new")
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    assert "no partitioner of bridge's fits" in outbox.bridge.end_of_call("check", "--connect").out
    outbox.configure_for(log=True, topics={"partitioner": "murmur2"})
    assert "keys_move" in outbox.bridge.end_of_run("relay", "--until-caught-up").err
    assert b"new" in [record.key for record in outbox.records()]


def _delete_cursors(outbox):
    admin = AdminClient({"bootstrap.servers": outbox.servers})
    cursors = f"{outbox.app}--orders--cursors"
    admin.delete_topics([cursors])[cursors].result(30)
    wait_until(lambda: cursors not in admin.list_topics(timeout=10).topics, 30, "it is gone")


def test_lost_cursors_are_no_first_start(on_postgres):
    outbox = on_postgres
    outbox.add(*_KEYS)
    outbox.poll(outbox.producer())
    outbox.configure_for(log=False, topics=_CRC32)
    outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.drain()
    _delete_cursors(outbox)
    assert "the cursor is lost" in outbox.bridge.end_of_call("check", "--connect").out
    outbox.add(*_KEYS)
    outbox.bridge.run("cursors", "reanchor", "--yes")
    assert outbox.consumed() == outbox.written
    assert outbox.verified() == {"foreign": 8, "compared": 16}


def _write_to_another_topic(outbox):
    producer = outbox.producer()
    producer.produce(_created(outbox.servers, f"{outbox.app}.another"), "{}")
    assert producer.flush(30) == 0


def _note_read_topics(monkeypatch):
    """Return a set that gets the topics which comparisons read from now on."""
    read = set()

    def read_messages(settings, spans, progress, real=audited_topics.read_messages):
        read.update(topic for topic, _ in spans)
        return real(settings, spans, progress)

    monkeypatch.setattr(audited_topics, "read_messages", read_messages)
    return read


@pytest.mark.parametrize("has_cursors", [True, False])
def test_re_anchoring_reads_no_topic_of_another_application(
    on_postgres, app, monkeypatch, has_cursors
):
    outbox = on_postgres
    _write_to_another_topic(outbox)
    outbox.configure_for(log=False)
    outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.drain()
    if not has_cursors:
        _delete_cursors(outbox)
    outbox.add(*_KEYS)
    read = _note_read_topics(monkeypatch)
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert read - {f"{app}--orders--dlq"} == {outbox.topic}
    assert outbox.consumed() == outbox.written


def test_a_new_shard_count_lets_replay_read_no_topic_of_another_application(
    on_postgres, app, monkeypatch
):
    outbox = on_postgres
    _write_to_another_topic(outbox)
    outbox.configure_for(log=False)
    outbox.bridge.call("init")
    outbox.add(*_KEYS)
    outbox.drain()
    outbox.configure_for(log=False, more={"relay": {"shards": 2}})
    read = _note_read_topics(monkeypatch)
    outbox.bridge.call("replay", "--to", f"{app}--again")
    assert read - {f"{app}--orders--dlq", f"{app}--again"} == {outbox.topic}


def test_before_the_first_start_verify_reads_no_topic_of_another_application(
    on_postgres, app, monkeypatch
):
    outbox = on_postgres
    _write_to_another_topic(outbox)
    outbox.add(*_KEYS)
    outbox.poll(outbox.producer())
    outbox.add(*_KEYS)
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    read = _note_read_topics(monkeypatch)
    assert outbox.bridge.verify()["records"] == len(_KEYS)
    assert read - {f"{app}--orders--dlq"} == {outbox.topic}


def test_a_projection_skips_the_pollers_records_only_if_its_start_says_so(on_postgres):
    outbox, applied = on_postgres, []

    async def apply(event, _tx):
        applied.append(event.persistence_id)

    outbox.add(*_KEYS)
    outbox.poll(outbox.producer())
    outbox.add("k1")
    outbox.configure_for(log=True, topics=_CRC32)
    outbox.bridge.call("init")
    outbox.drain()
    config = load_config(outbox.bridge.config, {})
    with pytest.raises(OperatorError, match="begins with records of a poller"):
        catch_up(Projection("totals", [outbox.topic], apply, MemoryStore()), config)
    applied.clear()
    projection = Projection(
        "totals", [outbox.topic], apply, MemoryStore(), start="earliest-available"
    )
    catch_up(projection, config)
    assert applied == ["k1"]


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [("murmur2", "murmur2_random"), ("crc32", "consistent_random"), ("fnv1a", "fnv1a_random")],
)
def test_the_partitioners_agree_with_librdkafka(on_postgres, ours, theirs):
    producer = on_postgres.producer(partitioner=theirs)
    for number in range(200):
        producer.produce(on_postgres.topic, "{}", f"ü{number}" * (1 + number % 7))
    producer.flush(30)
    records = on_postgres.records()
    assert len(records) == 200
    assert [KEY_HASHES[ours](one.key) % 4 for one in records] == [r.partition for r in records]
