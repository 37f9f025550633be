"""Topics as platform teams run them: their own settings, retention, and creation by others."""

import json
import os
import shlex
import subprocess
import time

import pytest
from ruamel.yaml import YAML

from bridge.config import Journal, load_config
from bridge.journals.sqlite import factory
from bridge.kafka.admin.topic_settings import (
    COMPACTED_TOPIC_CONFIG,
    TAG_TOPIC_CONFIG,
    TopicDefaults,
)
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.factory import kafka_settings, kafka_topics
from tests.integration.administration import Administrator
from tests.integration.sqlite_stage import SqliteStage
from tests.services.kafka_jars import kafka_jars
from tests.tiers import slow
from tests.waiting import wait_until

_WEEK_MS = 604_800_000
_UNCLEAN = "unclean.leader.election.enable"


def _settings(stage, *names):
    found = kafka_topics(load_config(stage.bridge.config, {})).facts_and_settings(names)
    return {name: settings for name, (_, settings) in found.items()}


def _parked(stage):
    return stage.bridge.call("dlq", "list")


def test_settings_reach_tag_topics_but_not_the_relays_state(sqlite_stage):
    stage = sqlite_stage
    own = {"retention.bytes": 10**9, "max.message.bytes": 2_000_000, "compression.type": "zstd"}
    stage.configure(topics={"config": own})
    stage.add("e", 1)
    assert stage.drain().code == 0

    names = [f"{stage.app}.red", f"{stage.app}--orders--dlq", f"{stage.app}--orders--cursors"]
    tag, dead_letters, cursors = map(_settings(stage, *names).get, names)
    for settings in (tag, dead_letters):
        assert {key: settings[key] for key in own} == {k: str(v) for k, v in own.items()}
        assert settings["retention.ms"] == "-1"
    assert (cursors["retention.bytes"], cursors["compression.type"]) == ("-1", "producer")


@pytest.mark.parametrize("wrong", [{"retention.mss": 1}, *slow({"retention.ms": "a week"})])
def test_a_rejected_setting_stops_the_relay_and_parks_nothing(sqlite_stage, wrong):
    stage = sqlite_stage
    assert stage.drain().code == 0  # the internal topics exist
    stage.add("e", 1)
    stage.configure(topics={"config": wrong})

    checked = stage.bridge.end_of_call("check", "--connect")
    assert (checked.code, "Kafka rejects topics.config" in checked.out) == (3, True), checked.out
    ended = stage.drain()
    assert (ended.code, next(iter(wrong)) in ended.err) == (3, True), ended.err

    stage.configure()
    assert stage.drain().code == 0
    assert stage.published() == [("red", "e/1")]


def test_only_timestamp_event_parks_an_event_for_its_age(sqlite_stage):
    stage = sqlite_stage
    topics = {"config": {"retention.ms": _WEEK_MS}}
    Administrator(stage.servers).create_topic(f"{stage.app}.red", {"retention.ms": str(_WEEK_MS)})
    stage.configure(topics=topics, records={"timestamp": "event"})
    stage.add("before", 1)
    assert "remove records.timestamp" in stage.bridge.end_of_call("check", "--connect").out
    stage.drain()
    assert stage.published() == []
    assert "older than retention.ms" in _parked(stage)

    stage.configure(topics=topics)
    stage.add("after", 1, tags="red,blue")
    checked = stage.bridge.end_of_call("check", "--connect")
    assert (checked.code, "old events will be deleted" in checked.out) == (0, True), checked.out
    stage.bridge.end_of_call("dlq", "replay", "before", "--wait", "0")
    started_ms = time.time_ns() // 1_000_000
    assert stage.drain().code == 0

    assert sorted(stage.published()) == [
        ("blue", "after/1"),
        ("red", "after/1"),
        ("red", "before/1"),
    ]
    for record in stage.records():
        assert record.timestamp_ms >= started_ms
        assert dict(record.headers)["ce_time"] == b"2023-11-14T22:13:20.000Z"
    [blue] = _settings(stage, f"{stage.app}.blue").values()
    assert int(blue["segment.ms"]) <= _WEEK_MS, "segments roll, so that retention can delete them"
    assert stage.bridge.verify()["rows"] == 2


