"""The formats that need no registry, and a change of format."""

import json

import pytest

from tests.integration.formats import adapted, check_commands, project
from tests.tiers import slow


@pytest.mark.parametrize("name", [*slow("raw"), "json"])
def test_commands_and_projections_work(sqlite_stage, name):
    check_commands(sqlite_stage, {"records": {"format": name, "unwrap": True}})


def test_a_change_of_format_needs_its_own_command(sqlite_stage):
    stage = sqlite_stage
    stage.configure(records={"format": "json"})
    assert stage.drain().code == 0
    stage.configure()  # nothing is published yet, so this needs no command
    stage.add("e", 1, payload=adapted("Paid", {"kind": "One"}))
    assert stage.drain().code == 0

    stage.journal["columns"] = {"event_type_path": "$.kind"}
    stage.configure(records={"format": "json", "unwrap": True})
    stage.add("e", 2, payload=adapted("Paid", {"kind": "Two"}))
    stage.bridge.call("cursors", "accept-routing")
    assert "(raw) to (json, unwrapped)" in stage.bridge.call(
        "cursors", "accept-format", "--dry-run"
    )
    for refused in (stage.drain().err, stage.bridge.end_of_call("check", "--connect").out):
        assert "bridge cursors accept-format" in refused
    assert stage.published() == [("red", "e/1")]

    stage.bridge.call("cursors", "accept-format")
    assert "nothing to accept" in stage.bridge.call("cursors", "accept-format")
    assert stage.drain().code == 0
    old, new = (json.loads(record.value) for record in stage.records())
    assert (old["_e"], new["data"], new["type"]) == ({"kind": "One"}, {"kind": "Two"}, "Two")
    assert [event.json() for event in project(stage)] == [old, {"kind": "Two"}]
    assert stage.bridge.verify()["changed"] == 0
