"""Topics as platform teams run them: their own settings, retention, and creation by others."""

import os
import shlex
import subprocess
import time

import pytest
from ruamel.yaml import YAML

from bridge.config import load_config
from bridge.kafka.factory import kafka_topics
from tests.integration.administration import Administrator
from tests.services.kafka_jars import kafka_jars
from tests.tiers import slow
from tests.waiting import wait_until

_WEEK_MS = 604_800_000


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
@pytest.mark.extended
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


def test_old_events_enter_a_topic_with_retention_only_with_the_publish_time(sqlite_stage):
    stage = sqlite_stage
    topics = {"config": {"retention.ms": _WEEK_MS}}
    Administrator(stage.servers).create_topic(f"{stage.app}.red", {"retention.ms": str(_WEEK_MS)})
    stage.configure(topics=topics)
    stage.add("before", 1)
    assert "records.timestamp: publish" in stage.bridge.end_of_call("check", "--connect").out
    stage.drain()
    assert stage.published() == []
    assert "older than retention.ms" in _parked(stage)

    stage.configure(topics=topics, records={"timestamp": "publish"})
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


@pytest.mark.extended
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
    stage.configure(topics={"create": False}, records={"timestamp": "publish"})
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
