"""In Debezium's outbox table, a parked aggregate holds up no other type with the same id."""

import json

import psycopg
import pytest

from bridge.core.relay.parked_entities import ParkedEntities
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Bridge, write_config
from tests.integration.purging import purge_all

_TABLE = """CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  aggregatetype varchar(255) NOT NULL, aggregateid varchar(255) NOT NULL,
  type varchar(255) NOT NULL, payload jsonb)"""
_INSERT = "INSERT INTO outbox (aggregatetype, aggregateid, type, payload) VALUES (%s, %s, 't', %s)"


class _Outbox:
    def __init__(self, folder, db, url, servers, app):
        self.db, self._reader = db, TopicReader(servers, f"{app}.")
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        db.execute(_TABLE)
        journal = {"url": url, "layout": "debezium-outbox"}
        config = self.bridge.config
        write_config(config, app=app, bootstrap_servers=servers, journal=journal, partitions=2)
        self.bridge.call("init")

    def relay(self, *rows):
        for row in rows:
            self.db.execute(_INSERT, row)
        self.bridge.call("relay", "--until-caught-up")

    def request(self, *arguments):
        self.bridge.end_of_call("dlq", *arguments, "--wait", "0")
        self.relay()

    def correct(self):
        self.db.execute("UPDATE bridge_outbox SET payload = '{}' WHERE payload IS NULL")

    def parked(self):
        found = json.loads(self.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
        return {(one["aggregate_type"], one["persistence_id"]): one["events"] for one in found}

    def published(self, aggregate_type):
        records = [r for r in self._reader.read() if r.topic.endswith(aggregate_type)]
        assert [r for r in records if "bridge_late" in dict(r.headers)] == []
        records.sort(key=lambda record: record.key)
        return [(r.key.decode(), int(dict(r.headers)["ce_sequence"])) for r in records]


@pytest.fixture
def outbox(tmp_path, database_url, kafka, app):
    with psycopg.connect(database_url, autocommit=True) as db:
        yield _Outbox(tmp_path, db, database_url, kafka.bootstrap_servers, app)


@pytest.mark.slow
def test_a_null_payload_holds_up_only_its_own_aggregate(outbox):
    bridge = outbox.bridge
    outbox.relay(("Order", "1", None), ("Customer", "1", "{}"), ("Customer", "2", "{}"))
    assert outbox.published("Customer") == [("1", 2), ("2", 3)]
    outbox.relay(("Order", "1", "{}"), ("Invoice", "1", None), ("Customer", "1", "{}"))
    assert outbox.parked() == {("Order", "1"): 2, ("Invoice", "1"): 1}
    assert "'1' (Order): 2 events" in bridge.call("dlq", "list")
    shown = bridge.call("dlq", "show", "1", "--type", "Order", "--json").splitlines()
    assert [json.loads(line)["sequence_nr"] for line in shown] == [1, 4]
    wrong = bridge.end_of_call("dlq", "replay", "1", "--type", "Customer")
    assert (wrong.code, "not parked by the type 'Customer'" in wrong.err) == (2, True), wrong

    purge_all(bridge.config)
    kept = outbox.db.execute("SELECT sequence_nr FROM bridge_outbox ORDER BY 1").fetchall()
    assert kept == [(1,), (4,), (5,)]
    assert "parked" in bridge.call("verify")
    bridge.call("cursors", "reanchor", "--yes")
    bridge.call("cursors", "reshard", "--shards", "2")
    bridge.but_for("relay.shards", 2, bridge.config.stem)
    assert outbox.parked() == {("Order", "1"): 2, ("Invoice", "1"): 1}

    outbox.request("discard", "1", "5")
    assert outbox.parked() == {("Order", "1"): 2}
    outbox.correct()
    outbox.request("replay", "1")
    assert outbox.parked() == {}
    assert outbox.published("Order") == [("1", 1), ("1", 4)]
    assert outbox.published("Customer") == [("1", 2), ("1", 6), ("2", 3)]
    bridge.verify()


def test_an_id_that_was_parked_without_a_type_is_listed_and_released(outbox, monkeypatch):
    with monkeypatch.context() as patch:  # as version 0.1.0 parks
        patch.setattr(ParkedEntities, "_type_of", lambda *_: None)
        outbox.relay(("Order", "1", None), ("Customer", "1", "{}"))
    outbox.relay(("Customer", "1", "{}"))
    assert outbox.parked() == {(None, "1"): 3}
    outbox.correct()
    outbox.request("replay", "--all")
    assert outbox.published("Order") == [("1", 1)]
    assert outbox.published("Customer") == [("1", 2), ("1", 3)]
    outbox.bridge.verify()