def _run_script(script, folder):
    tool = folder / "kafka-topics.sh"
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{kafka_jars()}/*"]
    tool.write_text(
        f'#!/bin/sh\nexec {shlex.join(java)} org.apache.kafka.tools.TopicCommand "$@"\n'
    )
    tool.chmod(0o755)
    path = f"{folder}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(["sh", "-c", script], env=os.environ | {"PATH": path}, check=True)


def test_without_creation_the_relay_runs_on_the_planned_topics(sqlite_stage, tmp_path):
    stage = sqlite_stage
    stage.configure(topics={"create": False})
    stage.add("e", 1)
    admin = kafka_topics(load_config(stage.bridge.config, {}))

    def existing():
        return [name for name in admin.existing() if name.startswith(stage.app)]

    ended = stage.drain()
    assert (ended.code, "bridge topics plan" in ended.err) == (3, True), ended.err
    checked = stage.bridge.end_of_call("check", "--connect")
    assert (checked.code, checked.out.count("topics.create is false")) == (3, 4), checked.out
    assert existing() == []

    _run_script(stage.bridge.call("topics", "plan"), tmp_path)
    wait_until(lambda: len(existing()) == 4, what="the planned topics")
    assert stage.bridge.end_of_call("check", "--connect").code == 0
    stage.add("new", 1, tags="blue")
    stage.add("e", 2)
    stage.drain()
    assert stage.published() == [("red", "e/1"), ("red", "e/2")]
    assert f"topic {stage.app}.blue does not exist" in _parked(stage)
    assert len(existing()) == 4

    Administrator(stage.servers).create_topic(f"{stage.app}.blue", {})
    stage.bridge.end_of_call("dlq", "replay", "new", "--wait", "0")
    assert stage.drain().code == 0
    assert sorted(stage.published()) == [("blue", "new/1"), ("red", "e/1"), ("red", "e/2")]


def test_the_plan_lists_exactly_what_a_relay_creates(sqlite_stage):
    stage = sqlite_stage
    stage.configure(topics={"config": {"retention.bytes": 10**9}, "all": f"{stage.app}.all"})
    stage.add("e", 1, tags="red,Dark Blue")
    plan = stage.bridge.call("topics", "plan", "--format", "strimzi", "--cluster", "events")
    specs = {one["spec"]["topicName"]: one["spec"] for one in YAML(typ="safe").load_all(plan)}
    assert stage.drain().code == 0

    admin = kafka_topics(load_config(stage.bridge.config, {}))
    found = admin.facts_and_settings(n for n in admin.existing() if n.startswith(stage.app))
    assert (found.keys(), len(found)) == (specs.keys(), 6)
    for name, (facts, settings) in found.items():
        assert facts.partitions == specs[name]["partitions"]
        assert specs[name]["config"].items() <= settings.items()
        assert specs[name]["config"][_UNCLEAN] == "false"


def _warnings(stage):
    found = stage.bridge.end_of_call("check", "--connect", "--json")
    assert found.code == 0, found.out
    return [one for one in found.json["checks"] if one["level"] == "warning"]


def _unsafe(ended):
    """Return the reasons of a successful relay's `topic_unsafe` lines."""
    assert ended.code == 0, ended.err
    lines = (json.loads(line) for line in ended.err.splitlines() if "topic_unsafe" in line)
    return sorted(line["why"] for line in lines)


def test_topics_that_can_lose_records_are_named_and_the_hints_fix_them(sqlite_stage):
    stage, administrator = sqlite_stage, Administrator(sqlite_stage.servers)
    unclean = {_UNCLEAN: "true"}
    names = [f"{stage.app}{end}" for end in (".red", "--orders--dlq", "--orders--cursors")]
    for name, base in zip(names, (TAG_TOPIC_CONFIG,) * 2 + (COMPACTED_TOPIC_CONFIG,), strict=True):
        administrator.create_topic(name, base | unclean)
    stage.add("e", 1, tags="red,blue")
    warnings = _warnings(stage)
    assert sorted(one["what"].split()[1] for one in warnings) == sorted(names)
    for _ in ("at the first use", "at the start"):
        assert _unsafe(stage.drain()) == sorted(one["what"] for one in warnings)
    assert sorted(stage.published()) == [("blue", "e/1"), ("red", "e/1")]

    for one in warnings:
        administrator.set_topic(one["what"].split()[1], *one["hint"].split()[1].split("="))
    wait_until(lambda: not _warnings(stage), 60, "no warning")
    assert _unsafe(stage.drain()) == []


def test_a_limit_on_the_only_copies_is_named(sqlite_stage, monkeypatch):
    stage = sqlite_stage
    monkeypatch.setattr(Journal, "is_outbox_from_log", True)
    monkeypatch.setattr("bridge.config.journal._layout_problems", lambda *_: ())  # it has no log
    monkeypatch.setattr(factory, "OUTBOX_FACTORIES", factory.FACTORIES, raising=False)
    limits = {"retention.ms": str(_WEEK_MS), "retention.bytes": str(10**9)}
    Administrator(stage.servers).create_topic(f"{stage.app}--orders--dlq", limits)
    named = sorted(one["what"] for one in _warnings(stage))
    assert [what.split()[4] for what in named] == [
        f"{key}={limits[key]}:" for key in sorted(limits)
    ]
    assert _unsafe(stage.drain()) == named


@pytest.mark.timeout(600)
def test_new_topics_fit_a_cluster_with_two_replicas_and_unclean_elections(
    private_kafka, tmp_path, app
):
    """These are the defaults of Amazon MSK in two zones. One broker is down at the first start."""
    cluster = private_kafka(3, {"default.replication.factor": "2", _UNCLEAN: "true"})
    stage = SqliteStage(tmp_path, cluster.bootstrap_servers, app)
    config = load_config(stage.bridge.config, {})

    stage.configure(topics={"partitions": 3})
    stage.add("e", 1)
    admin = kafka_topics(config)
    cluster.stop(3)
    wait_until(lambda: admin.broker_count() == 2, 60, "the metadata lacks the broker")
    admin.ensure([f"{app}.red"])
    cluster.start(3)
    Administrator(stage.servers).wait_until_in_sync()
    assert _unsafe(stage.drain()) == []
    found = admin.facts(name for name in admin.existing() if name.startswith(app))
    assert [(one.replicas, one.min_in_sync) for one in found.values()] == [(3, 2)] * 4
    two = KafkaTopics(kafka_settings(config), TopicDefaults(1, 2)).ensure([f"{app}-two"])
    assert [(one.replicas, one.min_in_sync) for one in two.values()] == [(2, 1)]
    Administrator(stage.servers).create_topic(f"{app}.single", TAG_TOPIC_CONFIG)
    stage.add("single", 1, tags="single")
    assert any("a single replica on a cluster of 3" in one["what"] for one in _warnings(stage))

    needed = Administrator(stage.servers).leader(f"{app}.single")
    cluster.stop(next(node for node in (1, 2, 3) if node != needed))
    for entity in range(20):
        stage.add(f"e{entity}", 1)
    assert stage.drain().code == 0
    assert len([one for one in stage.published() if one[0] == "red"]) == 21
