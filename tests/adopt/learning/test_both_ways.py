"""`discover` adds nothing to a poller's records, and sends no value on a guess."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.pairing import RowIndex
from bridge.adopt.learning.proof import prove
from bridge.config import Config
from tests.adopt.learning.fakes import BEGAN, PARTITIONS, Sent, discover, log_records, uid
from tests.adopt.test_guesses import table

_COLUMNS = "id:serial aggregate_id event_type payload:json created_at:time status"


def _outbox(more_columns="", more=lambda _: [], kinds=("Paid", "Placed"), payload=None):
    def row(n):
        time = f"{BEGAN + timedelta(seconds=n, milliseconds=n % 3):%Y-%m-%d %H:%M:%S.%f}"
        content = payload(n) if payload else {"order": uid(n)}
        status = "sent" if n < 40 else "new"
        return [str(n), f"o-{n % 7}", kinds[n % len(kinds)], content, time, status, *more(n)]

    return table("outbox", f"{_COLUMNS} {more_columns}".strip(), *map(row, range(41)))


def _bare(row, **changes):
    return Sent("orders", row["aggregate_id"], row["payload"])._replace(**changes)


@pytest.fixture
def run(monkeypatch, tmp_path):
    return lambda facts, send=_bare: discover(
        monkeypatch, tmp_path, facts, map(send, facts.rows[:40])
    )


def _sent_text(found):
    return repr(found.records(found.table.rows))


@pytest.mark.parametrize(
    "column", ["metadata:json", "headers:json", "trace_parent", "tracingspancontext"]
)
def test_a_column_that_the_records_lack_is_not_sent(run, column):
    found = run(_outbox(column, lambda n: [json.dumps({"email": f"secret{n}@example.com"})]))
    assert "secret" not in _sent_text(found)
    assert (found.marks, found.error) == ([], None)


def test_only_the_members_of_the_metadata_that_the_poller_sends_are_sent(run):
    facts = _outbox("metadata:json", lambda n: [{"request": uid(n, "r"), "email": "secret"}])
    found = run(
        facts, lambda row: _bare(row, headers={"request": json.loads(row["metadata"])["request"]})
    )
    assert "40 of 40 records" in found.notes
    assert "secret" not in _sent_text(found)


def test_a_poller_without_a_key_gets_none_that_its_records_lack(run):
    found = run(_outbox(), lambda row: _bare(row, key=None))
    assert "o-3" not in _sent_text(found)


@pytest.mark.parametrize(
    ("columns", "records", "words"),
    [
        ({"headers": ["email"]}, {}, "the header email is absent"),
        ({}, {"value": {"*": "payload", "to": "email"}}, "the member to is absent"),
        ({}, {"timestamp": "event"}, "has the time of sending"),
    ],
)
def test_the_proof_finds_what_a_configuration_adds(columns, records, words):
    facts = _outbox("email", lambda n: [f"{n}@example.com"])
    own = {"id": "id", "persistence_id": "aggregate_id", "payload": "payload", "tags": "orders"}
    journal = {
        "url": "postgresql://shop@127.0.0.1/shop",
        "layout": "custom",
        "table": "outbox",
        "columns": own | {"timestamp": "created_at"} | columns,
        "topics": {"name": "{tag}"},
        "records": records,
    }
    kafka = {"bootstrap_servers": "127.0.0.1:9092"}
    config = Config.model_validate({"app": "shop", "kafka": kafka, "journals": {"o": journal}})
    pairs = RowIndex(facts, "payload").pairs(log_records(map(_bare, facts.rows)))
    evidence = Evidence(facts, pairs, (), {"orders": PARTITIONS}, {"orders": len(pairs)})
    [proof] = prove(config, "o", evidence)
    assert (proof.reproduced, words in proof.difference) == (0, True)


def test_a_proof_that_fails_is_an_error(run):
    found = run(_outbox(), lambda row: _bare(row, headers={"node": uid(row["id"])[:5]}))
    assert found.error.code == "risk-refused"


def test_marked_rows_whose_topic_has_only_other_values_fail_the_proof(run):
    facts = _outbox("topic", lambda _: ["orders"])
    found = run(facts, lambda row: _bare(row, value=uid(row["id"], "encrypted")))
    assert found.error.code == "risk-refused"


def test_a_header_from_an_array_is_not_taken_for_a_constant(run):
    facts = _outbox("header_values:array", lambda _: ['["shop"]'])
    assert run(facts, lambda row: _bare(row, headers={"app": "shop"})).error.code == "risk-refused"


def test_a_partition_that_only_a_waiting_row_names_is_refused(run):
    assert (
        run(_outbox("partition", lambda n: ["2" if n == 40 else ""])).error.code == "risk-refused"
    )


def test_a_column_of_headers_that_no_row_has_used_stays_with_a_mark(run):
    found = run(_outbox("headers:json?", lambda _: [None]))
    assert (found.journal.columns.metadata, found.marks) == ("headers", ["metadata"])


def test_records_with_the_time_of_sending_keep_it(run):
    assert run(_outbox()).journal.records.timestamp == "publish"


def test_a_new_kind_of_aggregate_is_parked_and_reaches_no_topic(run):
    facts = _outbox("aggregate_type", lambda _: ["Tutor"])
    found = run(facts, lambda row: _bare(row, topic="people"))
    booking = {**facts.rows[0], "aggregate_type": "Booking"}
    assert found.problems([booking]) == ["topics.map lacks its tag 'Booking'"]


def test_several_kinds_in_one_topic_show_that_it_is_fixed(run):
    found = run(_outbox("aggregate_type", lambda n: [("Tutor", "Pupil")[n % 2]]))
    assert list(found.journal.columns.tags) == ["orders"]


@pytest.mark.parametrize("kinds", [("Paid",), ("Paid", "Placed")])
def test_a_header_is_looked_up_by_the_type(run, kinds):
    facts = _outbox(kinds=kinds)
    found = run(
        facts, lambda row: _bare(row, headers={"__TypeId__": f"shop.{row['event_type']}Event"})
    )
    assert found.journal.records.headers["__TypeId__"].map == {k: f"shop.{k}Event" for k in kinds}
    assert found.problems([{**facts.rows[0], "event_type": "Refunded"}]) == [
        "the map of the header __TypeId__ lacks its event_type"
    ]


@pytest.mark.parametrize("names", [("open", "closed", "void"), (1, 2, 30), ("A", "B", "renamed")])
def test_a_member_is_looked_up_by_a_state(run, names):
    states = ["A", "B"] * 4 + ["C"]
    facts = _outbox("order_state", lambda n: [states[n % 9]])

    def send(row):
        state = names["ABC".index(row["order_state"])]
        return _bare(row, value={"state": state, "data": json.loads(row["payload"])})

    found = run(facts, send)
    assert found.journal.records.value["state"].map == dict(zip("ABC", names, strict=True))
    assert "40 of 40 records" in found.notes


def test_no_map_copies_a_customers_data(run):
    facts = _outbox("customer", lambda n: [f"c{n % 5}"])
    found = run(facts, lambda row: _bare(row, headers={"to": f"secret-{row['customer']}"}))
    assert "secret" not in found.yaml


def test_jacksons_array_is_learned(run):
    def send(row):
        n = int(row["id"])
        time = [2024, 5, 1, 12, 0, n, n % 3 * 10**6][: 7 if n % 3 else 6 if n else 5]
        return _bare(row, value={"at": time, "data": json.loads(row["payload"])})

    found = run(_outbox(), send)
    at = found.journal.records.value["at"]
    assert (at.source, at.form, found.error) == ("created_at", "array", None)


def test_a_hash_of_the_content_is_no_event_id(monkeypatch, tmp_path):
    facts = _outbox("payload_hash", lambda n: [uid(n, "hash")])
    facts = replace(facts, unique=(*facts.unique, frozenset(["payload_hash"])))
    assert discover(monkeypatch, tmp_path, facts, []).journal.effective_layout.identity == "id"
