"""The output of `bridge acls`. Integration tests show on a real broker that it suffices."""

import json

import pytest
from ruamel.yaml import YAML

from tests.hostile.relays import Bridge


@pytest.fixture
def bridge(tmp_path):
    config = {
        "app": "shop",
        "kafka": {"bootstrap_servers": "PLAINTEXT://kafka"},
        "journals": {"orders": {"url": "postgresql://localhost/shop", "layout": "bridge"}},
    }
    (tmp_path / "bridge.yaml").write_text(json.dumps(config))
    return Bridge(tmp_path / "bridge.yaml", tmp_path / "log")


@pytest.mark.parametrize(
    ("topics", "expected"),
    [
        ({}, {"shop.": "prefix"}),
        ({"name": "{journal}.{tag}.v1"}, {"orders.": "prefix"}),
        ({"name": "{tag}", "map": {"a": "b"}, "mapped_only": True}, {"b": "literal"}),
        (
            {"map": {"a": "shop.b", "c": "other"}, "all": "all"},
            {"shop.": "prefix", "other": "literal", "all": "literal"},
        ),
        ({"include": ["red", "blue"], "exclude": ["blue"]}, {"shop.red": "literal"}),
    ],
)
def test_tag_topics_are_covered_as_narrowly_as_possible(bridge, topics, expected):
    configured = bridge.but_for("topics", topics, "topics")
    printed = configured.call("acls", "--format", "strimzi", "--role", "projections")
    resources = [acl["resource"] for acl in YAML(typ="safe").load(printed)]
    found = {r["name"]: r["patternType"] for r in resources if r["type"] == "topic"}
    assert found == expected | {
        "shop--orders--cursors": "literal",
        "shop--orders--parked": "literal",
    }


def test_all_topics_are_granted_only_on_request(bridge):
    configured = bridge.but_for("topics", {"name": "{tag}", "map": {"a": "b"}}, "topics")
    refused = configured.end_of_call("acls")
    assert (refused.code, refused.out, "`--topic NAME`" in refused.err) == (2, "", True)
    for named in (["red", "blue"], ["*"]):
        options = [f"--topic={name}" for name in named]
        printed = YAML(typ="safe").load(configured.call("acls", "--format=strimzi", *options))
        granted = {acl["resource"].get("name"): acl["operations"] for acl in printed}
        assert ("*" in granted) == (named == ["*"])
        for name in (*named, "b"):
            assert granted[name] == ["Create", "DescribeConfigs", "Read", "Write"]


def test_a_store_without_an_order_needs_its_heads_topic(bridge):
    journal = {"url": "cassandra://localhost/shop", "layout": "bridge"}
    assert "--heads" not in bridge.call("acls")
    assert "shop--orders--heads" in bridge.but_for("journals.orders", journal, "c").call("acls")


def test_a_replay_adds_its_topic_and_its_transactional_id(bridge):
    usual, more = (
        YAML(typ="safe").load(bridge.call("acls", "--format", "strimzi", *options))
        for options in ((), ("--replay-to", "again"))
    )
    assert {acl["resource"]["name"]: acl["operations"] for acl in more if acl not in usual} == {
        "again": ["Create", "DescribeConfigs", "Read", "Write"],
        "shop--orders--replay--again": ["Write"],
    }


def test_the_script_names_the_principal_and_the_brokers(bridge):
    assert "kafka:9092 --add --allow-principal User:shop " in bridge.call("acls")
    assert "'User:CN=shop, O=me'" in bridge.call("acls", "--principal", "CN=shop, O=me")
