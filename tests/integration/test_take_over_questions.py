"""A take-over publishes no row that the poller would not, and none twice."""

import json
from contextlib import closing

import pytest
from sqlalchemy import text

from bridge.ops.cut_over.command import CutOverCommand
from tests.integration.administration import Administrator
from tests.integration.poller import DATABASES, PolledOutbox, url_of

_READERS = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    stage = PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)
    Administrator(stage.servers).create_topic(stage.topic, {"retention.ms": "-1"}, 3)
    return stage


def _poll(outbox):
    outbox.poll(outbox.producer(partitioner="murmur2"))


def _poll_and_delete(outbox):
    _poll(outbox)
    outbox.sql("DELETE FROM outbox")


def _drain(outbox):
    outbox.bridge.call("relay", "--until-caught-up")


def _refusal(outbox, *command):
    ended = outbox.bridge.end_of_call(*command)
    assert ended.code in (3, 6), ended
    return ended.err


def _insert(outbox, key, sent_at):
    outbox.sql(
        "INSERT INTO outbox (topic, message_key, body, sent_at) VALUES (:topic, :key, '{}', :at)",
        topic=outbox.topic,
        key=key,
        at=sent_at,
    )


@_READERS
@pytest.mark.slow_cases("postgresql-log", "postgresql-trigger", "mariadb-log")
def test_a_row_that_is_inserted_as_sent_is_left_out(outbox, log):
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    _drain(outbox)
    outbox.add("a")
    _insert(outbox, "a", "2025-01-01")
    outbox.add("a")
    _drain(outbox)
    assert outbox.consumed() == outbox.written
    outbox.bridge.call("verify")


def test_a_row_that_the_poller_has_passed_over_is_a_question(outbox):
    _insert(outbox, "a", "2025-01-01")
    outbox.add("a")
    _poll(outbox)
    outbox.sql("UPDATE outbox SET sent_at = NULL WHERE id = 1")
    outbox.configure_for(log=True, accept_risks=["held-rows", "unlimited-slot"])
    assert "1 key has an unsent row before a sent one" in _refusal(outbox, "init")

    outbox.sql("UPDATE outbox SET message_key = 'b', created_at = '2025-01-01' WHERE id = 1")
    outbox.configure_for(log=True)
    assert "the poller has passed over rows" in _refusal(outbox, "init")

    outbox.sql("UPDATE outbox SET sent_at = CURRENT_TIMESTAMP WHERE id = 1")
    outbox.bridge.call("init")
    _drain(outbox)
    assert outbox.consumed() == outbox.written


@_READERS
@pytest.mark.slow_cases("postgresql-log", "mariadb-log", "mariadb-trigger")
def test_a_commit_after_the_last_poll_is_no_question(outbox, log):
    slow_row = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, 'slow', :body)"
    with closing(outbox.engine.connect()) as slow:
        slow.execute(text(slow_row), {"topic": outbox.topic, "body": '{"n": 0}'})
        outbox.add("a")
        _poll(outbox)
        slow.commit()
    outbox.written["slow"].append(0)
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    _drain(outbox)
    assert outbox.consumed() == outbox.written


def test_a_waiting_row_is_not_compared_with_another_services_records(outbox):
    body = json.dumps({"note": "the same in both services"})
    outbox.add("a")
    _poll_and_delete(outbox)
    Administrator(outbox.servers).create_topic(f"{outbox.topic}-of-others", {}, 1)
    producer = outbox.producer()
    producer.produce(f"{outbox.topic}-of-others", body, "other")
    assert producer.flush(30) == 0
    waiting = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, 'b', :body)"
    outbox.sql(waiting, topic=outbox.topic, body=body)
    outbox.configure_for(log=True, columns={"sent": False})
    outbox.bridge.call("init")
    assert "of-others" not in outbox.bridge.call("check", "--connect")


@pytest.mark.slow_cases("mariadb")
def test_a_failed_proof_stops_the_first_start(outbox):
    outbox.add(*"abcdef")
    _poll(outbox)
    outbox.add("a")
    leaking = {"log": True, "columns": {"headers": ["created_at"]}}
    outbox.configure_for(**leaking)
    outbox.bridge.call("init")
    assert "only 0 of 6 records" in _refusal(outbox, "relay", "--until-caught-up")
    assert "the header created_at is absent" in outbox.bridge.end_of_call("check", "--connect").out
    assert len(outbox.records()) == 6

    outbox.configure_for(**leaking, accept_risks=["changed-records", "unlimited-slot"])
    _drain(outbox)
    assert outbox.consumed() == outbox.written


