"""Handlers that hang, meet an outage or run concurrently, on an applier without a broker."""

import asyncio
import random
import threading
import time
from collections import Counter
from contextlib import suppress

import pytest
from sqlalchemy import make_url
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.core.model.backoff import Backoff
from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.errors import ConfigError, OperatorError, UnavailableError
from bridge.projections import MemoryStore, OutageError, Projection, SqlStore
from bridge.projections.handlers.delivery import Deliverer, HandlerFailedError
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import ConflictError, opened
from bridge.records.inbound import decode
from tests.contracts.store_control import START, TAGS
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import (
    ALL,
    BAD,
    TOPIC,
    Model,
    apply,
    new_applier,
    new_record,
    project,
    then,
)
from tests.projections.stores.databases import DATABASES, SERVERS, url_of
from tests.projections.worker.test_dead_letters import _record

_KEY = PartitionKey("totals", TOPIC, 0)


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch):
    monkeypatch.setattr(
        "bridge.projections.worker.applier.RETRY_PAUSE", Backoff(first_ms=1, max_ms=1)
    )


@pytest.fixture(params=DATABASES)
def model(request):
    return Model(url_of(request, request.param))


def _feed(projection, names, applier=None):
    async def work():
        records = [_record(offset, name) for offset, name in enumerate(names)]
        async with opened(projection.store):
            while (claim := await projection.store.claim(_KEY, "id", 0)).next_offset < len(names):
                await applier.apply(claim, records[claim.next_offset :])

    applier = applier or new_applier(projection)
    asyncio.run(work())


# --- the time limit ----------------------------------------------------------------------------


@pytest.mark.parametrize("where", ["in a call", "in a statement"])
@pytest.mark.sampled
def test_a_hung_handler_fails_its_event(model, where, monkeypatch):
    monkeypatch.setattr("bridge.projections.stores.sql.CLAIM_WAIT_S", 60)  # MariaDB sleeps on
    sleep = "SELECT SLEEP(1)" if model.on_mysql else "SELECT pg_sleep(600)"

    async def hang(tx):
        in_database = where == "in a statement" and not model.url.startswith("sqlite")
        await (tx.exec_driver_sql(sleep) if in_database else asyncio.Event().wait())

    with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*did not return within 0.5 s"):
        project(then(hang), SqlStore(model.url), timeout_s=0.5)
    assert model.applied() == ALL[: BAD - 1]
    project(apply, SqlStore(model.url))
    assert model.applied() == ALL


@pytest.mark.parametrize("model", SERVERS, indirect=True)
def test_without_a_limit_a_hung_call_fails_once_its_transaction_has_ended(model):
    hang = then(lambda _: asyncio.Event().wait())
    model.assert_stops_at_the_bad_event(hang, "idle for more than 2 s", max_idle_s=2)


@pytest.mark.parametrize("model", SERVERS, indirect=True)
def test_a_long_call_that_is_not_idle_runs_on(model):
    sleep = "SELECT SLEEP(3)" if model.on_mysql else "SELECT pg_sleep(3)"
    project(then(lambda tx: tx.exec_driver_sql(sleep)), SqlStore(model.url, max_idle_s=2))
    assert model.applied() == ALL


def test_the_limit_is_for_each_call():
    """Calls are counted by the loop's clock, which this handler advances."""
    ahead_s, seen = [0.0], []

    async def handler(event):
        loop = asyncio.get_running_loop()
        loop.time = lambda: time.monotonic() + ahead_s[0]
        for _ in range(4 if event.sequence_nr < 20 else 20):
            ahead_s[0] += 100
            await asyncio.sleep(0.001)
        seen.append(event.sequence_nr)

    options = {"timeout_s": 1_000, "attempts": 1}
    projection = Projection(
        "totals", ["orders"], handler, MemoryStore(), "at_least_once", **options
    )

    async def deliver():
        events = [decode(new_record(number, 0), "orders") for number in range(1, 22)]
        await Deliverer(projection).deliver(events, None)

    with pytest.raises(HandlerFailedError) as failed:
        asyncio.run(deliver())
    assert isinstance(failed.value.error, TimeoutError)
    assert seen == list(range(1, 20))


