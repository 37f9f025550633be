"""Proposals that must neither publish nothing nor drop events, without a database server."""

import json
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from bridge.adopt.discover.guessing import bookkeeping_columns
from bridge.adopt.discover.proposal import Settings, propose
from bridge.adopt.discover.run import discover_config
from bridge.adopt.discover.sample import sample_record
from bridge.adopt.discover.unfit_rows import held_rows
from bridge.errors import SetupError
from bridge.layouts import SentMark
from tests.adopt.learning.fakes import BROKERS
from tests.adopt.test_guesses import PLAIN, proposed, table, unsure, values
from tests.adopt.test_meaning import DEBEZIUM, polled, warnings

AKKA = "event_payload:bytes event_ser_manifest event_ser_id:integer adapter_manifest deleted"
AKKA_VALUES = (b"{}", "Added", "33", "", "false")
ACTOR_TS = "persistence_id sequence_nr:integer payload tags? timestamp:integer"
MARTEN = "seq_id:integer id:uuid stream_id version:integer data:json type timestamp:time"


def r2dbc(*tags):
    columns = f"entity_type persistence_id seq_nr:integer db_timestamp:time {AKKA} tags:array?"
    rows = [("Cart", "Cart|1", "1", "2024-01-01", *AKKA_VALUES, value) for value in tags]
    return table("event_journal", columns, *rows, unique=("persistence_id seq_nr",))


@pytest.mark.parametrize("tags", [None, "[]"])
def test_a_journal_without_tags_gets_topics_from_its_entity_type(tags):
    found = proposed(r2dbc(tags))
    assert "no tag was found in tags" in unsure(found)["tags_column"]
    assert "topic: shop.Cart" in sample_record(found)[0]


@pytest.mark.parametrize("tags", [(), ('["a"]', None)])
def test_a_journal_whose_events_may_lack_tags_keeps_them_with_a_mark(tags):
    found = proposed(r2dbc(*tags))
    assert "tags_column" not in found.columns
    assert "add `tags_column: entity_type`" in unsure(found)["layout"]


def test_a_tagged_journal_has_no_mark():
    assert unsure(proposed(r2dbc('["a"]'))) == {}


@pytest.mark.parametrize(("rows", "tags"), [([], "events"), ([("1", "a")], None)])
def test_an_empty_table_of_tags_is_replaced_by_one_topic(rows, tags):
    columns = "ordering:serial persistence_id sequence_number:integer write_timestamp:integer"
    journal = table("event_journal", f"{columns} {AKKA}", ("1", "p", "1", "1", *AKKA_VALUES))
    found = proposed(journal, table("event_tag", "event_id:integer tag", *rows))
    assert (found.keys["layout"].value, values(found.columns).get("tags")) == ("pekko-jdbc", tags)


def test_actor_ts_keeps_the_type_in_its_payload():
    row = ("p", "1", {"type": "Added"}, "cart", "1700000000000")
    found = proposed(table("events", ACTOR_TS, row, unique=("persistence_id sequence_nr",)))
    assert (found.keys["layout"].value, found.columns) == ("actor-ts", {})


@pytest.mark.parametrize(
    ("columns", "unique", "key"),
    [
        (
            f"{MARTEN} mt_dotnet_type tenant_id",
            "tenant_id stream_id version",
            "tenant_id stream_id",
        ),
        (f"{MARTEN} mt_dotnet_type tenant_id", "stream_id version", "stream_id"),
        (f"{MARTEN} mt_dotnet_type tenant_id old:boolean", "stream_id version old", "stream_id"),
        (f"{MARTEN} tenant:integer", "tenant stream_id version", "tenant stream_id"),
        ("id:integer aggregate_id payload:json shop", "shop id", "shop aggregate_id"),
        ("id:integer aggregate_id? payload:json shop", "shop id", "shop aggregate_id"),
        (f"{PLAIN} tenant_id", "tenant_id id", "aggregate_id"),
    ],
)
def test_the_key_has_the_columns_that_make_an_event_unique(columns, unique, key):
    found = proposed(table("events", columns, unique=(unique,)), wanted="events")
    layout = found.config.journals["outbox"].effective_layout
    assert layout.persistence_id == tuple(key.split())
    assert layout.sequence_nr == ("version" if "version" in unique else None)
    assert ("persistence_id" in unsure(found)) == (" " in key)


