"""A trigger counts from 1 after `uninstall` and `init`; a re-anchoring keeps the old numbers."""

import json
from contextlib import closing

import pytest

from tests.hostile.mysql import MYSQL_ACTOR_TS, MYSQL_BINLOG
from tests.hostile.relays import Relay
from tests.hostile.targets import ACTOR_TS_OUTBOX, ACTOR_TS_WAL
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import PolledOutbox, url_of
from tests.integration.stage import Stage, rows
from tests.waiting import wait_until

_REANCHOR = ("cursors", "reanchor", "--yes")
_EVENT_STORES = {
    "postgresql": (ACTOR_TS_OUTBOX, ACTOR_TS_WAL),
    "mariadb": (MYSQL_ACTOR_TS, MYSQL_BINLOG),
}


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
@pytest.mark.slow_cases("None-True-True-postgresql")
def test_a_switch_between_trigger_and_log_publishes_each_event_once(
    outbox, product, to_log, uninstalls_first, timestamp
):
    def configure(log):
        outbox.configure_for(log=log, columns={"sent": False, "timestamp": timestamp})

    configure(not to_log)
    assert "also installed" not in outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.add("a")
    outbox.drain()
    must_uninstall = to_log or product == "postgresql"  # a binary log's reader retains nothing
    if not uninstalls_first:
        configure(to_log)
        ended = outbox.bridge.end_of_run("init")
        assert ended.code == 0
        assert "insert them again" not in ended.err
        assert ("`bridge uninstall` with the former configuration" in ended.out) == must_uninstall
        configure(not to_log)
    if uninstalls_first or must_uninstall:
        outbox.bridge.call("uninstall")
    configure(to_log)
    assert "also installed" not in outbox.bridge.call("init")
    outbox.add("a", "c")
    if to_log and not timestamp:  # the trigger's records have no event id, so only a time tells
        assert "3 rows may be" in outbox.bridge.end_of_call(*_REANCHOR, "--drop-events").err
    outbox.bridge.call(*_REANCHOR, "--drop-events", *() if timestamp else ("--if-unknown", "skip"))
    outbox.add("a")
    outbox.drain()
    assert outbox.values() == outbox.written
    assert outbox.verified() == {"compared": 6}


@pytest.mark.parametrize("product", ["mariadb"])
def test_a_first_trigger_finds_the_rows_of_a_table_that_was_installed_for_the_log(outbox):
    outbox.configure_for(log=True, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.configure_for(log=False, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    assert outbox.values() == outbox.written


@pytest.mark.parametrize("product", ["mariadb"])
def test_the_trigger_of_another_table_is_neither_called_a_leftover_nor_taken_over(outbox):
    outbox.sql("CREATE TABLE second LIKE outbox")
    outbox.configure_for(log=False, columns={"sent": False})
    outbox.bridge.call("init")
    with_trigger = outbox.bridge.but_for("journals.orders.table", "second", "trigger")
    with_log = with_trigger.but_for("journals.orders.ordering", "binlog", "log")
    assert "also installed" not in with_log.call("init")
    assert "has install outbox for table outbox" in with_trigger.end_of_call("init").err


@pytest.mark.sampled
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
@pytest.mark.parametrize("to_log", [True, False])
@pytest.mark.slow_cases("False-mariadb")
def test_an_event_store_switches_by_the_same_steps(request, tmp_path, kafka, app, product, to_log):
    url = url_of(request, product)
    trigger, log = _EVENT_STORES[product]
    before, after = (trigger, log) if to_log else (log, trigger)

    def publish(stage, start):
        with closing(stage.target.connect(url)) as connection:
            stage.target.append(connection, rows("a", 2, start=start))
        stage.bridge.run("relay", "--until-caught-up")

    with before.writer(url):  # creates the tables
        stage = Stage(tmp_path, url, kafka.bootstrap_servers, app, target=before)
        publish(stage, 1)
        stage.bridge.call("uninstall")
        stage = Stage(tmp_path, url, kafka.bootstrap_servers, app, target=after)
        stage.bridge.call(*_REANCHOR, "--drop-events", "--if-unknown", "skip")
        publish(stage, 3)
        stage.judge()
        assert len(stage.records()) == 4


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