@pytest.mark.parametrize(("options", "reported"), [({}, [1]), ({"timeout_s": None}, [])])
def test_a_slow_call_is_reported_unless_the_limit_is_turned_off(options, reported):
    ahead_s, slow = [0], []

    async def handler(_):
        asyncio.get_running_loop().time = lambda: time.monotonic() + ahead_s[0]
        for _ in range(10):
            ahead_s[0] += 100
            await asyncio.sleep(0.001)

    projection = Projection("t", ["orders"], handler, MemoryStore(), "at_least_once", **options)

    async def deliver():
        deliverer = Deliverer(projection, on_slow=lambda event: slow.append(event.sequence_nr))
        await deliverer.deliver([decode(new_record(1, 0), "orders")], None)

    asyncio.run(deliver())
    assert slow == reported


def test_a_hung_thread_is_left_behind():
    released, seen = threading.Event(), []

    def handler(event):
        if event.persistence_id == "a":
            released.wait()
        seen.append(event.persistence_id)

    options = {"delivery": "at_least_once", "on_error": "dead_letter", "attempts": 1}
    projection = Projection("totals", ["orders"], handler, MemoryStore(), timeout_s=0.5, **options)
    try:
        _feed(projection, ["a1", "b1"])
        assert seen == ["b"]
    finally:
        released.set()
    [(letter, _)] = asyncio.run(projection.store.control.waiting("totals"))
    assert "did not return" in letter.error


def test_a_slow_or_hung_handler_is_an_error_until_its_event_is_applied():
    errors = []

    async def handler(_):
        errors.append(applier.error)
        while len(errors) == 1 and applier.error is None:
            await asyncio.sleep(0.005)
        if len(errors) == 1:
            errors.append(applier.error)
            await asyncio.Event().wait()

    projection = Projection(
        "totals", ["orders"], handler, MemoryStore(), "at_least_once", timeout_s=0.5
    )
    applier = new_applier(projection)
    with capture_logs() as logs:
        _feed(projection, ["a1"], applier)
    at_first, slow, hung = errors
    assert at_first is applier.error is None
    assert "event 'a'/1 takes longer than 0.05 s" in slow.what
    assert "event 'a'/1 (topic shop.orders, partition 0, offset 0): the handler did" in hung.what
    assert [line["event"] for line in logs][:3] == [
        "handler_slow",
        "failure_details",
        "event_failed",
    ]


def test_without_a_limit_a_slow_call_is_reported_and_runs_on():
    ahead_s, errors = [0.0], []

    async def handler(_):
        asyncio.get_running_loop().time = lambda: time.monotonic() + ahead_s[0]
        for _ in range(10):
            ahead_s[0] += 1_000
            await asyncio.sleep(0.001)
        errors.append(applier.error)

    projection = Projection("totals", ["orders"], handler, MemoryStore(), "at_least_once")
    applier = new_applier(projection)
    with capture_logs() as logs:
        _feed(projection, ["a1"], applier)
    [slow] = errors
    assert "event 'a'/1 takes longer than 30 s" in slow.what
    assert [line["event"] for line in logs] == ["handler_slow"]


# --- outages and the hook ----------------------------------------------------------------------


def _wrapped():
    error = LookupError()
    error.__cause__ = OutageError()
    return error


@pytest.mark.parametrize("outage", [OutageError(), _wrapped(), ExceptionGroup("", [OutageError()])])
@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
def test_an_outage_uses_no_attempt_and_makes_no_dead_letter(outage, delivery):
    store, calls, meanwhile = MemoryStore(), Counter(), []

    async def handler(event, *_):
        calls[event.sequence_nr] += 1
        if event.sequence_nr == 3 and calls[3] <= 10:
            raise outage
        if event.sequence_nr == 3:
            meanwhile.extend([applier.error.code, await store.control.failures("totals")])

    options = {"delivery": delivery, "on_error": "dead_letter", "attempts": 1}
    projection = Projection("totals", ["orders"], handler, store, **options)
    applier = new_applier(projection)
    _feed(projection, ["a1", "a2", "a3", "a4"], applier)
    code, [failure] = meanwhile
    assert (code, failure.event.sequence_nr, calls[4]) == ("handler-unavailable", 3, 1)
    assert asyncio.run(store.control.waiting("totals")) == []
    assert applier.error is None