@pytest.mark.sampled
@_READERS
@pytest.mark.parametrize("written", ["before init", "after init"])
def test_a_deleting_poller_that_ran_after_init_stops_the_first_start(outbox, log, written):
    outbox.configure_for(log=log, columns={"sent": False})
    if written == "before init":
        outbox.add("a")
    outbox.bridge.call("init")
    if written == "after init":
        outbox.add("a")
    _poll_and_delete(outbox)
    outbox.add("a")
    assert "the poller has sent rows after" in _refusal(outbox, "relay", "--until-caught-up")

    outbox.bridge.call("uninstall", "--drop-events")
    outbox.bridge.call("init")
    _drain(outbox)
    assert outbox.consumed() == outbox.written


@pytest.mark.sampled
@_READERS
@pytest.mark.parametrize("poller", ["marks", "deletes", "keeps its last id"])
def test_a_second_hand_over_repeats_no_row_and_reports_no_loss(outbox, log, poller):
    sent = {} if poller == "marks" else {"sent": False, "headers": ["id"]}
    outbox.configure_for(log=log, columns=sent)
    for is_first in (True, False, False):
        outbox.add("a", "b")
        (_poll_and_delete if poller == "deletes" else _poll)(outbox)
        outbox.add("a", "c")
        outbox.bridge.call("init")
        if poller == "keeps its last id":
            assert is_first or "`bridge cut-over`" in _refusal(
                outbox, "cursors", "reanchor", "--yes"
            )
            outbox.bridge.call("cut-over", "--quiet-period", "0")
        elif not is_first:
            assert (
                "not compared" not in outbox.bridge.end_of_call("cursors", "reanchor", "--yes").out
            )
        outbox.add("b", "c")
        _drain(outbox)  # which fails if a loss was reported
        assert outbox.consumed() == outbox.written
        outbox.bridge.call("verify")

        outbox.sql("UPDATE outbox SET sent_at = CURRENT_TIMESTAMP WHERE sent_at IS NULL")
        if poller == "deletes":
            outbox.sql("DELETE FROM outbox")
        outbox.bridge.call("uninstall")

    # A projection takes an event for a duplicate unless its number is higher than the last.
    own = [one for one in outbox.records() if one.key == b"c"]
    numbers = [int(dict(one.headers)["ce_sequence"]) for one in own]
    assert numbers == sorted(set(numbers))


@pytest.mark.sampled
@_READERS
@pytest.mark.slow_cases("mariadb-trigger")
def test_a_second_cut_over_beside_another_services_records(outbox, log, monkeypatch):
    def publish_beside_another_service(*arguments):
        producer = outbox.producer(partitioner="murmur2")
        producer.produce(outbox.topic, json.dumps({"n": "theirs"}), "other")
        assert producer.flush(30) == 0
        publish(*arguments)

    outbox.configure_for(log=log, columns={"sent": False, "headers": ["id"]})
    publish = CutOverCommand._publish
    for is_second in (False, True):
        outbox.add("a", "b")
        _poll(outbox)
        outbox.add("a")
        outbox.bridge.call("init")
        if is_second:
            monkeypatch.setattr(CutOverCommand, "_publish", publish_beside_another_service)
        outbox.bridge.call("cut-over", "--quiet-period", "0")
        _drain(outbox)
        outbox.sql("UPDATE outbox SET sent_at = CURRENT_TIMESTAMP WHERE sent_at IS NULL")
        outbox.bridge.call("uninstall")
    assert outbox.consumed() == outbox.written | {"other": ["theirs"]}


@pytest.mark.slow_cases("postgresql")
def test_a_topic_that_is_created_again_gets_its_partitions(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add(*"abcdefgh")
    _drain(outbox)
    places = {record.key: record.partition for record in outbox.records()}
    Administrator(outbox.servers).delete_topic(outbox.topic)

    outbox.bridge.call("cursors", "reanchor", "--yes", "--drop-events")
    assert {record.key: record.partition for record in outbox.records()} == places


@pytest.mark.slow_cases("mariadb")
def test_parked_rows_go_on_once_their_maps_have_entries(outbox):
    def configure(topics, names):
        header = {"from": "message_key", "map": names}
        shape = {"value": {"kind": header, "*": "body"}, "headers": {"kind": header}}
        outbox.configure_for(log=True, topics={"map": topics, "mapped_only": True}, records=shape)

    configure({"known": outbox.topic}, {"a": "A", "c": "C"})
    outbox.bridge.call("init")
    outbox.add("a", "b", topic="known")
    outbox.add("c", topic="new")
    _drain(outbox)
    assert outbox.consumed() == {"a": [0]}

    configure({"known": outbox.topic, "new": outbox.topic}, {"a": "A", "b": 2, "c": "C"})
    outbox.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    _drain(outbox)
    assert {one.key: json.loads(one.value)["kind"] for one in outbox.records()} == {
        b"a": "A",
        b"b": 2,
        b"c": "C",
    }
