"""Real relays under `bridge pause`, and under the commands that pause them."""

import time

import pytest

from bridge.admin.pause import relays_paused
from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.errors import PausedError
from bridge.kafka.client.lifecycle import in_background
from bridge.kafka.factory import pause_store
from bridge.records.pause_codec import Pause
from bridge.relay.factory import assemble_relay
from tests.integration.administration import Administrator
from tests.integration.stage import rows
from tests.service.port import served
from tests.waiting import wait_until

_SHORT_SESSION = {"session_timeout_ms": 2_000}


def _status(stage):
    return stage.bridge.end_of_call("status", "--json").json["journals"][0]


def test_paused_relays_stay_ready_and_publish_nothing_even_after_a_restart(make_stage):
    stage = make_stage({"on_fatal": "exit"})
    stage.append(rows("a", 2))
    with served(stage.bridge, "first") as first:
        first.wait_for_state("leading")
        stage.wait_for(stage.stored())
        stage.bridge.call("pause", "--reason", "new disks", "--alert-after", "5")
        stage.append(rows("a", 3, start=3))
        assert first.wait_for_state("paused").status == 200
        first.wait(lambda: first.status()["pause"], "the status names the pause")
        pause = _status(stage)["pause"]
        assert (pause["reason"], pause["alert_at_ms"] - pause["since_ms"]) == ("new disks", 300_000)
        assert first.status()["pause"] == pause
        assert first.metric("bridge_pause_alert_timestamp_seconds") == pause["alert_at_ms"] / 1000
        assert "new disks" in first.get("/status").text
        assert "new disks" in stage.bridge.call("status")
        assert first.lines("paused")[0]["reason"] == "new disks"
        assert first.process.terminate() == 0

    refused = stage.bridge.end_of_run("relay", "--until-caught-up")
    assert (refused.code, "error code: paused" in refused.err) == (5, True)
    with served(stage.bridge, "second") as second:
        assert second.wait_for_state("paused").status == 200
        second.wait_for_metric("bridge_lag_records", 3)
        assert len(stage.records()) == 2
        assert stage.bridge.call("resume") == "journal orders: resumed\n"
        second.wait_for_state("leading")
        stage.wait_for(stage.stored())
        assert [line["state"] for line in second.lines("state_changed")] == ["paused", "leading"]
    assert stage.bridge.call("resume") == "journal orders: it is not paused\n"
    stage.judge()


@pytest.mark.slow
def test_after_a_command_the_old_relay_waits_unready_and_the_held_one_takes_over(make_stage):
    stage = make_stage({"on_fatal": "exit"}, partitions=2)
    held = stage.bridge.but_for("relay", {"shards": 2, "on_fatal": "hold"}, "two")
    held = held.but_for("relay.hold_retry_ms", 3_600_000, "two")
    stage.append(rows("a", 2) + rows("b", 2))
    with served(stage.bridge, "old") as old:
        old.wait_for_state("leading")
        stage.wait_for(stage.stored())
        with served(held, "new") as new:
            new.wait_for_state("needs_operator")
            stage.bridge.call("cursors", "reshard", "--shards", "2")
            stage.append(rows("a", 2, start=3) + rows("b", 2, start=3))
            new.wait_for_metric("bridge_leader", 2)
            assert old.wait_for_state("needs_operator", "shards-mismatch").status == 503
            stage.wait_for(stage.stored())
    stage.judge()


@pytest.mark.slow
def test_a_running_relay_goes_on_after_added_partitions_are_accepted(make_stage):
    stage = make_stage({"on_fatal": "hold", "hold_retry_ms": 3_600_000})
    stage.append(rows("a", 2))
    with served(stage.bridge, "relay") as relay:
        stage.wait_for(stage.stored())
        Administrator(stage.servers).add_partitions(stage.topic(), 2)
        assert "accepted" in stage.bridge.call("topics", "accept-partitions")
        stage.append(later := rows("b", 2) + rows("c", 2))
        stage.wait_for(later)
        relay.wait_for_state("leading")
    stage.judge_payloads(late=0)


@pytest.mark.parametrize(
    ("command", "key", "value"),
    [
        ("accept-routing", "topics.name", "{app}.new.{tag}"),
        pytest.param("accept-format", "records", {"format": "json"}, marks=pytest.mark.slow),
    ],
)
def test_the_old_relay_does_not_undo_an_accepted_change(make_stage, command, key, value):
    stage = make_stage()
    changed = stage.bridge.but_for(key, value, "changed")
    stage.append(rows("a", 2))
    with served(stage.bridge, "old") as old:
        stage.wait_for(stage.stored())
        assert "accepted" in changed.call("cursors", command)
        old.wait_for_state("needs_operator", command)
        stage.append(rows("a", 2, start=3))
        with served(changed, "new") as new:
            new.wait_for_state("leading")
            new.wait(lambda: len(stage.records()) >= 4, "the later events arrive")
        assert old.status()["state"] == "needs_operator"
    numbers = [int(dict(record.headers)["ce_sequence"]) for record in stage.records()]
    assert sorted(numbers) == [1, 2, 3, 4]


