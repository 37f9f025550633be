"""What the records prove loses its mark; what they do not show, or contradict, has one."""

import base64
import json
from datetime import datetime, timedelta, timezone

import pytest

from bridge.errors import SetupError
from tests.adopt.learning.fakes import BEGAN, SENT_AT, Sent, discover, uid
from tests.adopt.test_guesses import table

COLUMNS = "id:serial aggregate_id event_type payload:json created_at:time status"


def row(number, event_type="Paid", status="sent"):
    payload = {"order": uid(number), "total": number}
    time = f"{BEGAN + timedelta(seconds=number):%Y-%m-%d %H:%M:%S}"
    return [str(number), f"o-{number % 7}", event_type, payload, time, status]


def outbox(sent=30, *waiting, columns=COLUMNS):
    waiting = waiting or [row(sent + 1, status="new")]
    return table("outbox", columns, *map(row, range(1, sent + 1)), *waiting)


def bare(row, **changes):
    return Sent("orders", row["aggregate_id"], json.loads(row["payload"]))._replace(**changes)


@pytest.fixture
def run(monkeypatch, tmp_path):
    def run(facts, send=bare, count=30, more=(), **options):
        sent = [*map(send, facts.rows[:count]), *more]
        return discover(monkeypatch, tmp_path, facts, sent, **options)

    return run


def test_a_proved_file_has_no_mark(run):
    found = run(outbox(), partitioner="crc32")
    assert found.marks == []
    assert "UNSURE" not in found.yaml
    assert "  30 of 30 records of `orders` reproduced\n" in found.notes
    assert "reproduced" not in found.yaml
    assert "Read the last records of orders." in found.notes
    assert found.journal.topics.partitioner == "crc32"
    assert found.journal.columns.sent == {"status": ("sent",)}


def test_the_file_quotes_no_row_and_no_record(run):
    facts = outbox(30, row(31, "Secret-type", "secret-a"), row(32, status="secret-b"))
    facts.rows[0]["payload"] = '{"iban": "secret-iban"}'

    def send(row):
        key = "secret-key" if row["id"] == "2" else row["aggregate_id"]
        own = {"user": "secret-user"} if row["id"] == "3" else {}
        return bare(row, key=key, headers={"class": "shop.Paid", **own})

    found = run(facts, send)
    assert "secret" not in found.yaml.lower()
    assert all(value in found.notes for value in ("Secret-type", "secret-b", "secret-key"))


def test_without_records_the_proposal_is_that_of_the_table_alone(run):
    found = run(outbox(), count=0, more=[Sent("other", "k", {"total": 99})])
    assert found.journal.topics.name == "{app}.{tag}"
    assert {"sent", "payload", "topics.name"} <= set(found.marks)
    assert "Searched the end of other, without a match." in found.notes


def test_a_short_payload_in_a_foreign_topic_is_no_evidence(run):
    facts = table("outbox", COLUMNS, ["1", "o-1", "Paid", {"n": 1}, "2024-05-01 12:00:00", "new"])
    more = [Sent("other", "o-1", {"n": 1})]
    assert "reproduced" not in run(facts, count=0, more=more).notes
    assert "1 of 1 record of `other`" in run(facts, count=0, more=more, topics=["other"]).notes


def test_one_member_of_the_payloads_in_a_foreign_topic_is_no_evidence(run):
    found = run(outbox(), more=[Sent("other", "k", {"total": n}) for n in range(30)])
    assert (found.marks, list(found.journal.columns.tags)) == ([], ["orders"])


def test_an_event_type_without_a_record_keeps_the_marks(run):
    facts = outbox(30, row(31, "Refunded", "new"))
    found = run(facts, lambda row: bare(row, headers={"class": "shop.Paid"}))
    assert found.marks == [
        "topics.mapped_only",
        "records.headers.class",
        "No record shows what the poller sends for Refunded.",
    ]


@pytest.mark.parametrize(("count", "marks"), [(19, ["records.headers.v"]), (20, [])])
def test_a_constant_needs_enough_records(run, count, marks):
    assert run(outbox(count), lambda row: bare(row, headers={"v": "1"}), count).marks == marks


def test_a_source_is_marked_if_another_fits_the_records_but_not_all_rows(run):
    rows = [[*row(n), f"o-{n % 7}"] for n in range(1, 31)] + [[*row(31, status="new"), "x"]]
    found = run(table("outbox", f"{COLUMNS} customer_id", *rows))
    assert "UNSURE: or customer_id" in found.yaml


def test_made_up_members_come_from_the_event(run):
    def send(row):
        now = SENT_AT + timedelta(milliseconds=int(row["id"]))
        value = {"eventId": uid("new", row["id"]), "at": now.isoformat(timespec="milliseconds")}
        return bare(row, value=value | {"data": json.loads(row["payload"])})

    found = run(outbox(), send)
    assert found.marks == []
    [record] = found.records(found.table.rows[:1])
    assert json.loads(record.value)["at"] == "2024-05-01T12:00:01.000+00:00"


def test_an_id_from_another_table_is_not_taken_for_a_made_up_one(run):
    found = run(outbox(), lambda row: bare(row, headers={"userId": uid("user", row["id"])}))
    assert found.marks == ["records.headers.userId"]


@pytest.mark.parametrize(
    ("changes", "difference"),
    [
        (lambda row: {"key": f"order:{row['aggregate_id']}"}, 'the key is "order:o-1", and'),
        (lambda row: {"headers": {"sum": f"#{int(row['id']) % 3}"}}, 'the header sum is "#1", and'),
        (lambda row: {"value": f"{row['aggregate_id']};x"}, None),
        (
            lambda row: {"value": {"data": json.loads(row["payload"]), "v": int(row["id"]) % 2}},
            "the member v is 1, and bridge would send none",
        ),
        (lambda row: {"partition": 5 - int(row["aggregate_id"][2:]) % 6}, "in partition"),
    ],
)
def test_what_cannot_be_stated_is_marked_with_the_first_difference(run, changes, difference):
    found = run(outbox(), lambda row: bare(row, **changes(row)))
    assert found.marks
    if difference:
        assert difference in found.notes.partition("first difference: ")[2]
    else:
        assert "No record of a row was found" in found.notes


