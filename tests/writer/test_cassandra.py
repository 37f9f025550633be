"""`append` on a real Cassandra: the same promises as on SQL databases."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
from cassandra import ConsistencyLevel, WriteTimeout, WriteType
from cassandra.cluster import Cluster, Session
from cassandra.query import BatchStatement

from bridge.errors import ConfigError, SetupError, UnavailableError
from bridge.writer import Event, InvalidEventError, SequenceConflictError
from bridge.writer.cassandra import append
from tests.journals.cassandra.subject import BridgeSubject
from tests.services.cassandra import CassandraServer
from tests.tracing.recording import recorded_spans

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine


@pytest.fixture(scope="module")
def session(cassandra: CassandraServer) -> Iterator[Session]:
    """On a keyspace that all tests share: each has entities of its own."""
    url = cassandra.create_keyspace()
    subject = BridgeSubject(cassandra, url)
    parts = urlsplit(url)
    patient = {"connect_timeout": 30, "control_connection_timeout": 30}
    cluster = Cluster([parts.hostname], parts.port or 9042, protocol_version=5, **patient)
    connected = cluster.connect(parts.path[1:])
    connected.default_timeout = 60
    yield connected
    cluster.shutdown()
    subject.close()
    cassandra.drop_keyspace(url)


def _event(number: int = 1, **fields: Any) -> Event:
    return Event(type="Counted", payload={"number": number}, **fields)


def _numbers(session: Session, pid: str) -> list[int]:
    query = "SELECT sequence_nr FROM bridge_events WHERE persistence_id = %s"
    rows = session.execute(query, (pid,))
    return [number for (number,) in rows]


def test_events_are_stored_atomically_after_the_expected_one(session: Session) -> None:
    event = _event(tags=["red", "blue"], metadata={"traceparent": "00-1"}, timestamp_ms=7)
    assert append(session, "a", [event, _event(2)], expected_sequence_nr=0) == 2
    assert append(session, "a", [_event(3)], expected_sequence_nr=None) == 3
    assert append(session, "a", [], expected_sequence_nr=3) == 3
    for expected in (0, 2, 4):
        with pytest.raises(SequenceConflictError) as conflict:
            append(session, "a", [_event()], expected_sequence_nr=expected)
        assert (conflict.value.expected, conflict.value.found) == (expected, 3)
    assert _numbers(session, "a") == [1, 2, 3]
    row = session.execute("SELECT * FROM bridge_events WHERE persistence_id = 'a' LIMIT 1").one()
    assert (row.payload, row.tags, row.timestamp_ms) == (b'{"number":1}', ["red", "blue"], 7)
    assert dict(row.metadata) == {"traceparent": "00-1"}


def test_an_invalid_event_is_refused_before_anything_is_sent(session: Session) -> None:
    with pytest.raises(InvalidEventError, match="type is empty"):
        append(session, "b", [_event(), Event(type="", payload={})], expected_sequence_nr=0)
    assert _numbers(session, "b") == []
    with pytest.raises(ConfigError, match="keyspace"):
        append(session.cluster.connect(), "b", [_event()], expected_sequence_nr=0)


def test_one_concurrent_writer_wins_each_number(session: Session) -> None:
    def write(_: int) -> int:
        stored = 0
        while stored < 3:
            try:
                append(session, "raced", [_event(), _event()], expected_sequence_nr=None)
            except SequenceConflictError, UnavailableError:
                continue
            stored += 1
        return stored

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(write, range(4))) == 12
    numbers = _numbers(session, "raced")
    assert numbers == list(range(1, len(numbers) + 1))
    assert len(numbers) >= 24


@pytest.mark.parametrize("stored", [True, False])
def test_the_outcome_of_an_append_without_a_response_is_determined(
    session: Session, monkeypatch: pytest.MonkeyPatch, stored: bool
) -> None:
    execute = Session.execute

    def losing(self: Session, query: Any, *args: Any, **options: Any) -> Any:
        if isinstance(query, BatchStatement):
            if stored:
                execute(self, query, *args, **options)
            raise WriteTimeout(
                "lost", consistency=ConsistencyLevel.SERIAL, write_type=WriteType.CAS
            )
        return execute(self, query, *args, **options)

    monkeypatch.setattr(Session, "execute", losing)
    pid = f"unanswered-{stored}"
    if stored:
        assert append(session, pid, [_event()], expected_sequence_nr=0) == 1
        return
    with pytest.raises(UnavailableError, match="outcome in Cassandra is unknown"):
        append(session, pid, [_event()], expected_sequence_nr=0)
    assert _numbers(session, pid) == []


def test_events_of_some_size_fit_into_one_append(session: Session) -> None:
    events = [Event(type="Large", payload=b"x" * 50_000) for _ in range(10)]
    assert append(session, "large", events, expected_sequence_nr=0) == 10


def test_an_append_that_the_driver_resends_does_not_conflict_with_itself(
    session: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    execute = Session.execute

    def twice(self: Session, query: Any) -> Any:
        execute(self, query)
        return execute(self, query)

    monkeypatch.setattr(Session, "execute", twice)
    assert append(session, "twice", [_event()], expected_sequence_nr=0) == 1


def test_errors_of_the_driver_say_what_to_do(session: Session) -> None:
    with pytest.raises(SetupError, match="bridge init"):
        append(session, "c", [_event()], expected_sequence_nr=0, schema="nowhere")
    cut_off = session.cluster.connect(session.keyspace)
    cut_off.shutdown()
    with pytest.raises(UnavailableError):
        append(cut_off, "c", [_event()], expected_sequence_nr=0)


def test_a_uuid_is_stored_as_its_string(session: Session) -> None:
    pid = uuid4()
    append(session, pid, [_event()], expected_sequence_nr=0)
    assert _numbers(session, str(pid)) == [1]


def test_a_traced_append_stores_its_context(session: Session) -> None:
    with recorded_spans() as spans:
        append(session, "traced", [_event()], expected_sequence_nr=0)
    [row] = session.execute("SELECT metadata FROM bridge_events WHERE persistence_id = 'traced'")
    assert dict(row.metadata) == spans.appended()
