"""A real Prometheus scrapes a real relay and a real projection."""

import json
import subprocess
import time
from contextlib import ExitStack, contextmanager
from urllib.parse import urlencode

import psycopg
import pytest
from ruamel.yaml import YAML

from bridge.config import load_config
from bridge.config.values import LOG_BYTES_MIN
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.factory import kafka_settings, pause_store
from bridge.kafka.state.parked import write_requests
from bridge.records.lost_events import LostEvent, LostEvents
from bridge.records.parked_codec import note_key
from bridge.records.pause_codec import OPERATOR, Pause
from tests.hostile.relays import Bridge, write_config
from tests.integration.outbox_stage import OutboxStage
from tests.integration.stage import Stage, rows
from tests.integration.standby import standby_of
from tests.monitoring.files import alert_rules, dashboard_queries
from tests.service.conftest import HOLD
from tests.service.port import LIMIT_S, gated_projection, request, served
from tests.services.ports import reserve_port
from tests.waiting import wait_until

_TOO_LARGE = 1_100_000
_ACTOR_TS = (
    "CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text NOT NULL, "
    "tags text, timestamp bigint NOT NULL, PRIMARY KEY (persistence_id, sequence_nr))"
)


@contextmanager
def _prometheus(folder, targets):
    """Yield a function that runs a query. The rules do not wait, and their limits are low."""

    def quick(expression):
        return expression.replace("offset 10m", "offset 3s").replace(">= 1000", ">= 1")

    rules = [{**rule, "for": "0s", "expr": quick(rule["expr"])} for rule in alert_rules()]
    scrape = {"targets": [f"127.0.0.1:{one.port}" for one in targets]}
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yaml"],
        "scrape_configs": [{"job_name": "journal-bridge", "static_configs": [scrape]}],
    }
    YAML(typ="safe").dump({"groups": [{"name": "test", "rules": rules}]}, folder / "rules.yaml")
    YAML(typ="safe").dump(config, folder / "prometheus.yaml")
    port = reserve_port()

    def query(expression):
        assert process.poll() is None, (folder / "prometheus.log").read_text()
        try:
            reply = request(port.number, "/api/v1/query?" + urlencode({"query": expression}))
        except ConnectionError:
            return []
        assert reply.status in (200, 503), reply.text
        found = json.loads(reply.text)["data"]["result"] if reply.status == 200 else []
        return [series for series in found if series["value"][1] != "NaN"]

    command = [
        "prometheus",
        f"--config.file={folder / 'prometheus.yaml'}",
        f"--storage.tsdb.path={folder / 'data'}",
        f"--web.listen-address=127.0.0.1:{port.number}",
    ]
    with (
        (folder / "prometheus.log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as process,
    ):
        try:
            yield query
        finally:
            process.kill()
            port.release()


def _second_journal(stage, url, folder):
    """Return a journal with a trigger, whose relay stops at an event that is too large."""
    bridge = Bridge(folder / "billing.yaml", folder / "billing.log")
    journal = {"url": url, "layout": "actor-ts"}
    more = {"relay": HOLD | {"on_poison": "stop"}}
    app = f"{stage.app}-billing"
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=stage.servers,
        journal=journal,
        partitions=1,
        more=more,
    )
    bridge = bridge.but_for("journals", {"billing": journal}, "billing")
    bridge.call("init")
    return bridge


def _outbox_with_a_changed_row(stage, url, folder):
    folder.mkdir()
    outbox = OutboxStage(folder, url, stage.servers, f"{stage.app}-mail")
    outbox.create_outbox()
    journal = {"url": url, "layout": "debezium-outbox", "delete_after_ms": 0}
    outbox.configure(ordering="auto")
    bridge = outbox.bridge.but_for("journals", {"mail": journal}, "mail")
    bridge.call("init")
    outbox.write("a", 1)
    outbox.sql("UPDATE outbox SET payload = '{}'")
    outbox.write("b", 1)
    outbox.sql(  # then no row can be deleted
        "ALTER TABLE outbox REPLICA IDENTITY NOTHING", "CREATE PUBLICATION other FOR TABLE outbox"
    )
    return bridge


def _pause_and_record_a_loss(stage):
    """Write the records of an overdue pause, and of a re-anchoring that has found a lost event."""
    config, now_ms = load_config(stage.bridge.config, {}), int(time.time() * 1000)
    pause_store(config, "orders").write(Pause(OPERATOR, "someone", "", now_ms, now_ms))
    notes = LostEvents.of([LostEvent("a", 3)], now_ms).notes()
    records = [(note_key(name), value) for name, value in notes.items()]
    write_requests(kafka_settings(config), parked_topic_name(stage.app, "orders"), 0, records)


