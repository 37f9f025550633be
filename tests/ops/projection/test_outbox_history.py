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
    assert "sent 1 events" in _replay(outbox, "--if-unknown", "publish")
    assert _replayed(outbox) == outbox.written