def test_a_copy_in_a_later_topic_is_named_but_not_written(run):
    facts = outbox()
    later = SENT_AT + timedelta(seconds=1)
    copies = [bare(row, topic="all", time=later) for row in facts.rows[:30]]
    found = run(facts, more=copies)
    assert found.journal.columns.tags == ("orders",)
    assert [mark.partition(",")[0] for mark in found.marks] == ["all also got these rows"]


def test_other_producers_records_are_counted_apart(run):
    found = run(outbox(), more=[Sent("orders", "x", {"order": uid("x"), "total": 3})] * 2)
    assert "30 of 30 records of `orders` reproduced (no row was found for 2 more)" in found.notes


def test_a_poller_without_a_mark_needs_a_cut_over(run):
    rows = [row(number, status="new") for number in range(1, 34)]
    found = run(table("outbox", COLUMNS, *rows))
    assert (found.journal.columns.sent, found.journal.start) == (False, "beginning")
    assert "Run `bridge cut-over`" in found.notes
    assert "cut-over" not in run(outbox()).notes


def test_a_status_code_is_learned_but_marked(run):
    rows = [row(number, status="2" if number <= 30 else "0") for number in range(1, 34)]
    found = run(table("outbox", COLUMNS, *rows))
    assert (found.journal.columns.sent, found.marks) == ({"status": ("2",)}, ["sent"])


def test_local_times_give_the_zone(run):
    def send(row):
        local = datetime.fromisoformat(row["created_at"])
        at_ms = int(local.replace(tzinfo=timezone(timedelta(hours=9))).timestamp()) * 1000
        return bare(row, value={"at": at_ms, "data": json.loads(row["payload"])})

    found = run(outbox(), send)
    assert (found.journal.columns.timezone, found.marks) == ("+09:00", ["timezone"])
    assert "30 of 30" in found.notes


def test_a_column_of_headers_is_found_under_any_name(run):
    rows = [[*row(n), {f"h{n % 3}": f"v{n}"}] for n in range(1, 31)]
    facts = table("outbox", f"{COLUMNS} extras:json", *rows)
    found = run(facts, lambda row: bare(row, headers=json.loads(row["extras"])))
    assert (found.journal.columns.metadata, found.journal.records.headers) == ("extras", {})


@pytest.mark.parametrize(
    "value",
    [
        lambda row: row["job_id"],
        lambda row: {"id": row["id"], "job": row["job_id"], "size": int(row["size"])},
    ],
)
def test_a_table_without_a_payload_is_read_if_records_show_the_value(run, value):
    rows = [[uid(n), uid("job", n), str(n * 3)] for n in range(30)]
    facts = table("outbox", "id:uuid job_id:uuid size:integer", *rows)
    found = run(facts, lambda row: Sent("jobs", None, value(row)))
    assert "30 of 30 records of `jobs` reproduced" in found.notes
    with pytest.raises(SetupError, match="no column looks like a payload, and no record shows"):
        run(facts, count=0)


def _with_bytes(run, encode):
    rows = [[*row(n)[:3], b"\xff" + uid(n).encode(), *row(n)[4:], uid("e", n)] for n in range(30)]
    columns = f"{COLUMNS.replace('payload:json', 'payload:bytes')} event_id:uuid"
    facts = table("outbox", columns, *rows, unique=("id", "event_id"))
    return run(facts, lambda row: Sent("orders", None, encode(row)))


def test_a_payload_of_bytes_is_embedded_in_base64(run):
    found = _with_bytes(run, lambda row: {"data": base64.b64encode(row["payload"]).decode()})
    assert "30 of 30 records of `orders` reproduced" in found.notes


def test_an_envelope_that_would_lack_the_payload_is_not_proposed(run):
    found = _with_bytes(run, lambda row: {"id": row["event_id"], "data": row["payload"].hex()})
    assert (found.journal.records.value, "payload" in found.marks) == ({}, True)


def test_a_topic_that_contains_the_only_aggregate_type_gets_no_other(run):
    facts = table("outbox", f"{COLUMNS} aggregate_type", *([*row(n), "order"] for n in range(30)))
    found = run(facts, lambda row: bare(row, topic="order.events"))
    assert found.journal.topics.map == {"order": "order.events"}
    assert found.problems([{**facts.rows[0], "aggregate_type": "booking"}]) == [
        "topics.map lacks its tag 'booking'"
    ]


def test_a_stored_trace_context_is_sent_in_place_of_the_pollers_span(run):
    rows = [[*row(n, status="sent" if n < 30 else "new"), f"00-{n}-stored-01"] for n in range(31)]
    facts = table("outbox", f"{COLUMNS} trace_parent", *rows)
    found = run(facts, lambda row: bare(row, headers={"traceparent": f"00-{row['id']}-own-01"}))
    [record] = found.records(facts.rows[:1])
    assert (dict(record.headers)["traceparent"], found.marks) == ("00-0-stored-01", [])


def test_a_doubt_about_a_header_that_bridge_adds_is_no_mark(run):
    rows = [[*row(n, status="sent" if n < 30 else "new"), "north"] for n in range(31)]
    facts = table("outbox", f"{COLUMNS.replace('event_type', 'label')} tenant_id", *rows)
    assert "event_type" in run(facts, count=0).marks
    assert run(facts).marks == []
