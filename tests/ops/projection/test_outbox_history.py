"""A rebuild and a replay of an outbox table whose rows, records or reader have changed."""

import json

import pytest

from tests.hostile.consumer import TopicReader
from tests.integration.administration import Administrator
from tests.integration.poller import PolledOutbox
from tests.ops.cut_over.outbox import delete_records
from tests.ops.projection.test_outbox_tables import (
    _READERS,
    _drain,
    _expire,
    _Model,
    _replace_poller,
)


@pytest.fixture
def outbox(tmp_path, database_url, kafka, app):
    return PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)


@pytest.fixture
def model(outbox, monkeypatch):
    return _Model(outbox.bridge, outbox.topic, monkeypatch)


def _replay(outbox, *options, to="again", code=0):
    topic = f"{outbox.app}--{to}"
    ended = outbox.bridge.end_of_call("replay", "--to", topic, "--include-sent", *options)
    assert ended.code == code, ended
    return ended.out + ended.err


def _replayed(outbox):
    found = {}
    for record in TopicReader(outbox.servers, f"{outbox.app}--again").read():
        found.setdefault(record.key.decode(), []).append(json.loads(record.value)["n"])
    return found


def test_marked_rows_after_a_switch_from_the_trigger_to_the_log(outbox, model):
    _replace_poller(outbox, log=False)
    outbox.add("a", "b")
    outbox.add("a")
    _drain(outbox)
    outbox.bridge.call("uninstall")
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--drop-events", "--if-unknown", "skip", "--yes")
    outbox.add("a")
    _drain(outbox)

    model.rebuild()
    assert model.values == outbox.written
    _replay(outbox)
    assert "sent 0 events" in _replay(outbox)
    _expire(outbox)
    assert "sent 0 events" in _replay(outbox)
    assert _replayed(outbox) == outbox.written


def test_a_key_in_two_topics_of_which_one_has_lost_its_records(outbox, model):
    other = f"{outbox.topic}-other"
    Administrator(outbox.servers).create_topic(other, {"retention.ms": "-1"}, 1)
    model.change(tags=[outbox.topic, other])
    _replace_poller(outbox, log=True)
    for topic in (other, outbox.topic, other, other, outbox.topic, other):
        outbox.add("a", topic=topic)
    _drain(outbox)
    delete_records(outbox.servers, other, 0, -1)

    assert "--if-unknown publish" in model.refusal()
    model.rebuild("--if-unknown", "publish")
    assert model.values == outbox.written
    _replay(outbox, "--if-unknown", "publish")

    outbox.add("a")
    _drain(outbox)
    model.catch_up()
    assert model.values == outbox.written
    assert "sent 1 event to" in _replay(outbox, "--if-unknown", "publish")
    assert _replayed(outbox) == outbox.written


@_READERS
@pytest.mark.slow_cases("trigger")
def test_deleted_rows_of_the_poller_whose_keys_have_newer_rows(outbox, model, log):
    _replace_poller(outbox, log=log)
    outbox.add("a", "b", "c")
    _drain(outbox)

    outbox.sql("DELETE FROM outbox WHERE id = 1")
    assert "outnumber the poller's rows by 1" in model.refusal()
    assert "or that a poller had sent" in _replay(outbox, code=6)
    _replay(outbox, "--key", "b", to="b")

    outbox.sql("DELETE FROM outbox WHERE sent_at IS NOT NULL")
    assert "outnumber the poller's rows by 4" in model.refusal()
    model.change(start="earliest-available")
    assert "not counted: deleted rows" in model.rebuild()


@_READERS
@pytest.mark.slow_cases("log")
def test_records_that_the_poller_repeated_or_did_not_mark_are_no_loss(outbox, model, log):
    Administrator(outbox.servers).create_topic(outbox.topic, {"retention.ms": "-1"}, 4)
    outbox.add("a", "b")
    outbox.add("a")
    for unmarked in ("true", "id = 3"):
        outbox.poll(outbox.producer(partitioner="murmur2"))
        outbox.sql(f"UPDATE outbox SET sent_at = NULL WHERE {unmarked}")
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    _drain(outbox)

    model.rebuild()
    assert model.values == outbox.written
    _replay(outbox)


def test_a_row_that_was_redacted_under_the_trigger(outbox, model):
    _replace_poller(outbox, log=False)
    outbox.add("a", "b")
    outbox.add("a")
    _drain(outbox)
    outbox.sql("UPDATE outbox SET body = :body WHERE id = 5", body=json.dumps({"n": -1}))
    outbox.written["a"][2] = -1
    assert "payload was changed" in model.refusal()
    _expire(outbox)
    assert "`bridge cursors reanchor --if-unknown skip`" in model.refusal()
    assert "whose id, key or payload may have been changed" in _replay(outbox, code=6)
    model.change(start="earliest-available")
    assert "left out: 1 row that was changed" in model.rebuild()

    outbox.bridge.call("uninstall")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--if-unknown", "skip", "--yes")
    model.change(start="beginning")
    model.rebuild()
    assert model.values == outbox.written
    outbox.bridge.call("verify")
    outbox.add("a")
    _drain(outbox)
    model.catch_up()
    assert model.values == outbox.written


@_READERS
@pytest.mark.slow_cases("trigger")
def test_a_poller_without_a_mark_after_its_cut_over(outbox, model, log):
    Administrator(outbox.servers).create_topic(outbox.topic, {"retention.ms": "-1"}, 4)
    outbox.add("a", "b")
    outbox.add("a")
    outbox.poll(outbox.producer(partitioner="murmur2"))
    outbox.configure_for(log=log, columns={"sent": False})
    outbox.sql("DELETE FROM outbox WHERE id = 1")
    outbox.bridge.call("init")
    outbox.bridge.call("cut-over", "--yes")
    outbox.add("a")
    _drain(outbox)
    assert "outnumber the poller's rows by 1" in model.refusal()


@_READERS
@pytest.mark.slow_cases("log")
def test_a_row_that_was_marked_after_the_relay_had_published_it(outbox, model, log):
    _replace_poller(outbox, log=log)
    outbox.add("a", "b")
    outbox.add("a")
    _drain(outbox)
    outbox.sql("UPDATE outbox SET sent_at = now() WHERE sent_at IS NULL")
    _expire(outbox)

    model.rebuild()
    assert model.values == outbox.written
    _replay(outbox)
    assert _replayed(outbox) == outbox.written
