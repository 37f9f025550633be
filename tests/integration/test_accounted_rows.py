"""Each row of an outbox table is published, parked or reported, and none holds up the others."""

import json

import pytest

from bridge.core.model.runs import MAX_RUNS
from tests.hostile.consumer import TopicReader
from tests.integration.outbox_stage import OutboxStage

_TENANTS = {"persistence_id": ["$schema", "aggregateid"], "tags_column": "aggregatetype"}


@pytest.fixture
def stage(tmp_path, database_url, kafka, app):
    return OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)


def _parked(stage):
    found = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    return {one["persistence_id"]: one for one in found}


def _replay(stage):
    """Request the release of all entities, and let a relay respond."""
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    stage.drain()


def test_a_copy_has_only_the_named_columns_and_is_mapped_again(stage):
    """Two rows come from the backfill, and more than one record of the state holds from the WAL."""
    stage.sql(
        "CREATE TABLE outbox (id serial, aggregatetype text, aggregateid text, type text,"
        " payload jsonb, body jsonb, urgent boolean DEFAULT true, extra bytea DEFAULT 'x',"
        " iban text DEFAULT 'DE02100')"
    )
    insert = """INSERT INTO outbox (aggregatetype, aggregateid, payload, body)
        SELECT 'order', CASE WHEN n % 2 = 0 THEN 'busy' ELSE 'other' END,
               CASE WHEN n > 0 THEN jsonb_build_object('n', -n) END, jsonb_build_object('n', n)
        FROM generate_series(CAST(:first AS int), CAST(:last AS int)) AS n"""
    last = 2 * MAX_RUNS + 500
    stage.sql(insert, first=0, last=2)
    stage.configure(columns={"event_id": "id", "headers": ["body", "urgent", "extra"]})
    stage.bridge.call("init")
    stage.sql(insert, first=3, last=last)
    stage.drain()
    busy, others = list(range(0, last + 1, 2)), [-n for n in range(1, last, 2)]
    assert stage.values() == {"other": others}
    assert _parked(stage)["busy"]["events"] == len(busy)
    letters = TopicReader(stage.servers, f"{stage.app}--orders--dlq").read()
    assert {b"DE02100" in one.value for one in letters} == {False}
    stage.sql("DELETE FROM outbox")
    stage.configure(columns={"payload": "iban", "event_id": "id"})
    _replay(stage)
    assert "its copy lacks iban" in _parked(stage)["busy"]["reason"]
    stage.configure(columns={"payload": "body", "event_id": "id", "headers": ["urgent", "extra"]})
    _replay(stage)
    assert stage.values() == {"other": others, "busy": busy}
    released = [dict(one.headers) for one in stage.records() if one.key == b"busy"]
    assert {(one["urgent"], one["extra"]) for one in released} == {(b"true", rb"\x78")}
    assert _parked(stage) == {}


def test_a_tenants_unfit_table_is_parked_as_one_entity_until_it_is_fixed(stage):
    for name in ("tenant_a", "tenant_b"):
        stage.sql(f"CREATE SCHEMA {name}")
        stage.create_outbox(f"{name}.outbox")
    stage.sql("ALTER TABLE tenant_b.outbox RENAME payload TO body")
    stage.configure(schema="tenant_*", columns=_TENANTS)
    stage.bridge.call("init")
    for n, key in enumerate("xyx"):
        stage.write(key, n, table="tenant_b.outbox", delete=True)
        stage.write("x", n, table="tenant_a.outbox")
    assert stage.verified() == {"not_published_yet": 3, "compared": 0}
    stage.drain()
    assert stage.values() == {"tenant_a/x": [0, 1, 2]}
    [(name, parked)] = _parked(stage).items()
    assert (name, parked["events"]) == ("bridge-invalid-key:tenant_b.outbox", 3)
    assert "without payload" in parked["reason"]
    assert stage.verified() == {"parked": 3, "compared": 3}
    stage.sql("ALTER TABLE tenant_b.outbox RENAME body TO payload")
    _replay(stage)
    late = [one for one in stage.records() if "bridge_late" in dict(one.headers)]
    assert [(one.key, json.loads(one.value)["n"]) for one in late] == [
        (b"tenant_b/x", 0),
        (b"tenant_b/y", 1),
        (b"tenant_b/x", 2),
    ]
    assert _parked(stage) == {}