def test_an_id_that_repeats_is_marked_where_a_key_is_one_column():
    facts = table("outbox", "id:integer aggregate_id payload:json shop", unique=("shop id",))
    facts = replace(facts, schema="")
    found = propose(Settings("mysql://db/shop", "shop", "kafka:9092"), [[facts]], [facts], ())
    assert "are published as one event" in unsure(found)["persistence_id"]


def test_an_unreadable_payload_is_named_and_no_other_column_takes_its_place():
    facts = table("outbox", "id:serial payload_type payload:other context:json")
    payload = facts.columns["payload"]._replace(type_name="xml")
    with pytest.raises(SetupError, match="payload column payload has type xml"):
        proposed(replace(facts, columns={**facts.columns, "payload": payload}))
    assert proposed(table("outbox", f"{PLAIN} data:other")).columns["payload"].value == "payload"


def test_a_number_with_a_name_like_a_payload_is_no_obstacle():
    facts = table("outbox", "id:serial event_type value:other body_size:other details:json")
    assert proposed(facts, wanted="outbox").columns["payload"].value == "details"


@pytest.mark.parametrize("columns", [PLAIN, f"id:uuid {DEBEZIUM}"])
def test_trace_columns_are_published(columns):
    found = proposed(table("outbox", f"{columns} traceparent? tracestate?"))
    assert found.columns["headers"].value == ["id", "traceparent", "tracestate"]
    found = proposed(table("outbox", f"{columns} tracingspancontext?"))
    assert found.columns["trace_context"].value == "tracingspancontext"


def test_the_event_type_is_offered_as_the_topic():
    assert "`tags_column: event_type`" in proposed(table("outbox", PLAIN)).topics["name"].reason
    assert "tags_column" not in proposed(polled("event_type")).topics["name"].reason


def test_columns_that_reach_no_record_are_listed_without_the_pollers_own():
    own = "status attempts retry_count last_error locked_by lease_until updated_at next_attempt_at"
    facts = polled(f"correlation_id {own} sent_at:time? block_id release claim_id")
    assert bookkeeping_columns(facts) == [*own.split(), "sent_at"]
    assert "No record carries correlation_id, block_id, release, claim_id." in warnings(facts)


@pytest.mark.parametrize(
    ("value", "statuses", "missed"),
    [
        ("sent", ["NEW", "SENT"], ["SENT"]),
        ("s", ["N", "S"], ["S"]),
        ("SENT", ["NEW", "PUBLISHED"], ["PUBLISHED"]),
        ("SENT", ["FAILED", "NEW", "SENT", "UNSENT"], ["FAILED"]),
    ],
)
def test_a_status_that_the_mark_misses_is_found(value, statuses, missed):
    facts = table("outbox", "status", *([status] for status in statuses))
    risk = held_rows(facts, SentMark("status", (value,)))
    assert json.dumps({"status": [value, *missed]}) in risk.remedy


def test_the_sqlite_table_of_eventsourcing_is_recognised(tmp_path):
    with closing(sqlite3.connect(tmp_path / "app.db")) as conn:
        conn.executescript(
            "CREATE TABLE stored_events (originator_id TEXT, originator_version INTEGER, "
            "topic TEXT, state BLOB, PRIMARY KEY (originator_id, originator_version));"
            "INSERT INTO stored_events VALUES ('d-1', 1, 'dogs:Dog.Registered', x'7b7d')"
        )
    url = f"sqlite:///{tmp_path}/app.db"
    found = discover_config(url, BROKERS, app="app", table=None, helm=False, environ={})
    assert found.error is None
    assert "layout: eventsourcing" in found.yaml
    assert "  type: dogs:Dog.Registered" in found.notes