@pytest.mark.timeout(600)
def test_every_dashboard_query_has_data_and_every_alert_fires(
    private_postgres, kafka, app, tmp_path, monkeypatch
):
    postgres = private_postgres()
    url, billing_url = postgres.create_database(), postgres.create_database()
    journal = {"url": url, "layout": "bridge", "ordering": "wal", "on_inversion": "late"}
    more = {
        "journals": {"orders": journal | {"kept_log_max_bytes": LOG_BYTES_MIN}},
        "relay": HOLD | {"on_database_change": "reanchor"},
    }
    stage = Stage(tmp_path, url, kafka.bootstrap_servers, app, more=more)
    target, _ = gated_projection(tmp_path, url, monkeypatch)
    with ExitStack() as stack:
        billing = stack.enter_context(psycopg.connect(billing_url, autocommit=True))
        billing.execute(_ACTOR_TS)
        second = _second_journal(stage, billing_url, tmp_path)
        mail_url = postgres.create_database()
        third = _outbox_with_a_changed_row(stage, mail_url, tmp_path / "mail")
        processes = [
            stack.enter_context(served(stage.bridge, "orders-relay")),
            stack.enter_context(served(second, "billing-relay", bypassed_interval_ms=500)),
            stack.enter_context(served(third, "mail-relay", bypassed_interval_ms=500)),
            stack.enter_context(served(stage.bridge, "worker", "project", target)),
            stack.enter_context(served(stage.bridge, "failing", "project", "gated:failing")),
        ]
        query = stack.enter_context(_prometheus(tmp_path, processes))

        def wait_for_alerts(*names, journal=""):
            selector = f'journal="{journal}"' if journal else ""
            for name in names:
                alert = f'ALERTS{{alertname="{name}", alertstate="firing", {selector}}}'
                wait_until(lambda alert=alert: query(alert), LIMIT_S, f"{name} fires")

        wait_until(lambda: query("sum(bridge_leader) == 3"), LIMIT_S, "all relays lead")
        wait_until(lambda: query("count(up == 1) == 5"), LIMIT_S, "all are scraped")
        wait_for_alerts("BridgeUnmatchedRows", "BridgeCleanUpStopped", journal="mail")
        assert query('bridge_bypassed_rows{journal="mail"} == 0')
        with psycopg.connect(mail_url) as mail:  # so that a round ends, and counts the changed row
            mail.execute("DROP PUBLICATION other")
        with standby_of(postgres):
            wait_for_alerts("BridgeSwitchoverUnsafe", journal="orders")
            [of_standbys] = [one for one in dashboard_queries() if "switchover_state" in one]
            wait_until(lambda: query(of_standbys), LIMIT_S, of_standbys)
        stage.append(rows("a", 1, start=2))
        stage.append(rows("a", 1) + rows("b", 1, padding=_TOO_LARGE))
        long_transaction = stack.enter_context(stage.connect())  # the slot cannot pass it
        for segment in range(5):
            long_transaction.execute(f"CREATE TABLE noise_{segment} (); SELECT pg_switch_wal()")
        billing.execute(
            "ALTER TABLE events DISABLE TRIGGER ALL; INSERT INTO events VALUES ('a', 1, '{}', "
            "'red', 1)"
        )
        wait_for_alerts(
            "BridgeBypassedRows", "BridgeLossReported", "BridgeNotPublishing", journal="billing"
        )
        wait_for_alerts(
            "BridgeLateRecord", "BridgeParkedEntity", "BridgeRetainedWal", journal="orders"
        )
        wait_for_alerts("BridgeProjectionStalled", "BridgeProjectionDeadLetters")

        numbers = iter(range(1, 1_000_000))
        for expression in (one for one in dashboard_queries() if one != of_standbys):

            def has_data(expression=expression):
                stage.append(rows("c", 1, start=next(numbers)))  # a rate needs traffic
                return query(expression)

            wait_until(has_data, LIMIT_S, expression)

        second.call("init")  # enables the trigger again
        billing.execute("INSERT INTO events VALUES ('b', 1, %s, 'red', 1)", ["x" * _TOO_LARGE])
        wait_for_alerts(
            "BridgeNeedsOperator", "BridgeNoLeader", "BridgeLagGrowing", journal="billing"
        )
        wait_for_alerts("BridgeUnprovenRows", journal="mail")
        _pause_and_record_a_loss(stage)
        wait_for_alerts("BridgePaused", "BridgeEventsLost", "BridgeLossReported", journal="orders")
        fired = query("count by (alertname) (max_over_time(ALERTS[10m]))")
        assert {one["metric"]["alertname"] for one in fired} == {r["alert"] for r in alert_rules()}

        for one in processes:
            lint = subprocess.run(
                ["promtool", "check", "metrics"],
                input=one.get("/metrics").text,
                capture_output=True,
                text=True,
                check=False,
            )
            assert lint.returncode == 0, lint.stdout + lint.stderr
