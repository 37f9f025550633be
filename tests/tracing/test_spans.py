"""The spans of appends and handlers, on SQLite."""

import asyncio
import json
import os
import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
from opentelemetry import baggage, context
from opentelemetry.trace import SpanKind, StatusCode
from sqlalchemy import NullPool, create_engine
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from bridge.projections import Dispatcher, MemoryStore, Projection, SqlStore
from bridge.testing import ProjectionTester, create_journal, make_events
from bridge.writer import Event, SequenceConflictError, append, append_async, read_events
from tests.tracing.recording import TRACEPARENT, recorded_spans, traceparent

_PLACED = Event(type="Placed", payload={})
_TRACED = Event(type="Placed", payload={}, metadata={"traceparent": TRACEPARENT})


@pytest.fixture
def engine(tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db", poolclass=NullPool)
    create_journal(engine)
    return engine


def _append(engine, *events, expected=None):
    with engine.begin() as connection:
        append(connection, "a", events, expected_sequence_nr=expected)


def _metadata(engine):
    with engine.begin() as connection:
        return [dict(event.metadata) for event in read_events(connection, "a")]


def _stored(engine):
    events = (Event(type="Placed", payload={}, metadata=one) for one in _metadata(engine))
    return make_events("a", *events)


def _apply(events, **options):
    unused = SqlStore(create_async_engine("sqlite+aiosqlite:///unused.db"))
    with ProjectionTester(Projection("totals", ["x"], store=unused, **options)) as tester:
        tester.apply(events)


@pytest.mark.parametrize(
    "style", ["plain", "async", "awaitable", "session", "dispatcher", "thread", "batch"]
)
def test_request_and_handler_are_in_one_trace(spans, engine, style):
    async def handle(_event, _tx):
        spans.work()

    def in_session(_event, _tx: Session):
        spans.work()

    dispatcher = Dispatcher()
    dispatcher.on("Placed")(spans.work)
    options = {
        "plain": {"handler": spans.work},
        "async": {"handler": handle},
        "awaitable": {"handler": lambda event, _: handle(event, None)},
        "session": {"handler": in_session},
        "dispatcher": {"handler": dispatcher},
        "thread": {"handler": spans.work, "delivery": "at_least_once"},
        "batch": {"batch_handler": spans.work},
    }
    with spans.start("request"):
        _append(engine, _PLACED)
    _apply(_stored(engine), **options[style])
    assert spans.ancestors("work") == ["request", "append", "process test.events", "work"]
    assert all(span.status.is_unset for span in spans.named(""))


def test_an_async_append_stores_its_context(spans, engine):
    async def request():
        url = engine.url.set(drivername="sqlite+aiosqlite")
        async with create_async_engine(url, poolclass=NullPool).begin() as connection:
            with spans.start("request"):
                await append_async(connection, "a", [_PLACED], expected_sequence_nr=0)

    asyncio.run(request())
    assert spans.ancestors("append") == ["request", "append"]
    assert _metadata(engine) == [spans.appended()]


def test_the_spans_follow_the_conventions(spans, engine):
    _append(engine, _PLACED, _PLACED)
    _apply(_stored(engine)[1:], handler=spans.work)
    [sent], [processed] = spans.named("append"), spans.named("process")
    assert (sent.kind, processed.kind) == (SpanKind.PRODUCER, SpanKind.CONSUMER)
    common = {"messaging.system": "kafka", "messaging.kafka.message.key": "a"}
    assert sent.attributes == common | {
        "messaging.operation.name": "append",
        "messaging.operation.type": "send",
        "messaging.batch.message_count": 2,
    }
    assert processed.attributes == common | {
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": "test.events",
        "messaging.destination.partition.id": "0",
        "messaging.message.id": "a/2",
        "messaging.kafka.offset": 1,
        "bridge.projection": "totals",
    }


def test_a_tombstone_is_marked(spans):
    _apply([replace(make_events("a", _PLACED)[0], deleted=True)], handler=spans.work)
    assert spans.named("process")[0].attributes["messaging.kafka.message.tombstone"] is True


def test_a_batch_links_to_each_append(spans, engine):
    _append(engine, _PLACED)
    _append(engine, _PLACED)
    _apply(_stored(engine), batch_handler=spans.work)
    [batch] = spans.named("process")
    assert (batch.parent, batch.attributes["messaging.batch.message_count"]) == (None, 2)
    assert [{"traceparent": traceparent(one.context)} for one in batch.links] == _metadata(engine)
    assert [one.attributes["messaging.message.id"] for one in batch.links] == ["a/1", "a/2"]


def test_concurrent_calls_keep_their_own_traces(spans):
    both = asyncio.Barrier(2)

    async def handle(event):
        await both.wait()
        with spans.start(event.persistence_id):
            pass

    events = make_events("traced", _TRACED) + make_events("untraced", _PLACED)
    _apply(events, handler=handle, delivery="at_least_once", concurrency=2)
    assert traceparent(spans.named("traced")[0].context)[:35] == TRACEPARENT[:35]
    assert spans.ancestors("untraced") == ["process test.events", "untraced"]


def test_a_replayed_event_or_an_invalid_context_starts_a_trace(spans):
    invalid = Event(type="Placed", payload={}, metadata={"traceparent": "00-zz"})
    _apply(make_events("a", _TRACED, replayed=True) + make_events("b", invalid), handler=spans.work)
    found = [(span.parent, len(span.links)) for span in spans.named("process")]
    assert found == [(None, 1), (None, 0)]


def test_an_own_context_is_kept_and_baggage_is_not_stored(spans, engine):
    token = context.attach(baggage.set_baggage("user", "ada"))
    try:
        _append(engine, _TRACED, _PLACED)
    finally:
        context.detach(token)
    assert _metadata(engine) == [_TRACED.metadata, spans.appended()]
    assert [traceparent(one.context) for one in spans.named("append")[0].links] == [TRACEPARENT]
    assert _PLACED.metadata == {}


def test_a_failure_is_recorded_without_its_message(spans, engine):
    with pytest.raises(SequenceConflictError):
        _append(engine, _PLACED, expected=7)
    with pytest.raises(KeyError):
        _apply(make_events("a", _PLACED), handler=lambda *_: {}["s3cr3t"])
    assert [(one.status.status_code, one.attributes["error.type"]) for one in spans.named("")] == [
        (StatusCode.ERROR, "bridge.writer.errors.SequenceConflictError"),
        (StatusCode.ERROR, "KeyError"),
    ]
    assert "s3cr3t" not in spans.named("process")[0].to_json()


def test_there_is_no_span_without_events_or_after_uninstrument(engine):
    with recorded_spans() as spans:
        _append(engine)
        projection = Projection("totals", ["x"], spans.work, MemoryStore(), on_reset=lambda _: None)
        with ProjectionTester(projection) as tester:
            tester.reset()
    _append(engine, _PLACED)
    _apply(_stored(engine), handler=lambda *_: None)
    assert (spans.named(""), _metadata(engine)) == ([], [{}])


_APPLICATION = """
import sys
assert "bridge.opentelemetry" in sys.modules and "sqlalchemy" not in sys.modules
from sqlalchemy import create_engine
from bridge.writer import Event, append
with create_engine(sys.argv[1]).begin() as connection:
    append(connection, "a", [Event(type="Placed", payload={})], expected_sequence_nr=None)
"""


def test_opentelemetry_instrument_changes_rows_only_with_the_variable(engine, tmp_path):
    # An editable installation has the entry points of the time at which it was installed.
    root = Path(__file__).parents[2]
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    [(group, entries)] = project["entry-points"].items()
    (installed := tmp_path / "journal_bridge-1.dist-info").mkdir()
    (installed / "METADATA").write_text("Name: journal-bridge\nVersion: 1\n")
    (installed / "entry_points.txt").write_text(f"[{group}]\nbridge = {entries['bridge']}\n")

    def run(**variables):
        launcher = Path(sys.executable).with_name("opentelemetry-instrument")
        variables |= {
            "PYTHONPATH": f"{tmp_path}{os.pathsep}{root}",
            "OTEL_TRACES_EXPORTER": "console",
            "OTEL_METRICS_EXPORTER": "none",
            "OTEL_LOGS_EXPORTER": "none",
        }
        command = [launcher, sys.executable, "-c", _APPLICATION, str(engine.url)]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    assert run() == ""
    span = json.loads(run(OTEL_PYTHON_BRIDGE_ENABLED="true"))
    without, traced = _metadata(engine)
    assert without == {}
    assert span["context"]["span_id"].removeprefix("0x") in traced["traceparent"]
