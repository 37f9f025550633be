"""`append` on MongoDB: the same promises as on SQL databases."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any
from uuid import uuid4

import pytest
from pymongo.client_session import ClientSession
from pymongo.collection import Collection
from pymongo.database import Database
from pymongo.errors import AutoReconnect

from bridge.errors import ConfigError, UnavailableError
from bridge.writer import Event, InvalidEventError, SequenceConflictError
from bridge.writer.mongodb import append
from tests.contracts.journal_subject import Reading
from tests.journals.mongodb.subject import BridgeSubject
from tests.services.mongodb import MongodbServer
from tests.tracing.recording import recorded_spans

pytestmark = pytest.mark.timeout(1_800)  # the server may have to be installed first


@pytest.fixture(scope="module")
def journal(mongodb: MongodbServer) -> Iterator[BridgeSubject]:
    """A journal that all tests share: each has entities of its own."""
    with mongodb.scratch_url() as url, closing(BridgeSubject(mongodb, url)) as subject:
        yield subject


@pytest.fixture
def database(journal: BridgeSubject) -> Database[dict[str, Any]]:
    return journal.database


def _event(number: int = 1, **fields: Any) -> Event:
    return Event(type="Counted", payload={"number": number}, **fields)


def _numbers(database: Database[dict[str, Any]], pid: str) -> list[int]:
    found = database["bridge_events"].find({"persistence_id": pid}).sort("last", 1)
    return [nr for one in found for nr in range(one["first"], one["last"] + 1)]


def test_a_relay_reads_what_was_appended(mongodb: MongodbServer, mongodb_url: str) -> None:
    subject = BridgeSubject(mongodb, mongodb_url)
    fields = {"tags": ["red", "blue"], "metadata": {"trace.$parent": "00-1"}, "timestamp_ms": 7}
    append(subject.database, "a/1", [_event(1, **fields), _event(2)], expected_sequence_nr=0)
    first, second = Reading(subject).poll()
    assert (first.persistence_id, first.sequence_nr, second.sequence_nr) == ("a/1", 1, 2)
    assert (first.payload, first.tags, first.timestamp_ms) == (b'{"number":1}', ("red", "blue"), 7)
    assert (first.event_type, first.content_type) == ("Counted", "application/json")
    assert first.metadata == (("trace.$parent", "00-1"),)
    subject.close()


def test_events_are_stored_atomically_after_the_expected_one(
    database: Database[dict[str, Any]],
) -> None:
    assert append(database, "b", [_event(), _event(2)], expected_sequence_nr=0) == 2
    assert append(database, "b", [_event(3)], expected_sequence_nr=None) == 3
    assert append(database, "b", [], expected_sequence_nr=3) == 3
    for expected in (0, 1, 2, 4):
        with pytest.raises(SequenceConflictError) as conflict:
            append(database, "b", [_event()], expected_sequence_nr=expected)
        assert (conflict.value.expected, conflict.value.found) == (expected, 3)
    assert _numbers(database, "b") == [1, 2, 3]


def test_an_invalid_event_is_refused_before_anything_is_sent(
    database: Database[dict[str, Any]],
) -> None:
    with pytest.raises(InvalidEventError, match="type is empty"):
        append(database, "c", [_event(), Event(type="", payload={})], expected_sequence_nr=0)
    large = Event(type="Large", payload=b"x" * 9_000_000)
    with pytest.raises(InvalidEventError, match="larger than a document"):
        append(database, "c", [large, large], expected_sequence_nr=0)
    assert _numbers(database, "c") == []
    with pytest.raises(ConfigError, match="Database"):
        append(database["bridge_events"], "c", [_event()], expected_sequence_nr=0)  # type: ignore[arg-type]


def test_one_concurrent_writer_wins_each_number(database: Database[dict[str, Any]]) -> None:
    def write(_: int) -> int:
        stored = 0
        while stored < 3:
            try:
                append(database, "raced", [_event(), _event()], expected_sequence_nr=None)
            except SequenceConflictError:
                continue
            stored += 1
        return stored

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(write, range(4))) == 12
    assert _numbers(database, "raced") == list(range(1, 25))


def test_a_lost_response_is_an_error_and_a_retry_shows_the_outcome(
    database: Database[dict[str, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    insert = Collection.insert_one

    def losing(self: Collection[Any], *args: Any, **options: Any) -> Any:
        insert(self, *args, **options)
        raise AutoReconnect("connection closed")

    with monkeypatch.context() as broken:
        broken.setattr(Collection, "insert_one", losing)
        with pytest.raises(UnavailableError, match="outcome in MongoDB is unknown"):
            append(database, "unanswered", [_event()], expected_sequence_nr=0)
    with pytest.raises(SequenceConflictError):
        append(database, "unanswered", [_event()], expected_sequence_nr=0)
    assert _numbers(database, "unanswered") == [1]


def test_a_conflicting_transaction_is_retried_as_a_whole(
    database: Database[dict[str, Any]],
) -> None:
    def order(session: ClientSession) -> int:
        database["orders"].insert_one({}, session=session)
        if not _numbers(database, "shared"):  # after the transaction's snapshot
            append(database, "shared", [_event()], expected_sequence_nr=0)
        return append(database, "shared", [_event()], expected_sequence_nr=None, session=session)

    with database.client.start_session() as session:
        assert session.with_transaction(order) == 2
    assert (_numbers(database, "shared"), database["orders"].count_documents({})) == ([1, 2], 1)


def test_a_uuid_is_stored_as_its_string(database: Database[dict[str, Any]]) -> None:
    pid = uuid4()
    append(database, pid, [_event()], expected_sequence_nr=0)
    assert _numbers(database, str(pid)) == [1]


def test_a_traced_append_stores_its_context(database: Database[dict[str, Any]]) -> None:
    with recorded_spans() as spans:
        append(database, "traced", [_event()], expected_sequence_nr=0)
    [event] = database["bridge_events"].find_one({"persistence_id": "traced"})["events"]
    assert {one["name"]: one["value"] for one in event["metadata"]} == spans.appended()
