"""A replay counts each event that it does not send."""

import json

import pytest

from tests.hostile.consumer import TopicReader
from tests.integration.administration import Administrator
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.ops.cut_over.outbox import delete_records

_COUNTS = ("sent", "already_sent", "marked_sent", "deleted", "without_topic", "unavailable")


def _replay(stage, *options, to="again"):
    return stage.bridge.end_of_call("replay", "--to", f"{stage.app}--{to}", *options)


def _counts(stage, *options, to="again"):
    ended = _replay(stage, "--json", *options, to=to)
    is_short = any(ended.json[key] for key in ("marked_sent", "deleted", "may_lack_more"))
    assert (ended.code, "replay-incomplete" in ended.err) == (6 * is_short, is_short), ended.err
    return {key: ended.json[key] for key in (*_COUNTS, "complete") if ended.json[key]}


def _values(stage, to="again"):
    found = {}
    for record in TopicReader(stage.servers, f"{stage.app}--{to}").read():
        found.setdefault(record.key.decode(), []).append(json.loads(record.value)["n"])
    return found


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


@pytest.mark.sampled
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
@pytest.mark.slow_cases("postgresql-log")
def test_marked_rows_are_counted_or_sent_first(outbox, log):
    Administrator(outbox.servers).create_topic(outbox.topic, {"retention.ms": "-1"}, 4)
    outbox.add("a", "b")
    outbox.add("a")
    outbox.poll(outbox.producer(partitioner="murmur2"))
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")

    assert "3 rows that a poller has marked as sent; --include-sent" in _replay(outbox).out
    assert _counts(outbox) == {"already_sent": 1, "marked_sent": 3}
    assert "new topic" in _replay(outbox, "--include-sent").err
    assert _counts(outbox, "--include-sent", to="all") == {"sent": 4, "complete": True}
    assert _counts(outbox, "--include-sent", to="all") == {"already_sent": 4, "complete": True}
    assert _values(outbox, "all") == outbox.written


@pytest.mark.sampled
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
def test_deleted_rows_and_empty_selections_are_named(outbox, log):
    outbox.configure_for(log=log, columns={"sent": False}, topics={"exclude": ["private"]})
    outbox.bridge.call("init")
    outbox.add("gone", "kept")
    outbox.add("secret", topic="private")
    outbox.bridge.call("relay", "--until-caught-up")
    outbox.sql("DELETE FROM outbox WHERE message_key = 'gone'")

    assert _counts(outbox) == {"sent": 1, "deleted": 1, "without_topic": 1}
    assert _counts(outbox, "--key", "gone") == {"deleted": 1}
    assert _replay(outbox, "--tag", "odrers").out.splitlines()[1:] == [
        "  no event matches the options",
        "  no selected row has the tag 'odrers'",
    ]


def test_a_replay_fails_without_the_rows_that_a_poller_has_sent_and_deleted(outbox):
    Administrator(outbox.servers).create_topic(outbox.topic, {"retention.ms": "-1"}, 4)
    outbox.add("a")
    outbox.poll(outbox.producer(partitioner="murmur2"))
    outbox.sql("DELETE FROM outbox")
    outbox.configure_for(log=True, columns={"sent": False}, delete_after_ms=3_600_000)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")

    ended = _replay(outbox, "--json")

    shown = [ended.json[key] for key in ("sent", "may_lack_more", "complete")]
    assert (ended.code, shown) == (6, [1, True, False])
    assert "replay-incomplete" in ended.err


def test_rows_in_an_unknown_order_need_a_decision(tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    stage.write("twice", 1, 2)
    stage.write("once", 1)
    stage.bridge.call("relay", "--until-caught-up")
    delete_records(stage.servers, f"{app}.order", 0, -1)

    refused = _replay(stage)
    assert (refused.code, _values(stage)) == (6, {})
    assert "their keys include 'twice'\n" in refused.err
    assert _counts(stage, "--if-unknown", "skip", to="sure") == {"sent": 1, "unavailable": 2}
    assert _counts(stage, "--if-unknown", "publish") == {"sent": 3, "complete": True}
    assert _values(stage) == {"twice": [1, 2], "once": [1]}


@pytest.mark.slow
@pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])
def test_a_redacted_row_is_sent_as_it_is_now(outbox, log):
    outbox.configure_for(log=log, columns={"sent": False, "headers": ["id"]})
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")
    outbox.sql("UPDATE outbox SET body = :body WHERE id = 1", body=json.dumps({"n": -1}))

    assert _counts(outbox) == {"sent": 3, "complete": True}
    assert _values(outbox) == {"a": [-1, 1], "b": [0]}


@pytest.mark.slow_cases("mariadb")
def test_rows_that_had_expired_at_a_new_installation_keep_their_place(outbox):
    outbox.configure_for(log=False, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")
    [record] = outbox.records()
    delete_records(outbox.servers, outbox.topic, record.partition, -1)
    outbox.add("a")
    outbox.bridge.call("relay", "--until-caught-up")
    outbox.bridge.call("uninstall")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--yes", "--if-unknown", "skip")

    assert _counts(outbox) == {"sent": 2, "complete": True}
    assert _counts(outbox) == {"already_sent": 2, "complete": True}
    assert _values(outbox) == {"a": [0, 1]}
