"""`bridge topics plan` without servers."""

import re
import shlex

import pytest
from ruamel.yaml import YAML

from tests.hostile.relays import Bridge

_STRIMZI = ("--offline", "--format", "strimzi", "--cluster", "events")


@pytest.fixture
def shop(tmp_path):
    def configured(more="", url="postgresql://db.invalid/shop"):
        file = tmp_path / "bridge.yaml"
        file.write_text(
            "app: shop\nkafka: {bootstrap_servers: 'kafka.invalid:9092'}\n"
            f"journals: {{orders: {{url: '{url}', layout: bridge}}}}\n{more}"
        )
        return Bridge(file, tmp_path / "log")

    return configured


def _resources(bridge, *more):
    found = YAML(typ="safe").load_all(bridge.call("topics", "plan", *_STRIMZI, *more))
    return {one["spec"]["topicName"]: one for one in found}


def test_it_lists_internal_topics_and_the_tags_that_are_named(shop):
    topics = "{include: [red, 'b*'], exclude: [black], map: {blue: colours}, all: everything}"
    bridge = shop(f"relay: {{shards: 2}}\ntopics: {topics}")
    found = _resources(bridge, "--tag", "brown", "--tag", "black", "--tag", "green")
    assert {name: one["spec"]["partitions"] for name, one in found.items()} == {
        "shop--orders--cursors": 2,
        "shop--orders--parked": 2,
        "shop--orders--dlq": 6,
        "colours": 6,
        "everything": 6,
        "shop.brown": 6,
        "shop.red": 6,
    }
    red = found["shop.red"]
    assert (red["apiVersion"], red["kind"]) == ("kafka.strimzi.io/v1", "KafkaTopic")
    assert red["metadata"] == {"name": "shop.red", "labels": {"strimzi.io/cluster": "events"}}
    assert "replicas" not in red["spec"]


def test_a_store_without_an_order_needs_a_heads_topic(shop):
    heads = _resources(shop(url="mongodb://db.invalid/shop"))["shop--orders--heads"]["spec"]
    assert (heads["partitions"], heads["config"]["cleanup.policy"]) == (6, "compact")


@pytest.mark.parametrize(("own", "in_sync"), [("", "2"), ("min.insync.replicas: 3", "3")])
def test_every_topic_gets_the_replication_settings(shop, own, in_sync):
    found = _resources(shop(f"topics: {{replication_factor: 4, config: {{{own}}}}}"), "--tag", "a")
    specs = [one["spec"] for one in found.values()]
    assert {(one["replicas"], one["config"]["min.insync.replicas"]) for one in specs} == {
        (4, in_sync)
    }


def test_resource_names_are_legal_and_distinct(shop):
    tags = ["red", "Red", "RED", "a_b", "a.", "a..b", "заказы", "x" * 300, "X" * 300]
    found = _resources(shop(), *(word for tag in tags for word in ("--tag", tag)))
    names = [one["metadata"]["name"] for one in found.values()]
    assert len(set(names)) == len(tags) + 3
    label = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
    assert [n for n in names if len(n) > 253 or not re.fullmatch(rf"{label}(\.{label})*", n)] == []


def test_values_stay_text_in_both_formats(shop):
    value = 'a b\'; echo "$HOME" #'
    bridge = shop(f"topics:\n  config:\n    vendor.note: |-\n      {value}\n")
    assert f"vendor.note={value}" in shlex.split(bridge.call("topics", "plan", "--offline"))
    assert _resources(bridge)["shop--orders--dlq"]["spec"]["config"]["vendor.note"] == value


@pytest.mark.parametrize(
    "arguments", [("--format", "strimzi"), ("--cluster", "events"), ("--tag", "")]
)
def test_usual_mistakes_are_usage_errors(shop, arguments):
    ended = shop().end_of_call("topics", "plan", "--offline", *arguments)
    assert (ended.code, "must" in ended.err) == (2, True)


def test_an_unreadable_journal_gives_no_partial_plan(shop, tmp_path):
    ended = shop(url=f"sqlite:///{tmp_path}/absent.db").end_of_call("topics", "plan")
    assert (ended.code, ended.out, "--offline" in ended.err) == (3, "", True)


@pytest.mark.parametrize("create", [True, False])
def test_the_create_acl_is_needed_only_to_create_topics(shop, create):
    acls = shop(f"topics: {{create: {str(create).lower()}}}").call("acls", "--format", "strimzi")
    assert ("Create" in acls, "Write" in acls) == (create, True)
