"""`append` on object storage: the same promises as on SQL databases."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Barrier
from typing import Any
from uuid import uuid4

import pytest
from botocore.exceptions import ReadTimeoutError

from bridge.errors import ConfigError, UnavailableError
from bridge.writer import Event, InvalidEventError, SequenceConflictError
from bridge.writer.s3 import BYTES_MAX, EVENTS_MAX, append
from tests.contracts.journal_subject import Reading, keys
from tests.journals.requests import Send, intercepted, refused
from tests.journals.s3.subject import S3Subject
from tests.logs.capture import capture_logs
from tests.services.s3 import S3Server
from tests.tracing.recording import recorded_spans
from tests.waiting import wait_until


@pytest.fixture
def journal(object_storage: S3Server) -> Iterator[S3Subject]:
    with closing(S3Subject(object_storage)) as subject:
        yield subject


def test_events_are_stored_atomically_after_the_expected_one(journal: S3Subject) -> None:
    event = Event(type="É", payload=b"\xff\0", tags=["r", "b"], metadata={"k": "v"}, timestamp_ms=7)
    assert journal.append("a", [event, event], 0) == 2
    assert journal.append("a", 2) == 4
    assert journal.append("a", [], 4) == 4
    for expected in (0, 2, 3, 5):
        with pytest.raises(SequenceConflictError) as conflict:
            journal.append("a", 1, expected)
        assert (conflict.value.expected, conflict.value.found) == (expected, 4)
    first, *others = Reading(journal).poll()
    assert first[:6] == ("a", 1, b"\xff\0", ("r", "b"), 7, "É")
    assert (first.content_type, first.metadata) == ("application/octet-stream", (("k", "v"),))
    assert [row.sequence_nr for row in others] == [2, 3, 4]
    assert journal.connected().index(None, 9_999, 9).keys == [(1_000, "a", 2), (1_000, "a", 4)]


def test_the_example_of_the_guide_runs(s3: S3Server, monkeypatch: pytest.MonkeyPatch) -> None:
    guide = (Path(__file__).parents[2] / "docs" / "writing-events.md").read_text(encoding="utf-8")
    example = guide.partition("## Object storage")[2].partition("```python")[2].partition("```")[0]
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", s3.endpoint)
    with closing(S3Subject(s3)) as journal:
        here = example.replace("shop-events", journal.bucket)
        exec(here.replace('prefix="orders"', f"prefix={journal.prefix!r}"), {})
        # It uses the current time, and the server's clock has only whole seconds.
        assert keys(wait_until(Reading(journal).poll)) == [("order-1", 1)]


def test_an_invalid_append_is_refused(journal: S3Subject) -> None:
    for events in ([Event(type="", payload={})], [Event(type="T", payload=bytes(BYTES_MAX))]):
        with pytest.raises(InvalidEventError):
            journal.append("a", events)
    with pytest.raises(InvalidEventError, match="1,000 events"):
        journal.append("a", EVENTS_MAX + 1)
    client = journal.client
    for target, bucket, prefix in ((None, "b", "p"), (client, "b/c", "p"), (client, "b", "/p")):
        with pytest.raises(ConfigError):
            append(target, "a", [], expected_sequence_nr=0, bucket=bucket, prefix=prefix)
    assert journal.append("a", EVENTS_MAX, 0) == journal.append("a", []) == EVENTS_MAX


@pytest.mark.parametrize("count", [1, 3], ids=["the same events", "more events"])
def test_an_earlier_concurrent_append_is_a_conflict(journal: S3Subject, count: int) -> None:
    rivals = [count]

    def overtaken(send: Send, request: dict[str, Any]) -> Any:
        if rivals:
            journal.append("a", rivals.pop(), 0)
        return send(**request)

    with intercepted("PutObject", overtaken), pytest.raises(SequenceConflictError) as conflict:
        journal.append("a", 1, 0)
    assert (conflict.value.expected, conflict.value.found) == (0, count)


@pytest.mark.slow
@pytest.mark.timeout(600)  # SeaweedFS delays competing writes, two seconds at a time
def test_one_of_simultaneous_appends_succeeds(seaweedfs: S3Server) -> None:
    """Not on moto, whose conditional write is not atomic."""
    start = Barrier(8)

    def together(send: Send, request: dict[str, Any]) -> Any:
        if "/events/" in request["Key"]:
            start.wait(120)
        return send(**request)

    with closing(S3Subject(seaweedfs)) as journal, ThreadPoolExecutor(8) as threads:
        stored: list[bytes] = []
        with intercepted("PutObject", together):
            for _ in range(30):
                rivals = [[Event(type="T", payload=b"%d" % n)] * n for n in range(1, 9)]
                tries = [threads.submit(journal.append, "a", one, len(stored)) for one in rivals]
                lost = [isinstance(one.exception(), SequenceConflictError) for one in tries]
                assert lost.count(False) == 1
                count = tries[lost.index(False)].result() - len(stored)
                stored += [b"%d" % count] * count
        assert [row.payload for row in Reading(journal).poll()] == stored


def test_an_append_without_a_response_is_published_and_not_stored_twice(journal: S3Subject) -> None:
    def unanswered(send: Send, request: dict[str, Any]) -> None:
        send(**request)
        raise ReadTimeoutError(endpoint_url="here")

    with intercepted("PutObject", unanswered), pytest.raises(UnavailableError, match="again"):
        journal.append("a", 1, 0)
    with pytest.raises(SequenceConflictError):
        journal.append("a", 1, 0)
    assert keys(Reading(journal).poll()) == [("a", 1)]


def test_an_attempt_whose_response_was_lost_is_no_conflict(journal: S3Subject) -> None:
    with intercepted("PutObject", lambda send, request: (send(**request), send(**request))):
        assert journal.append("a", 2, 0) == 2


def test_an_aborted_concurrent_append_is_no_conflict(journal: S3Subject) -> None:
    with refused("PutObject", "ConditionalRequestConflict"), pytest.raises(UnavailableError):
        journal.append("a", 1, 0)
    assert journal.append("a", 1, 0) == 1


def test_an_append_has_succeeded_though_the_index_refuses_it(journal: S3Subject) -> None:
    with refused("PutObject", "SlowDown", "/index/"), capture_logs() as logs:
        assert journal.append("a", 1, 0) == 1
    assert [log["event"] for log in logs] == ["append_not_indexed"]
    assert keys(Reading(journal).poll()) == [("a", 1)]


def test_a_uuid_is_stored_as_its_string(journal: S3Subject) -> None:
    pid = uuid4()
    journal.append(pid, 1, 0)
    assert keys(Reading(journal).poll()) == [(str(pid), 1)]


def test_a_traced_append_stores_its_context(journal: S3Subject) -> None:
    with recorded_spans() as spans:
        journal.append("a", 1)
    [row] = Reading(journal).poll()
    assert dict(row.metadata) == spans.appended()
