"""A relay refuses a configuration or a topic under which events would move or be lost."""

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.waiting import wait_until


def _set_policy(stage, topic, policy):
    admin = AdminClient({"bootstrap.servers": stage.servers})
    entry = ConfigEntry("cleanup.policy", policy, incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource("topic", topic, incremental_configs=[entry])
    admin.incremental_alter_configs([resource])[resource].result()

    def applied():
        return (
            admin.describe_configs([resource])[resource].result()["cleanup.policy"].value == policy
        )

    wait_until(applied, 30, "the broker has the setting")


def test_renamed_topics_stop_the_relay_until_the_change_is_accepted(sqlite_stage):
    stage = sqlite_stage
    stage.add("e", 1)
    assert stage.drain().code == 0
    stage.add("e", 2)
    stage.configure(topics={"name": "{app}.v2.{tag}"})
    move = f"tag 'red' from topic {stage.app}.red to {stage.app}.v2.red"

    for ended in (stage.drain(), stage.bridge.end_of_call("cursors", "reanchor", "--yes")):
        assert (ended.code, move in ended.err) == (6, True), ended.err
    checked = stage.bridge.end_of_call("check", "--connect")
    assert (checked.code != 0, move in checked.out) == (True, True), checked.out
    assert move in stage.bridge.call("cursors", "accept-routing", "--dry-run")
    assert stage.published() == [("red", "e/1")]
    [shown] = stage.bridge.end_of_call("cursors", "show", "--json").json["orders"]
    assert shown["routing"]["name"] == f"{stage.app}.{{tag}}"

    assert "accepted" in stage.bridge.call("cursors", "accept-routing")
    assert stage.drain().code == 0
    assert sorted(stage.published()) == [("red", "e/1"), ("v2.red", "e/2")]

    admin = AdminClient({"bootstrap.servers": stage.servers})
    admin.delete_topics([f"{stage.app}.red"])[f"{stage.app}.red"].result()
    wait_until(lambda: "forgets" in stage.bridge.call("cursors", "accept-routing"), 30, "deletion")
    stage.bridge.call("cursors", "reanchor", "--yes")
    assert {event for _, event in stage.published()} == {"e/1", "e/2"}
    assert "nothing to accept" in stage.bridge.call("cursors", "accept-routing")


def test_a_second_journal_leaves_the_first_ones_topics_alone(sqlite_stage, tmp_path):
    stage = sqlite_stage
    stage.add("e", 1)
    assert stage.drain().code == 0
    topics = {"name": "{app}.billing.{tag}"}
    billing = {"url": f"sqlite:///{tmp_path}/billing.db", "layout": "bridge", "topics": topics}
    stage.configure(journals={"billing": billing})
    stage.add("e", 2)
    stage.add("intruder", 1, tags="billing.paid")
    stage.drain()
    assert stage.published() == [("red", "e/1"), ("red", "e/2")]
    parked = stage.bridge.end_of_call("dlq", "list", "--journal", "orders")
    assert "belongs to journal billing" in parked.out


def test_the_relay_refuses_a_compacted_tag_topic_as_check_does(sqlite_stage):
    stage = sqlite_stage
    stage.add("e", 1)
    assert stage.drain().code == 0
    stage.add("e", 2)
    _set_policy(stage, f"{stage.app}.red", "compact")
    ended, checked = stage.drain(), stage.bridge.end_of_call("check", "--connect")
    problem = f"topic {stage.app}.red is compacted"
    assert (ended.code, problem in ended.err, problem in checked.out) == (3, True, True)
    assert stage.published() == [("red", "e/1")]


def test_an_id_with_a_nul_character_arrives_whole_in_the_headers(sqlite_stage):
    sqlite_stage.add("a\0b", 1)
    assert sqlite_stage.drain().code == 0
    assert sqlite_stage.published() == [("red", "a\0b/1")]