@pytest.mark.parametrize("kind", ["plain", "async", "broken"])
def test_the_hook_gets_each_exception_with_its_event(kind):
    raised, reported = [OutageError(), ValueError("secret"), KeyError()], []

    def handler(event, _):
        if event.sequence_nr == 2 and len(reported) < len(raised):
            raise raised[len(reported)]

    def plain(error, event):
        reported.append((error, event.sequence_nr))
        if kind == "broken":
            raise ZeroDivisionError

    async def asynchronous(error, event):
        plain(error, event)

    hook = asynchronous if kind == "async" else plain
    with capture_logs() as logs:
        _feed(
            Projection("totals", ["orders"], handler, MemoryStore(), on_failure=hook), ["a1", "a2"]
        )
    assert reported == [(error, 2) for error in raised]
    assert sum(line["event"] == "on_failure_failed" for line in logs) == 3 * (kind == "broken")


def test_only_the_debug_level_shows_why_an_event_became_a_dead_letter(caplog):
    def handler(event, _):
        raise ValueError(f"no rate for {event.persistence_id}")

    options = {"on_error": "dead_letter", "attempts": 1}
    projection = Projection("totals", ["orders"], handler, MemoryStore(), **options)
    repairs, shown = Repairs(projection, "ada"), []
    for level, entity in (("INFO", "a"), ("DEBUG", "b")):
        caplog.set_level(level, "bridge")
        _feed(projection, ["a1", "b1"][: len(shown) + 1])
        asyncio.run(repairs.retry(EntityKey("/shop/orders", entity.encode())))
        shown.append(caplog.text.count(f"ValueError: no rate for {entity}"))
    assert shown == [0, 2]


# --- concurrency -------------------------------------------------------------------------------


def _concurrent(handler, concurrency, **options):
    return Projection(
        "totals",
        ["orders"],
        handler,
        MemoryStore(),
        "at_least_once",
        concurrency=concurrency,
        **options,
    )


@pytest.mark.parametrize("is_async", [True, False])
def test_so_many_calls_run_at_once(is_async):
    in_loop, on_threads, most, running = asyncio.Barrier(8), threading.Barrier(8), [], set()

    async def asynchronous(event):
        running.add(event.offset)
        most.append(len(running))
        await in_loop.wait()
        running.remove(event.offset)

    def plain(_):
        most.append(on_threads.wait(60) + 1)

    _feed(
        _concurrent(asynchronous if is_async else plain, 8), [f"{e}1" for e in "abcdefghijklmnop"]
    )
    assert (len(most), max(most)) == (16, 8)


@pytest.mark.parametrize("seed", range(20))
def test_each_entity_keeps_its_order_through_failures(seed):
    rng, numbers, applied, running = random.Random(seed), Counter(), Counter(), set()
    names = [f"{e}{numbers.update(e) or numbers[e]}" for e in rng.choices("aaabcdefg", k=60)]

    async def handler(event):
        entity, stored = event.persistence_id, await projection.store.stored("totals")
        assert entity not in running
        assert event.sequence_nr <= applied[entity] + 1
        assert all(applied[n[0]] >= int(n[1:]) for n in names[: stored[TOPIC, 0].next_offset])
        running.add(entity)
        for _ in range(rng.randrange(10)):
            await asyncio.sleep(0)
        running.remove(entity)
        if rng.random() < 0.1:
            raise rng.choice([ValueError, OutageError])
        applied[entity] = max(applied[entity], event.sequence_nr)

    errors = []
    projection = _concurrent(handler, 4, attempts=100, on_failure=lambda e, _: errors.append(e))
    _feed(projection, names)
    assert applied == numbers
    assert not [error for error in errors if isinstance(error, AssertionError)]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"concurrency": 2}, "needs a handler with delivery=at_least_once"),
        ({"concurrency": 0}, "1 or more"),
        ({"timeout_s": 0}, "None sets no limit"),
        ({"on_failure": lambda _: None}, r"called with \(error, event\)"),
    ],
)
def test_wrong_settings_are_refused(options, message):
    with pytest.raises(ConfigError, match=message):
        Projection("totals", ["orders"], apply, MemoryStore(), **options)


