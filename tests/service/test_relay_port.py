"""The service port of real relays."""

import re
from pathlib import Path

import psycopg
import pytest

from bridge import __version__
from tests.hostile.targets import BRIDGE
from tests.integration.forwarder import Forwarder
from tests.integration.stage import Stage, rows
from tests.service.conftest import HOLD
from tests.service.port import served

_TOO_LARGE = 1_100_000


def test_leader_and_standby_are_ready_and_the_standby_takes_over(make_stage):
    stage = make_stage()
    with served(stage.bridge, "first") as first:
        assert first.wait_for_state("leading").status == 200
        with served(stage.bridge, "second") as second:
            assert second.wait_for_state("standby").status == 200
            assert second.get("/readyz")[:2] == (200, "ok\n")
            stage.append(rows("a", 3, tags=["red", "blue"]) + rows("b", 2, tags=["red"]))
            first.wait_for_metric("bridge_records_published_total", 5, topic=stage.topic("red"))
            first.wait_for_metric("bridge_lag_records", 0, journal="orders", shard="0")
            assert first.metric("bridge_records_published_total", topic=stage.topic("blue")) == 3
            assert [one.metric("bridge_leader") for one in (first, second)] == [1, 0]
            second.wait_for_metric("bridge_lag_records", None)
            status = first.status()
            assert [(t["tag"], t["topic"]) for t in status["topics"]] == [
                (tag, stage.topic(tag)) for tag in ("blue", "red")
            ]
            assert status["shards"][0]["rows"] == 5
            page = first.get("/status").text
            assert re.findall(r'</code></td>\s*<td class="n">(\d+)<', page)[0] == "5"  # published
            assert {"owner": second.status()["owner"], "shards": []} in second.status()["relays"]
            assert "leads shard 0" in second.get("/status").text

            assert first.process.terminate() == 0
            second.wait_for_state("leading")
            assert second.metric("bridge_relay_state", state="leading") == 1
            assert second.metric("bridge_relay_state") == 1
    stage.judge()

    lines = first.lines()
    assert (lines[0]["event"], lines[0]["version"]) == ("started", __version__)
    assert lines[0]["service_port"] == first.port
    assert {(line["app"], line["journal"]) for line in lines} == {(stage.app, "orders")}
    assert all(line["message"] for line in lines)
    assert first.lines("stopped")
    changes = [(line["previous"], line["state"]) for line in second.lines("state_changed")]
    assert changes[0] == ("starting", "standby")
    assert changes[-1][1] == "leading"


@pytest.mark.slow
def test_held_relay_names_the_cause_measures_its_lag_and_recovers(make_stage):
    stage = make_stage({"on_poison": "stop"})
    stage.append(rows("a", 2) + rows("b", 1, padding=_TOO_LARGE) + rows("c", 4))
    with served(stage.bridge, "relay") as relay:
        reply = relay.wait_for_state("needs_operator")
        assert reply.status == 503
        assert "max.message.bytes" in reply.text
        relay.wait_for_metric("bridge_lag_records", 5)
        relay.wait(lambda: (relay.metric("bridge_lag_seconds") or 0) > 0, "the lag has an age")
        relay.wait(lambda: len(relay.lines("holding")) >= 12, "further tries")
        assert relay.metric("process_open_fds") < 300, "each try would leave about 35 open"
        code = relay.lines("holding")[0]["code"]
        assert relay.metric("bridge_relay_error", code=code) == 1
        assert relay.status()["error"]["code"] == code
        states = [line["state"] for line in relay.lines("state_changed")]
        assert set(states[states.index("needs_operator") :]) == {"needs_operator"}, "no flapping"

        with stage.connect() as connection:
            small = rows("b", 1)[0].payload
            connection.execute(
                "UPDATE bridge_events SET payload = %s WHERE persistence_id = 'b'", [small]
            )
        relay.wait_for_state("leading")
        relay.wait_for_metric("bridge_lag_records", 0)
        assert relay.metric("bridge_relay_error") is None
        assert relay.process.terminate() == 0
    stage.judge()


def test_without_hold_the_relay_exits_and_logs_the_error_as_json(make_stage):
    stage = make_stage({"on_poison": "stop", "on_fatal": "exit"})
    stage.append(rows("b", 1, padding=_TOO_LARGE))
    ended = stage.bridge.end_of_run("relay")
    assert ended.code == 6
    (fatal,) = [line for line in ended.err.splitlines() if '"event": "fatal"' in line]
    assert '"exit_code": 6' in fatal
    assert "max.message.bytes" in fatal


