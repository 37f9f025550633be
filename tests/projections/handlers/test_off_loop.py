"""A plain function runs on a thread, and cannot use its transaction once it is cancelled."""

import asyncio
import threading

import pytest
from sqlalchemy import text
from sqlalchemy.orm import Session

from bridge.errors import OperatorError
from bridge.projections import Dispatcher, MemoryStore, SqlStore
from tests.projections.handlers.test_handlers import (
    ALL,
    BAD,
    INSERT,
    Model,
    _no_pauses,  # noqa: F401 - a fixture
    apply_plain,
    new_record,
    project,
)
from tests.projections.stores.databases import DATABASES, SERVERS, url_of
from tests.waiting import wait_until

TYPE = dict(new_record(1, 0).headers)["ce_type"].decode()


@pytest.fixture(params=DATABASES)
def model(request):
    return Model(url_of(request, request.param))


def _kinds(note):
    def with_connection(event, tx):  # noqa: ARG001 - a dispatcher goes by the name
        note(event)

    def with_session(event, _: Session):
        note(event)

    async def other():
        pass

    def dispatcher(function, *, mixed=False):
        found = Dispatcher()
        found.on(TYPE)(function)
        if mixed:
            found.on("Other")(other)
        return found

    return {
        "connection": {"handler": with_connection},
        "session": {"handler": with_session},
        "batch": {"handler": None, "batch_handler": lambda events, _: [*map(note, events)]},
        "dispatcher": {"handler": dispatcher(with_session)},
        "mixed": {"handler": dispatcher(with_connection, mixed=True)},
        "mixed with a session": {"handler": dispatcher(with_session, mixed=True)},
        "mixed without tx": {"handler": dispatcher(note, mixed=True)},
    }


@pytest.mark.parametrize("kind", ["memory", *_kinds(lambda: None)])
def test_no_plain_function_runs_in_the_event_loop(kind, tmp_path):
    loops = []

    def note(event):  # noqa: ARG001 - a dispatcher goes by the name
        loops.append(asyncio._get_running_loop())

    if kind == "memory":
        project(store=MemoryStore(), **_kinds(note)["connection"])
    else:
        project(store=SqlStore(f"sqlite:///{tmp_path}/model.db"), **_kinds(note)[kind])
    assert loops == [None] * len(ALL)


def test_a_hung_call_fails_its_event_and_writes_nothing_afterwards(model):
    released, errors = threading.Event(), []

    def handler(event, tx):
        apply_plain(event, tx)
        if event.sequence_nr == BAD:
            released.wait()
            try:
                tx.execute(INSERT, {"n": 99})
            except Exception as e:  # noqa: BLE001 - any refusal will do
                errors.append(e)

    try:
        with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*did not return within 1 s"):
            project(handler, SqlStore(model.url), timeout_s=1, attempts=1)
    finally:
        released.set()
    wait_until(lambda: errors, 30, "the abandoned call is refused")
    project(apply_plain, SqlStore(model.url))
    assert model.applied() == ALL


@pytest.mark.parametrize("model", SERVERS, indirect=True)
def test_a_statement_is_cancelled_at_the_time_limit(model):
    if model.on_mysql:  # SLEEP would notice that its client has gone
        slow = "SELECT BENCHMARK(1e10, MD5('a'))"
        running = "information_schema.processlist WHERE info LIKE 'SELECT B%%' AND db = DATABASE()"
    else:
        slow = "SELECT pg_sleep(600)"
        running = "pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()"

    def handler(event, tx):
        apply_plain(event, tx)
        if event.sequence_nr == BAD:
            tx.execute(text(slow))

    with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*did not return"):
        project(handler, SqlStore(model.url), timeout_s=1, attempts=1)
    wait_until(lambda: not model.run(f"SELECT 1 FROM {running}"), 30)
    assert model.applied() == ALL[: BAD - 1]
