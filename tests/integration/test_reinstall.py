"""A trigger counts from 1 after `uninstall` and `init`; a re-anchoring keeps the old numbers."""

import json

import pytest

from tests.hostile.relays import Relay
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox, url_of
from tests.waiting import wait_until

_REANCHOR = ("cursors", "reanchor", "--yes")


@pytest.fixture
def outbox(request, tmp_path, kafka, app, product):
    return PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)


def _configure(outbox, columns=None, **more):
    outbox.configure_for(
        log=False,
        columns={"sent": None, **(columns or {})},
        topics={"name": "{app}.{tag}", "map": {outbox.topic: outbox.topic}},
        **more,
    )


def _reinstall(outbox):
    outbox.bridge.call("uninstall")
    outbox.bridge.call("init")


@pytest.mark.parametrize("product", ["postgresql", pytest.param("mariadb", marks=pytest.mark.slow)])
def test_each_event_is_published_once_and_parked_ones_are_released(outbox):
    _configure(outbox, more={"relay": {"max_payload_bytes": 2_000}})
    outbox.bridge.call("init")
    outbox.add("a", "b", "gone")
    outbox.add("a", "b")
    outbox.sql(
        "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, 'b', :body)",
        topic=outbox.topic,
        body=json.dumps({"n": 2, "large": "x" * 3_000}),
    )
    outbox.written["b"].append(2)
    outbox.add("a", "b")
    outbox.drain()
    assert [dict(one.headers)["ce_id"] for one in outbox.records() if one.key == b"gone"] == [
        b"gone/3"
    ]
    outbox.sql("DELETE FROM outbox WHERE id IN (1, 3)")
    assert "parked and not published" in outbox.bridge.end_of_call("uninstall").err
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.add("a", "b", "gone")
    outbox.bridge.call("init")
    assert outbox.bridge.end_of_run("relay", "--until-caught-up").code == 6
    planned = outbox.bridge.call("cursors", "reanchor", "--dry-run")
    assert "3  only in the journal" in planned
    assert "the journal has lost" not in planned
    with outbox.writing():
        assert "while no trigger existed" in outbox.bridge.call(*_REANCHOR)
    outbox.add("a", "b")
    outbox.drain()  # purges the copies, except those of parked events
    assert outbox.values()["b"] == [0, 1]
    outbox.sql("DELETE FROM outbox WHERE message_key = 'b'")
    _configure(outbox)
    outbox.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    outbox.drain()
    assert outbox.values() == outbox.written
    assert outbox.verified().keys() == {"compacted", "compared"}
    assert "agree" not in outbox.bridge.end_of_call("verify").out


@pytest.mark.parametrize("product", ["postgresql"])
def test_a_relay_does_not_renumber_by_itself(outbox):
    _configure(outbox, more={"relay": {"on_database_change": "reanchor"}})
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    _reinstall(outbox)
    with Relay(outbox.bridge):
        wait_until(lambda: "was installed again" in outbox.bridge.log.read_text(), 60, "it refuses")
    outbox.add("a")
    outbox.bridge.call(*_REANCHOR)
    assert outbox.values() == outbox.written


@pytest.mark.parametrize("product", [pytest.param("postgresql", marks=pytest.mark.slow), "mariadb"])
def test_rows_without_a_time_or_an_event_id_need_a_decision(outbox):
    _configure(outbox, {"timestamp": None}, outbox_retention_ms=-1)
    outbox.bridge.call("init")
    for _ in range(2):
        outbox.add("a", "b")
        outbox.add("a")
        outbox.drain()
        outbox.sql("DELETE FROM outbox WHERE message_key = 'b'")
        _reinstall(outbox)
        outbox.add("a")
        assert "--if-unknown skip" in outbox.bridge.end_of_call(*_REANCHOR).err
        outbox.bridge.call(*_REANCHOR, "--if-unknown", "skip")
        assert outbox.values() == outbox.written
    assert "no trigger" not in outbox.bridge.call(*_REANCHOR)
    assert outbox.values() == outbox.written
    assert outbox.verified() == {"compacted": 2, "compared": 6}


@pytest.mark.sampled
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
@pytest.mark.parametrize("to_log", [True, False])
@pytest.mark.parametrize("uninstalls_first", [True, False])
@pytest.mark.parametrize("timestamp", [None, "created_at"])
def test_a_switch_between_trigger_and_log_publishes_each_event_once(
    outbox, to_log, uninstalls_first, timestamp
):
    def configure(log):
        outbox.configure_for(log=log, columns={"sent": False, "timestamp": timestamp})

    configure(not to_log)
    assert "also installed" not in outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.add("a")
    outbox.drain()
    if not uninstalls_first:
        configure(to_log)
        ended = outbox.bridge.end_of_call("init")
        assert "run `bridge uninstall` with the former configuration" in ended.out + ended.err
        configure(not to_log)
    outbox.bridge.call("uninstall")
    configure(to_log)
    assert "also installed" not in outbox.bridge.call("init")
    outbox.add("a", "c")
    if to_log:
        assert "3 rows have the key" in outbox.bridge.end_of_call(*_REANCHOR, "--drop-events").err
    outbox.bridge.call(*_REANCHOR, "--drop-events", "--if-unknown", "skip")
    outbox.add("a")
    outbox.drain()
    assert outbox.values() == outbox.written
    assert outbox.verified() == {"compared": 6}


@pytest.mark.slow
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_installing_again_replaces_a_dropped_copy_table(outbox, product):
    _configure(outbox, outbox_retention_ms=-1)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    outbox.add("a")
    schema = "bridge_public_outbox." if product == "postgresql" else ""
    outbox.sql(f"DROP TABLE {schema}bridge_outbox")
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.bridge.call("init")
    assert "the journal has lost" not in outbox.bridge.call(*_REANCHOR)
    assert outbox.values() == outbox.written


@pytest.mark.slow
def test_rows_are_recognized_although_an_update_has_changed_their_order(
    tmp_path, database_url, kafka, app
):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure(ordering="snapshot")
    stage.bridge.call("init")
    stage.write("a", 1, 2, 2, 3)
    stage.drain()
    stage.sql("""UPDATE outbox SET type = type WHERE payload = '{"n": 1}'""")
    _reinstall(stage)
    stage.write("a", 3)
    stage.bridge.call(*_REANCHOR)
    stage.write("a", 4)
    stage.drain()
    assert stage.values() == {"a": [1, 2, 2, 3, 3, 4]}
    assert stage.verified() == {"compared": 6}


@pytest.mark.parametrize("product", ["postgresql"])
@pytest.mark.parametrize("log", [False, True])
def test_init_warns_if_only_equal_times_order_the_rows_of_a_key(outbox, log):
    outbox.configure_for(log=log, columns={"id": None, "event_id": "id"})
    outbox.add("a", "b")
    assert "backfill_order_unknown" not in outbox.bridge.end_of_run("init").err
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.sql("INSERT INTO outbox SELECT id + 2, topic, message_key, body, created_at FROM outbox")
    assert "backfill_order_unknown" in outbox.bridge.end_of_run("init").err


@pytest.mark.slow
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_with_start_now_the_re_anchor_is_refused(outbox):
    outbox.add("old")
    _configure(outbox, start="now")
    outbox.bridge.call("init")
    outbox.drain()
    outbox.add("a", "b")
    outbox.drain()
    _reinstall(outbox)
    outbox.add("a")
    assert "delete the journal's topics" in outbox.bridge.end_of_call(*_REANCHOR).err
    assert outbox.bridge.end_of_call(*_REANCHOR, "--same-history").code == 6
    assert outbox.values() == {"a": [0], "b": [0]}