def test_standby_with_a_wrong_schema_is_not_ready(make_stage, database_url):
    stage = make_stage()
    journal = {"url": database_url, "layout": "bridge", "schema": "no_such_schema"}
    wrong = stage.bridge.but_for("journals.orders", journal, "wrong")
    with served(stage.bridge, "first") as first:
        first.wait_for_state("leading")
        with served(wrong, "second") as second:
            assert "no_such_schema" in second.wait_for_state("needs_operator").text
            second.wait(lambda: len(second.lines("holding")) >= 2, "it has tried to join twice")
            assert not second.lines("stands_by")
            assert second.get("/readyz").status == 503
            assert not any(line["ready"] for line in second.lines("state_changed"))


def test_a_relay_whose_log_is_silent_is_not_ready_and_recovers(make_stage, postgres):
    stage = make_stage(ordering="wal")
    with Forwarder(postgres.host, postgres.port) as way:
        url = stage.url.replace(f":{postgres.port}", f":{way.port}")
        with served(stage.bridge.but_for("journals.orders.url", url, "far"), "relay") as relay:
            relay.wait_for_state("leading")
            stage.append(rows("a", 1))
            stage.wait_for(stage.stored())
            assert way.silence_open(b"pg_copy_logical")
            stage.append(rows("b", 1))
            assert relay.wait_for_state("unavailable", "stopped sending its log").status == 503
            stage.wait_for(stage.stored(), 120)
            relay.wait_for_state("leading")
    stage.judge()


def test_duplicate_late_and_parked_rows_are_counted(make_stage):
    stage = make_stage(ordering="gaps", on_inversion="late")
    with served(stage.bridge, "relay") as relay, stage.connect() as slow:
        relay.wait_for_state("leading")
        assert relay.metric("bridge_late_records_total") == 0
        BRIDGE.append(slow, rows("a", 1))
        stage.append(rows("a", 1, start=2) + rows("b", 2, padding=_TOO_LARGE))
        relay.wait_for_metric("bridge_dead_letters_total", 2)
        relay.wait_for_metric("bridge_parked_entities", 1)
        relay.wait(lambda: relay.metric("bridge_oldest_inflight_timestamp_seconds"), "a blocker")
        slow.commit()
        relay.wait_for_metric("bridge_late_records_total", 1)
        assert relay.metric("bridge_gaps_total", outcome="filled") == 1
        relay.wait_for_metric("bridge_oldest_inflight_timestamp_seconds", None)
        assert relay.metric("bridge_end_to_end_latency_seconds_count") >= 2
        assert relay.get("/readyz").status == 200, "a parked entity stops nobody else"

        documented = (Path(__file__).parents[2] / "docs/reference/metrics.md").read_text()
        types = re.findall(r"# TYPE (bridge_\w+)(?<!_created) ", relay.get("/metrics").text)
        assert [name for name in types if f"`{name}`" not in documented] == []


def test_bypassed_rows_are_counted(make_stage, database_url):

    with psycopg.connect(database_url, autocommit=True) as connection:
        connection.execute(
            "CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text NOT NULL, "
            "tags text, timestamp bigint NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"
        )
        stage = make_stage(layout="actor-ts")
        with served(stage.bridge, "relay", bypassed_interval_ms=200) as relay:
            relay.wait_for_metric("bridge_bypassed_rows", 0)
            connection.execute(
                "ALTER TABLE events DISABLE TRIGGER ALL; "
                "INSERT INTO events VALUES ('a', 1, '{}', 'red', 1), ('a', 2, '{}', 'red', 2)"
            )
            relay.wait_for_metric("bridge_bypassed_rows", 2)


@pytest.mark.timeout(400)
def test_readiness_follows_the_database_and_the_broker_and_liveness_does_not(
    private_postgres, private_kafka, tmp_path, app
):
    database, broker = private_postgres(), private_kafka()
    url = database.create_database()
    stage = Stage(tmp_path, url, broker.bootstrap_servers, app, more={"relay": HOLD})
    with served(stage.bridge, "first") as first:
        first.wait_for_state("leading")
        with served(stage.bridge, "second") as second:
            second.wait_for_state("standby")
            both = (first, second)

            def wait_until_ready():
                for one in both:
                    one.wait(lambda one=one: one.get("/readyz").status == 200, "ready again")

            database.stop()
            for one in both:
                assert one.wait_for_state("unavailable", "PostgreSQL").status == 503
            database.start()
            wait_until_ready()

            broker.kill()
            stage.append(rows("a", 7))
            for one in both:
                assert one.wait_for_state("unavailable", "Kafka").status == 503
            first.wait(
                lambda: 7 in [one.metric("bridge_lag_records") for one in both],
                "the lag is measured without the brokers",
            )
            broker.start()
            wait_until_ready()
            stage.wait_for(stage.stored(), 120)
    stage.judge()