# --- a reset -----------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["memory", *DATABASES])
def test_a_reset_waits_for_an_at_least_once_batch(request, kind):
    steps, inside, go_on = [], asyncio.Event(), asyncio.Event()
    if kind == "memory":
        workers = operators = MemoryStore()
    else:
        model = Model(url_of(request, kind))
        workers, operators = SqlStore(model.url, max_idle_s=1), SqlStore(model.url)

    async def handler(event):
        inside.set()
        await go_on.wait()
        if kind != "memory":  # the lock keeps no writer of the database out
            await asyncio.to_thread(model.run, "INSERT INTO applied VALUES (1)")
        steps.append(event.sequence_nr)

    def projection(store):
        on_reset = lambda _: steps.append("reset")  # noqa: E731
        return Projection("totals", ["orders"], handler, store, "at_least_once", on_reset=on_reset)

    async def work():
        async with opened(workers), opened(operators):
            applier, claim = new_applier(projection(workers)), await workers.claim(_KEY, "id", 0)
            applying = asyncio.create_task(applier.apply(claim, [new_record(1, 0)]))
            await inside.wait()
            reset = asyncio.create_task(Repairs(projection(operators), "ada").reset(TAGS, START))
            with suppress(TimeoutError):  # its chance to overtake, also after max_idle_s
                await asyncio.wait_for(asyncio.shield(reset), 1.5)
            go_on.set()
            await asyncio.gather(applying, reset)
            assert await applier.apply(claim, [new_record(2, 0)]) is None

    asyncio.run(work())
    assert steps == [1, "reset"]


@pytest.mark.parametrize("driver", ["postgresql+psycopg", "postgresql+asyncpg"])
@pytest.mark.servers
def test_an_at_least_once_handler_may_use_the_only_connection_of_its_engine(request, driver):
    model = Model(url_of(request, "postgres"))
    url = make_url(model.url).set(drivername=driver)
    engine = create_async_engine(url, pool_size=1, max_overflow=0, pool_timeout=2)

    async def handler(event):
        async with engine.begin() as connection:
            await connection.exec_driver_sql(f"INSERT INTO applied VALUES ({event.sequence_nr})")

    async def work():
        projection = Projection(
            "totals", ["orders"], handler, SqlStore(engine), "at_least_once", attempts=1
        )
        async with opened(projection.store):
            claim = await projection.store.claim(_KEY, "id", 0)
            claim = await new_applier(projection).apply(claim, [new_record(1, 0)])
        await engine.dispose()
        return claim.next_offset

    assert asyncio.run(work()) == 1


@pytest.mark.parametrize(
    ("error", "code"),
    [(OutageError, "handler-unavailable"), (ConflictError("lost", ""), "database-unavailable")],
)
def test_a_retry_of_dead_letters_ends_while_it_cannot_succeed(error, code):
    errors = [ValueError]

    async def handler(_event, _tx):
        raise errors[-1]

    options = {"on_error": "dead_letter", "attempts": 1}
    projection = Projection("totals", ["orders"], handler, MemoryStore(), **options)
    _feed(projection, ["a1"])
    errors.append(error)
    with pytest.raises(UnavailableError) as raised:
        asyncio.run(Repairs(projection, "ada").retry(EntityKey("/shop/orders", b"a")))
    assert raised.value.code == code