def test_a_command_leaves_the_operators_pause_and_one_automatic_pause_wins(make_stage):
    stage = make_stage()
    stage.append(rows("a", 2))
    stage.bridge.call("relay", "--until-caught-up")
    config = load_config(stage.bridge.config, {})
    with relays_paused(config, "orders", "first", exclusive=True):
        with pytest.raises(PausedError, match="first"):
            relays_paused(config, "orders", "second", exclusive=True).__enter__()
        assert "paused until this command ends" in stage.bridge.call("resume")
    assert _status(stage)["pause"] is None

    stage.bridge.call("pause", "--reason", "mine")
    assert "stay paused" in stage.bridge.call("cursors", "reanchor", "--yes")
    assert [one.reason for one in pause_store(config, "orders").read()] == ["mine"]


def test_relays_go_on_and_say_so_when_a_commands_pause_expires(make_stage):
    stage = make_stage()
    store = pause_store(load_config(stage.bridge.config, {}), "orders")
    with served(stage.bridge, "relay") as relay:
        relay.wait_for_state("leading")
        now_ms = int(time.time() * 1000)
        store.write(Pause("killed", "someone", "a command", now_ms, now_ms, now_ms + 600_000))
        relay.wait_for_state("paused")
        stage.append(rows("a", 2))
        store.write(Pause("killed", "someone", "a command", now_ms, now_ms, now_ms))
        stage.wait_for(stage.stored())
        assert relay.lines("pause_expired")[0]["reason"] == "a command"
    stage.judge()


@pytest.mark.slow
def test_a_killed_command_does_not_leave_the_relays_paused(make_stage):
    stage = make_stage(_SHORT_SESSION)
    stage.append(rows("a", 2))
    with served(stage.bridge, "relay") as relay:
        stage.wait_for(stage.stored())
        relay.process.pause()  # the command has to wait for its session
        with stage.start("command", "cursors", "reanchor", "--yes") as command:
            store = pause_store(load_config(stage.bridge.config, {}), "orders")
            wait_until(store.read, 60, "the command's pause")
            command.kill()
        relay.process.resume()
        relay.wait_for_state("paused")
        stage.append(rows("a", 2, start=3))
        stage.wait_for(stage.stored(), 90)
        assert relay.lines("pause_expired")
    stage.judge()


def test_a_frozen_relay_cannot_publish_after_pause_has_returned(make_stage):
    stage = make_stage(_SHORT_SESSION)
    stage.append(rows("a", 2))
    with served(stage.bridge, "relay") as relay:
        stage.wait_for(stage.stored())
        relay.process.pause()
        stage.bridge.call("pause")
        stage.append(rows("a", 2, start=3))
        relay.process.resume()
        relay.wait_for_state("paused")
        assert len(stage.records()) == 2


def test_a_relay_that_starts_in_a_pause_keeps_the_replication_slot_active(make_stage):
    stage = make_stage(ordering="wal")
    stage.bridge.call("pause")
    stage.append(rows("a", 2))
    query = """SELECT active FROM pg_replication_slots
        WHERE database = current_database() AND NOT temporary"""
    with served(stage.bridge, "relay") as relay, stage.connect(autocommit=True) as connection:
        relay.wait_for_state("paused")
        relay.wait(lambda: connection.execute(query).fetchall() == [(True,)], "an active slot")
        stage.bridge.call("resume")
        stage.wait_for(stage.stored())
    stage.judge()


@pytest.mark.slow
def test_a_relay_that_ignores_a_pause_is_reported_and_the_pause_stays(make_stage):
    stage = make_stage(_SHORT_SESSION)
    stage.append(rows("a", 2))
    config = load_config(stage.bridge.config, {})
    relay = assemble_relay(config, "orders", until_caught_up=False)  # it has no gate for pauses
    running = in_background(relay.run)
    try:
        stage.wait_for(stage.stored())
        refused = stage.bridge.end_of_call("pause", "--reason", "mine")
        assert (refused.code, "stop these relays" in refused.err) == (5, True)
        stage.append(rows("a", 2, start=3))
        stage.wait_for(stage.stored())
    finally:
        relay.stop()
        running.result(60)
    assert _status(stage)["pause"]["reason"] == "mine"
    stage.judge()


@pytest.mark.parametrize("reason", ["x" * 201, "two\nlines"])
def test_a_reason_that_does_not_fit_one_line_is_refused(reason, capsys):
    assert run(["pause", "--reason", reason]) == 2
    assert "--reason must be one line" in capsys.readouterr().err
