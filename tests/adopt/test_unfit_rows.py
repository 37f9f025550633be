"""Rows show whether their poller waits for due times, gives rows up, or sends an UPDATE."""

import json
from dataclasses import replace

import pytest

from bridge.adopt.discover.abridged import abridged
from bridge.adopt.discover.unfit_rows import held_rows, row_risks
from bridge.config.columns import Columns, layout_of
from bridge.layouts import SentMark
from tests.adopt.test_guesses import table

_NOW_MS = 1_714_564_800_000
_EARLIER, _LATER, _TOMORROW = "2024-05-01 09:00:00", "2024-05-01 10:00:00", "2024-05-02 12:00:00"
_LAYOUT = layout_of(
    "custom",
    Columns(id="id", persistence_id="id", payload="payload", tags="t", timestamp="created_at"),
)


def _outbox(columns, *rows, payload=None):
    filled = ([str(n), payload or {}, _EARLIER, *row] for n, row in enumerate(rows, 7))
    return table("outbox", f"id:serial payload:json created_at:time {columns}".strip(), *filled)


def _risks(facts):
    return [risk.name for risk in row_risks(facts, _LAYOUT, _NOW_MS)]


@pytest.mark.parametrize(
    "facts",
    [
        _outbox("available_at:time", [_EARLIER], [_TOMORROW]),
        _outbox("available_at:time", [_LATER]),
        _outbox("available_at:time"),
        _outbox("delay_seconds:integer", ["0"], ["30"]),
        _outbox("effective:time", [_TOMORROW]),
        _outbox("effective:time sent_at:time?", [_EARLIER, _EARLIER], [_LATER, _LATER]),
        _outbox("next_attempt_at:time attempts:integer", [_TOMORROW, "0"]),
        _outbox("status", ["DELAYED"]),
    ],
)
def test_due_times_are_refused(facts):
    assert _risks(facts) == ["due-times"]


@pytest.mark.parametrize(
    "facts",
    [
        _outbox("available_at:time", [_EARLIER]),
        _outbox("available_at:time?", [None]),
        _outbox("available_at:time attempts:integer", [_EARLIER, "0"], [_TOMORROW, "3"]),
        _outbox("next_attempt_at:time", [_TOMORROW]),
        _outbox("expires_at:time", [_TOMORROW]),
        _outbox("pickup:time sent_at:time?", [_LATER, _EARLIER]),
    ],
)
def test_other_times_are_no_due_times(facts):
    assert _risks(facts) == []


def test_a_future_time_that_the_poller_has_not_waited_for_is_no_due_time():
    facts = _outbox("pickup:time sent_at:time?", [_TOMORROW, _EARLIER], [_TOMORROW, None])
    assert row_risks(facts, replace(_LAYOUT, sent=SentMark("sent_at")), _NOW_MS) == []


def test_a_payload_that_holds_the_rows_id_is_refused():
    assert _risks(_outbox("", [], payload={"eventId": 7})) == ["updated-payload"]
    assert _risks(_outbox("", [], [], payload={"eventId": 7})) == []


@pytest.mark.parametrize(
    ("columns", "unsent", "is_held"),
    [
        ("status", ["NEW", "PROCESSING", "retrying"], False),
        ("status", ["NEW", "CANCELLED"], True),
        ("status", ["FAILED"], True),
        ("status", ["0"], False),
        ("status", ["0", "9"], True),
        ("errored:boolean", ["false"], False),
        ("errored:boolean", ["false", "true"], True),
        ("errored:integer", ["0", "1"], True),
        ("dead_lettered_at:time?", [None, _EARLIER], True),
    ],
)
def test_unsent_rows_that_do_not_simply_wait(columns, unsent, is_held):
    sent = ["CANCELLED" if columns == "status" else unsent[-1], _EARLIER]
    facts = _outbox(f"{columns} sent_at:time?", sent, *([value, None] for value in unsent))
    assert bool(held_rows(facts, SentMark("sent_at"))) == is_held


@pytest.mark.parametrize(
    ("column", "of_sent", "of_unsent", "is_held"),
    [
        ("attempts", "0", "5", True),
        ("retry_count", "1", "3", True),
        ("attempts", "0", "1", False),
        ("attempts", "4", "3", False),
        ("max_attempts", "3", "5", False),
    ],
)
def test_a_row_whose_attempts_may_have_run_out(column, of_sent, of_unsent, is_held):
    facts = _outbox(f"{column}:integer sent_at:time?", [of_sent, _EARLIER], [of_unsent, None])
    assert bool(held_rows(facts, SentMark("sent_at"))) == is_held


def test_a_poller_that_deletes_its_rows_may_have_given_some_up():
    assert "delete those" in held_rows(_outbox("attempts:integer", ["50"], ["0"]), None).remedy


def test_a_large_payload_is_abridged_alike_in_its_row_and_in_an_envelope():
    payload = {"order": 7, "lines": [{"sku": n} for n in range(10_000)], "scan": "x" * 99_000}
    envelope = {"data": payload, "text": json.dumps(payload)}
    own, wrapped = (json.loads(abridged(json.dumps(one))) for one in (payload, envelope))
    assert own == wrapped["data"] == json.loads(wrapped["text"])
    assert (own["order"], own["lines"]) == (7, ["10000 items"])


@pytest.mark.parametrize(
    "text",
    ["[" * 600 + "]" * 600, '{"a":' * 200_000, json.dumps(dict.fromkeys(range(50_000)))],
    ids=["deep", "unfinished", "wide"],
)
def test_a_deep_or_wide_document_counts_as_plain_bytes(text):
    assert json.loads(abridged(text)).startswith(f"{len(text)} characters")
