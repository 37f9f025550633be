"""A loss reaches the metric, `status` and `verify`, until an operator acknowledges it."""

import psycopg
import pytest

from tests.integration.poller import PolledOutbox, url_of
from tests.service.port import served
from tests.waiting import wait_until

_NO_TOPIC = "INSERT INTO outbox (message_key, body) VALUES ('{key}', '{{}}')"


@pytest.fixture
def outbox(request, tmp_path, kafka, app, product):
    return PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)


def _install(outbox, **settings):
    outbox.configure_for(columns={"sent": None}, topics={"name": "{app}.{tag}"}, **settings)
    outbox.bridge.call("init")
    outbox.add("a")


def _discard(outbox, key):
    """Have the running relay park a row without a topic, and discard it."""
    outbox.sql(_NO_TOPIC.format(key=key))

    def parked():
        return outbox.bridge.end_of_call("dlq", "list", "--json").json["orders"]["parked"]

    [entity] = wait_until(lambda: [one for one in parked() if one["persistence_id"] == key], 60)
    outbox.bridge.call("dlq", "discard", key, str(entity["first"]))


def _reported(outbox):
    """Return the open causes, on which `status` and `verify` must agree."""
    status = outbox.bridge.end_of_call("status", "--json")
    losses = status.json["journals"][0]["losses"]
    coverage = outbox.bridge.end_of_call("verify", "--json").json["coverage"]
    assert (status.code, coverage.get("given_up", {})) == (6 if losses else 0, losses)
    return sorted(losses)


@pytest.mark.parametrize(
    ("product", "log"),
    [("postgresql", True), pytest.param("mariadb", False, marks=pytest.mark.slow)],
)
def test_a_report_stays_until_it_is_acknowledged_and_the_next_one_is_open(outbox, log):
    _install(outbox, log=log, more={"relay": {"shards": 2}})
    with served(outbox.bridge, "relay") as relay:
        relay.wait_for_metric("bridge_publishing", 2)
        relay.wait_for_metric("bridge_loss_reported", 0)
        _discard(outbox, "b")
        relay.wait_for_metric("bridge_loss_reported", 1, cause="discarded")
        assert _reported(outbox) == list(relay.status()["losses"]) == ["discarded"]
        assert "discarded" in relay.get("/status").text
        assert "acknowledge --journal orders discarded`" in outbox.bridge.call("status")

        assert "nothing to acknowledge" in outbox.bridge.call("acknowledge", "reanchor")
        assert "acknowledged discarded" in outbox.bridge.call("acknowledge")
        relay.wait_for_metric("bridge_publishing", 2)
        relay.wait_for_metric("bridge_loss_reported", 0)
        assert _reported(outbox) == []

        _discard(outbox, "c")
        relay.wait_for_metric("bridge_loss_reported", 1, cause="discarded")
    assert outbox.verified() == {"discarded": 2, "compared": 1}


@pytest.mark.slow
@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
def test_each_repair_of_the_trigger_is_a_report_of_its_own(outbox):
    _install(outbox, log=False)
    outbox.drain()
    for _ in range(2):
        outbox.sql(f"DROP TRIGGER bridge_outbox_copy{' ON outbox' if outbox.is_postgres else ''}")
        outbox.bridge.call("init")
        if not outbox.is_postgres:
            outbox.bridge.call("cursors", "reanchor", "--yes")
        with served(outbox.bridge, "relay") as relay:
            relay.wait_for_metric("bridge_loss_reported", 1, cause="trigger_repaired")
            outbox.bridge.call("acknowledge", "trigger_repaired")
            relay.wait_for_metric("bridge_loss_reported", 0)
            assert relay.process.terminate() == 0
        assert outbox.bridge.call("verify").endswith("journal and topics agree\n")


@pytest.mark.slow
@pytest.mark.parametrize("ordering", ["snapshot", "wal"])
def test_a_lone_relay_without_its_database_does_not_count_as_publishing(
    make_stage, postgres, ordering
):
    stage = make_stage(ordering=ordering)
    name = stage.url.rpartition("/")[2]
    with (
        served(stage.bridge, "relay") as relay,
        psycopg.connect(postgres.create_database(), autocommit=True) as admin,
    ):
        relay.wait_for_metric("bridge_publishing", 1)
        admin.execute(f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        admin.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = %s", [name]
        )
        relay.wait_for_metric("bridge_publishing", 0)
        admin.execute(f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
        relay.wait_for_metric("bridge_publishing", 1)
