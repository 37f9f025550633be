"""`append` on DynamoDB as moto plays it: the same promises as on SQL databases."""

from collections.abc import Iterator
from typing import Any
from uuid import uuid4

import pytest
from botocore.exceptions import ReadTimeoutError

from bridge.errors import ConfigError, SetupError, UnavailableError
from bridge.writer import Event, InvalidEventError, SequenceConflictError
from bridge.writer.dynamodb import EVENTS_MAX, append
from tests.journals.dynamodb.subject import BridgeSubject
from tests.services.dynamodb import DynamodbServer
from tests.tracing.recording import recorded_spans


@pytest.fixture(scope="module")
def journal(dynamodb: DynamodbServer) -> Iterator[BridgeSubject]:
    """A journal that all tests share: each has entities of its own."""
    subject = BridgeSubject(dynamodb)
    yield subject
    subject.close()


def _event(number: int = 1, **fields: Any) -> Event:
    return Event(type="Counted", payload={"number": number}, **fields)


def _append(
    journal: BridgeSubject, pid: str, events: list[Event], expected: int | None = None
) -> int:
    table = journal.table.name
    return append(journal.client, pid, events, expected_sequence_nr=expected, table=table)


def _events(journal: BridgeSubject, pid: str) -> list[Any]:
    pages = journal.client.get_paginator("query").paginate(
        TableName=journal.table.name,
        KeyConditionExpression="persistence_id = :pid AND sequence_nr > :none",
        ExpressionAttributeValues={":pid": {"S": pid}, ":none": {"N": "0"}},
    )
    return [journal.table.row(item) for page in pages for item in page["Items"]]


def test_events_are_stored_atomically_after_the_expected_one(journal: BridgeSubject) -> None:
    event = _event(tags=["red", "blue"], metadata={"traceparent": "00-1"}, timestamp_ms=7)
    assert _append(journal, "a", [event, _event(2)], 0) == 2
    assert _append(journal, "a", [_event(3)]) == 3
    assert _append(journal, "a", [], 3) == 3
    for expected in (0, 2, 4):
        with pytest.raises(SequenceConflictError) as conflict:
            _append(journal, "a", [_event()], expected)
        assert (conflict.value.expected, conflict.value.found) == (expected, 3)
    first, *others = _events(journal, "a")
    assert [row.sequence_nr for row in others] == [2, 3]
    assert (first.payload, first.tags, first.timestamp_ms) == (b'{"number":1}', ("red", "blue"), 7)
    assert (first.event_type, first.metadata) == ("Counted", (("traceparent", "00-1"),))


def test_an_oversized_append_is_refused_before_anything_is_sent(journal: BridgeSubject) -> None:
    def large(size: int) -> Event:
        return Event(type="Large", payload=b"x" * size)

    assert _append(journal, "b", [large(390_000) for _ in range(10)], 0) == 10
    for events, why in (
        ([_event(), Event(type="", payload={})], "type is empty"),
        ([_event()] * (EVENTS_MAX + 1), "100 events"),
        ([_event(), large(410_000)], "event 1 of append"),
        ([large(390_000)] * 11, "at once"),
    ):
        with pytest.raises(InvalidEventError, match=why):
            _append(journal, "b", events, 10)
    assert len(_events(journal, "b")) == 10
    assert _append(journal, "c", [_event()] * EVENTS_MAX, 0) == EVENTS_MAX
    with pytest.raises(SetupError, match="bridge init"):
        append(journal.client, "b", [_event()], expected_sequence_nr=0, table="missing")
    with pytest.raises(ConfigError, match="not a boto3 client"):
        append(journal.table, "b", [_event()], expected_sequence_nr=0)


def test_an_earlier_concurrent_append_is_a_conflict(
    journal: BridgeSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One after the other: moto shows others a transaction that is half done."""
    look = journal.client.get_item

    def overtaken(**request: Any) -> Any:
        found = look(**request)
        monkeypatch.undo()
        assert _append(journal, "raced", [_event(), _event()], 0) == 2
        return found

    monkeypatch.setattr(journal.client, "get_item", overtaken)
    with pytest.raises(SequenceConflictError) as conflict:
        _append(journal, "raced", [_event()])
    assert (conflict.value.expected, conflict.value.found) == (0, 2)
    assert len(_events(journal, "raced")) == 2


@pytest.mark.parametrize("stored", [True, False])
def test_an_append_without_a_response_can_be_repeated(
    journal: BridgeSubject, monkeypatch: pytest.MonkeyPatch, stored: bool
) -> None:
    send = journal.client.transact_write_items

    def losing(**request: Any) -> None:
        if stored:
            send(**request)
        raise ReadTimeoutError(endpoint_url="here")

    pid = f"unanswered-{stored}"
    with monkeypatch.context() as patch:
        patch.setattr(journal.client, "transact_write_items", losing)
        with pytest.raises(UnavailableError, match="append to"):
            _append(journal, pid, [_event()], 0)
    if stored:
        with pytest.raises(SequenceConflictError):
            _append(journal, pid, [_event()], 0)
    else:
        assert _append(journal, pid, [_event()], 0) == 1


def test_an_aborted_concurrent_append_is_no_conflict(
    journal: BridgeSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refused(**_: Any) -> None:
        reasons = [{"Code": "TransactionConflict"}, {"Code": "None"}]
        error = {"Error": {"Code": "TransactionCanceledException"}, "CancellationReasons": reasons}
        raise journal.client.exceptions.TransactionCanceledException(error, "TransactWriteItems")

    monkeypatch.setattr(journal.client, "transact_write_items", refused)
    with pytest.raises(UnavailableError, match="append to"):
        _append(journal, "alone", [_event()], 0)


def test_an_attempt_whose_response_was_lost_is_no_conflict(
    journal: BridgeSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The driver repeats a request by itself, and DynamoDB may have forgotten the first one."""
    send = journal.client.transact_write_items

    def twice(**request: Any) -> None:
        send(**request)
        send(**request)

    monkeypatch.setattr(journal.client, "transact_write_items", twice)
    assert _append(journal, "repeated", [_event()], 0) == 1


def test_a_uuid_is_stored_as_its_string(journal: BridgeSubject) -> None:
    pid = uuid4()
    append(journal.client, pid, [_event()], expected_sequence_nr=0, table=journal.table.name)
    assert [row.sequence_nr for row in _events(journal, str(pid))] == [1]


def test_a_traced_append_stores_its_context(journal: BridgeSubject) -> None:
    with recorded_spans() as spans:
        _append(journal, "traced", [_event()])
    [row] = _events(journal, "traced")
    assert dict(row.metadata) == spans.appended()
