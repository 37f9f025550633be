"""Handlers that use Django's ORM commit with the offset, or not at all."""

import asyncio
import threading
from contextlib import suppress

import pytest
from asgiref.sync import sync_to_async
from django.db import (
    DatabaseError,
    Error,
    IntegrityError,
    connection,
    connections,
    router,
    transaction,
)
from django.db.models import F, Sum

from bridge.core.projection.offsets import PartitionKey
from bridge.django import DjangoStore, connection_thread
from bridge.django.testing import apply_events
from bridge.errors import ConfigError, OperatorError
from bridge.projections import Dispatcher, Event, Projection
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import HandlerMisuseError, opened
from bridge.projections.stores.control import entity_of
from bridge.testing import make_events
from bridge.writer import Event as Written
from tests.django.conftest import DATABASES
from tests.django.models import Applied, Total
from tests.django.settings import database_settings
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import (
    ALL,
    BAD,
    TOPIC,
    new_applier,
    new_record,
    project,
)
from tests.projections.stores.databases import run_sql, terminate
from tests.projections.stores.test_read_locks import (
    application,
    beside_a_transaction,
    meeting,
    side_by_side,
)
from tests.projections.stores.test_tenants import Tenant, work_beside_a_peer
from tests.tiers import slow
from tests.waiting import wait_until

pytestmark = pytest.mark.usefixtures("migrated")

on_sqlite = pytest.mark.parametrize("url", DATABASES[:1], indirect=True)
on_postgres = pytest.mark.parametrize("url", DATABASES[1:2], indirect=True)
on_servers = pytest.mark.parametrize("url", DATABASES[1:], indirect=True)
on_mysql = pytest.mark.parametrize("url", DATABASES[2:], indirect=True)

TYPE = dict(new_record(1, 0).headers)["ce_type"].decode()


def apply(event, _tx=None):
    Applied.objects.create(number=event.sequence_nr)


def applied():
    return sorted(Applied.objects.values_list("number", flat=True))


def sql(statement):
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone() if cursor.description else None


def session_id():
    function = "pg_backend_pid" if connection.vendor == "postgresql" else "CONNECTION_ID"
    return sql(f"SELECT {function}()")[0]


def then(action, *, once=False):
    """Return a handler that does something more at one event, and the list of those calls."""
    calls = []

    def handler(event, _tx=None):
        apply(event)
        if event.sequence_nr == BAD:
            calls.append(event)
            if len(calls) == 1 or not once:
                action()

    return handler, calls


def assert_stops(action, why):
    with pytest.raises(OperatorError, match=rf"event 'anna'/{BAD} .*({why})"):
        project(then(action)[0], DjangoStore())
    assert applied() == ALL[: BAD - 1]
    assert sql("SELECT next_offset FROM bridge_projection_offsets") == (BAD - 1,)
    project(apply, DjangoStore())
    assert applied() == ALL


def test_the_orm_behaves_as_in_an_atomic_block(url):
    Total.objects.create(name="all")
    seen = []

    def committed(number):
        seen.append((number, run_sql(url, "SELECT count(*) FROM django_applied")[0][0]))
        Total.objects.create(name=str(number))

    def handler(event, tx):
        assert tx is transaction.get_connection()
        total = Total.objects.select_for_update().get(name__regex="^a")
        total.events += 1
        total.save()
        with suppress(IntegrityError), transaction.atomic():
            transaction.on_commit(lambda: seen.append("rolled back"))
            apply(event)
            Total.objects.create(name="all")
        transaction.on_commit(lambda: committed(event.sequence_nr))
        failing(event)

    failing, _ = then(lambda: 1 / 0, once=True)
    project(handler, DjangoStore())
    assert applied() == ALL
    assert Total.objects.get(name="all").events == len(ALL)
    assert [number for number, _ in seen] == ALL
    assert all(rows >= number for number, rows in seen)
    assert Total.objects.count() == len(ALL) + 1
    wait_until(lambda: "bridge-django" not in [thread.name for thread in threading.enumerate()])


def _catch_an_error():
    Total.objects.create(name="twice")
    with suppress(IntegrityError):
        Total.objects.create(name="twice")


def _commit_in_sql():
    with suppress(DatabaseError, HandlerMisuseError):
        sql("COMMIT")


MISTAKES = {
    "raises": (lambda: 1 / 0, "ZeroDivisionError at test_store.py"),
    "catches an error": (_catch_an_error, r"inside transaction.atomic\(\)"),
    "set_rollback": (lambda: transaction.set_rollback(True), "set_rollback"),
    "commits": (transaction.commit, "TransactionManagementError"),
    "commits in SQL": (_commit_in_sql, "committed"),
    "commits through the driver": (lambda: connection.connection.commit(), "committed"),  # noqa: PLW0108
    "rolls back in SQL": (lambda: sql("ROLLBACK"), "rolled back"),
    "closes": (lambda: connection.close(), "closed Django's connection"),  # noqa: PLW0108
    "violates a foreign key": (
        lambda: Applied.objects.create(number=0, total_id="none"),
        "IntegrityError",
    ),
}


@pytest.mark.sampled
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_stops_at_its_event(mistake):
    assert_stops(*MISTAKES[mistake])


@on_mysql
def test_truncate_is_refused_on_mysql():
    assert_stops(lambda: sql("TRUNCATE django_applied"), "TRUNCATE")


@on_sqlite
def test_a_write_to_another_database_is_refused_until_the_commit(url, use, tmp_path):
    other = database_settings(f"sqlite:///{tmp_path}/other.db")
    use(default=database_settings(url), other=other)
    with transaction.get_connection("other").schema_editor() as editor:
        editor.create_model(Total)
    others = Total.objects.using("other")

    def write():
        others.create(name=str(others.count()))

    assert_stops(write, "wrote to database 'other'")
    assert others.count() == 0
    project(then(lambda: transaction.on_commit(write))[0], DjangoStore(), partitions=2)
    assert others.count() == 1


@on_sqlite
def test_on_commit_waits_for_the_batch_whichever_database_it_names(url, use, tmp_path):
    use(default=database_settings(url), other=database_settings(f"sqlite:///{tmp_path}/other.db"))
    failing, _ = then(lambda: 1 / 0, once=True)
    done = []

    def handler(event, _tx):
        transaction.on_commit(lambda: done.append(event.sequence_nr), using="other")
        failing(event)

    project(handler, DjangoStore())
    assert done == ALL


@on_sqlite
def test_a_failed_on_commit_function_is_logged_and_repeats_no_event(caplog):
    done = []

    def handler(event, _tx):
        apply(event)
        transaction.on_commit(lambda: done.append(1 / (event.sequence_nr - BAD)))

    project(handler, DjangoStore())
    assert (applied(), len(done)) == (ALL, len(ALL) - 1)
    assert "ZeroDivisionError at test_store.py" in caplog.text


@on_sqlite
@pytest.mark.parametrize("takes_tx", [False, True])
def test_a_dispatcher_runs_in_the_transaction(takes_tx):
    handler, calls = then(lambda: 1 / 0, once=True)
    dispatcher = Dispatcher()
    dispatcher.on(TYPE)((lambda event, tx: handler(event, tx)) if takes_tx else handler)  # noqa: PLW0108
    project(dispatcher, DjangoStore())
    assert (applied(), len(calls)) == (ALL, 2)


@on_sqlite
@pytest.mark.parametrize("kind", ["dispatched", "returned"])
def test_an_async_function_is_refused(kind):
    async def write(event: Event):
        await Applied.objects.acreate(number=event.sequence_nr)

    dispatcher = Dispatcher()
    dispatcher.on(TYPE)(write)
    handler = dispatcher if kind == "dispatched" else lambda event, _tx: write(event)
    with pytest.raises(OperatorError, match="write it as a plain function"):
        project(handler, DjangoStore())
    assert applied() == []


def test_batches_dead_letters_and_a_reset():
    broken, committed = [True], []

    def batch(events, _tx):
        Applied.objects.bulk_create(Applied(number=event.sequence_nr) for event in events)
        transaction.on_commit(lambda: committed.extend(event.sequence_nr for event in events))
        assert not broken or all(event.sequence_nr != BAD for event in events)

    options = {"batch_handler": batch, "on_error": "dead_letter"}
    project(None, DjangoStore(), **options)
    assert applied() == committed == ALL[: BAD - 1]
    broken.clear()
    options["on_reset"] = lambda _tx: Applied.objects.all().delete()
    projection = Projection("totals", ["orders"], store=DjangoStore(), **options)

    async def repair(work):
        async with opened(projection.store):
            await work(Repairs(projection, "anna"))

    async def retry(repairs):
        (waiting,) = await repairs.control.waiting("totals")
        await repairs.retry(entity_of(waiting.first.event))

    asyncio.run(repair(retry))
    assert applied() == committed == ALL
    asyncio.run(repair(lambda repairs: repairs.reset({"orders": []}, {})))
    assert applied() == []


@on_servers
@pytest.mark.sampled
@pytest.mark.parametrize("is_caught", [False, True])
def test_a_lost_connection_uses_no_attempt(url, is_caught):
    def lose():
        terminate(url, session_id())
        with suppress(*[DatabaseError] * is_caught), transaction.atomic():
            sql("SELECT 1")
        Applied.objects.count()

    handler, calls = then(lose, once=True)
    project(handler, DjangoStore(), attempts=1)
    assert applied() == ALL
    assert len(calls) == 2


@on_servers
@pytest.mark.parametrize("parallel", [False, True])
def test_two_workers_lose_no_update_and_no_attempt(parallel):
    Total.objects.create(name="all")
    both_have_read, met = threading.Barrier(2 if parallel else 1, timeout=60), set()

    def handler(event, _tx):
        total = Total.objects.get()
        if event.partition not in met:
            met.add(event.partition)
            both_have_read.wait()
        total.events += 1
        total.save()

    async def work(partition):
        async with DjangoStore(isolation_level="SERIALIZABLE" if parallel else None) as store:
            options = {"attempts": 1, "parallel": parallel}
            applier = new_applier(Projection("totals", ["orders"], handler, store, **options))
            key = PartitionKey("totals", TOPIC, partition)
            while rest := ALL[(claim := await store.claim(key, "id", 0)).next_offset :]:
                await applier.apply(claim, [new_record(n, partition) for n in rest])

    async def both():
        await asyncio.gather(work(0), work(1))

    asyncio.run(both())
    assert Total.objects.get().events == 2 * len(ALL)


@pytest.mark.parametrize("url", [DATABASES[1], *slow("sqlite", "mariadb")], indirect=True)
def test_a_hung_handler_holds_no_lock_and_never_commits():
    released, outcome = threading.Event(), []

    def hang():
        released.wait(120)
        try:
            Applied.objects.create(number=0)
        except Error as e:
            outcome.append(str(e))

    handler, _ = then(hang, once=True)
    try:
        project(handler, DjangoStore(max_idle_s=600), timeout_s=1.5)
        assert (applied(), outcome) == (ALL, [])
    finally:
        released.set()
    assert "cancelled" in wait_until(lambda: outcome)[0]
    assert applied() == ALL


@pytest.mark.slow
def test_a_statement_that_hangs_is_ended():
    endless = {
        "sqlite": "WITH r AS (SELECT 1 UNION ALL SELECT 1 FROM r) SELECT count(*) FROM r",
        "postgresql": "SELECT pg_sleep(600)",
        "mysql": "SELECT SLEEP(600)",
    }[connection.vendor]
    handler, _ = then(lambda: sql(endless), once=True)
    project(handler, DjangoStore(), timeout_s=1.5)
    assert applied() == ALL


@on_sqlite
def test_no_other_thread_rolls_back_beside_an_interrupted_statement(monkeypatch):
    """That could freeze the process, because the authorizer needs the GIL."""
    monkeypatch.setattr(connection_thread, "UNWIND_S", 60)
    threads, endless = (
        set(),
        "WITH r AS (SELECT 1 UNION ALL SELECT 1 FROM r) SELECT count(*) FROM r",
    )

    def hang():
        connection.connection.set_trace_callback(lambda _: threads.add(threading.get_ident()))
        sql(endless)

    handler, _ = then(hang, once=True)
    project(handler, DjangoStore(), timeout_s=1.5)
    assert (applied(), len(threads)) == (ALL, 1)


@on_postgres
@pytest.mark.parametrize(
    ("options", "level"),
    [
        ({"pool": {"min_size": 1}}, "read committed"),
        ({"server_side_binding": True, "isolation_level": 3}, "repeatable read"),
    ],
)
def test_the_options_of_postgresql_are_used(url, use, options, level):
    use(default=database_settings(url, OPTIONS=options))
    levels = set()
    project(then(lambda: levels.update(sql("SHOW transaction_isolation")))[0], DjangoStore())
    assert (applied(), levels) == (ALL, {level})
    with transaction.atomic():
        assert sql("SHOW transaction_isolation") == (level,)


@on_sqlite
def test_an_unknown_database_is_named():
    with pytest.raises(ConfigError, match=r"no database 'read'(.|\n)*choose one of default"):
        DjangoStore("read")


@on_sqlite
@pytest.mark.parametrize("kind", ["plain", "dispatcher", "batch", "at least once", "async"])
def test_apply_events_joins_the_transaction_of_a_test(kind):
    handler, _ = then(lambda: 1 / 0)
    dispatcher = Dispatcher()
    dispatcher.on("Placed")(handler)
    options = {
        "plain": {"handler": handler},
        "dispatcher": {"handler": dispatcher},
        "batch": {"batch_handler": lambda events, _tx: [handler(event) for event in events]},
        "at least once": {"handler": dispatcher, "delivery": "at_least_once"},
        "async": {"handler": sync_to_async(handler), "delivery": "at_least_once"},
    }[kind]
    projection = Projection("totals", ["orders"], store=DjangoStore(), **options)
    events = make_events("anna", *[Written(payload={}, type="Placed")] * len(ALL))
    with transaction.atomic():
        apply_events(projection, events[:2])
        with pytest.raises(ZeroDivisionError):
            apply_events(projection, events[2:])
        assert applied() == ALL[:2]
        transaction.set_rollback(True)
    assert applied() == []


@on_sqlite
@pytest.mark.parametrize("role", ["handler", "on_reset"])
def test_a_projection_with_an_async_function_cannot_be_defined(role):
    async def write(*_):
        await Applied.objects.acreate(number=0)

    with pytest.raises(ConfigError, match=rf"{role} is async(.|\n)*plain function"):
        Projection("totals", ["orders"], store=DjangoStore(), **{"handler": apply, role: write})


@on_servers
@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["plain", "dispatcher", "async"])
def test_at_least_once_replaces_a_lost_connection(url, use, kind):
    use(default=database_settings(url, CONN_MAX_AGE=None))
    sessions = []

    def handler(event):
        apply(event)
        sessions.append(session_id())
        if event.sequence_nr == BAD:
            terminate(url, sessions[-1])
        if event.sequence_nr == ALL[-1]:
            connections.close_all()

    dispatcher = Dispatcher()
    dispatcher.on(TYPE)(handler)
    chosen = {"plain": handler, "dispatcher": dispatcher, "async": sync_to_async(handler)}[kind]
    project(chosen, DjangoStore(), delivery="at_least_once", attempts=1)
    assert applied() == ALL
    assert len(set(sessions)) == 2


@on_servers
def test_a_tenants_schema_and_role_do_not_reach_the_store(url, use):
    tenant = Tenant(url)
    use(default=database_settings(tenant.url))

    def handler(event, _tx):
        for statement in (*tenant.entering(), f"INSERT INTO applied VALUES ({event.sequence_nr})"):
            sql(statement)

    asyncio.run(work_beside_a_peer(handler, DjangoStore()))
    tenant.require_applied(url, ALL)
    assert len(run_sql(url, "SELECT * FROM bridge_projection_tables WHERE table_name > ''")) == 1


@on_servers
def test_two_projections_that_save_one_row_keep_all_updates():
    meet = meeting()

    def count(_event, _tx):
        total = Total.objects.filter(name="all").first() or Total(name="all")
        meet()
        total.events += 1
        total.save()

    side_by_side(count, DjangoStore)
    assert Total.objects.get().events == 20


@on_servers
@pytest.mark.parametrize("through", ["get_or_create", "select_related"])
def test_save_keeps_the_update_of_the_application(url, through):
    Applied.objects.create(number=1, total=Total.objects.create(name="all"))
    add, added = application(url, Total._meta.db_table, "amount", "name = 'all'")

    def count(_event, _tx):
        if through == "get_or_create":
            total, _ = Total.objects.get_or_create(name="all")
        else:
            total = Applied.objects.select_related("total").get(number=1).total
        add()
        total.events += 1
        total.save()

    project(count, DjangoStore(), attempts=1)
    assert (Total.objects.values_list("events", "amount").get(), added) == ((10, 100), [100])


@on_servers
def test_a_batch_holds_no_other_events_rows_while_it_waits(url):
    Total.objects.bulk_create(Total(name=str(number)) for number in ALL)

    def count(event, _tx):
        Total.objects.filter(name=str(event.sequence_nr)).update(events=F("events") + 1)

    update = f"UPDATE {Total._meta.db_table} SET amount = 1 WHERE name = '{{}}'"
    with capture_logs() as logs:
        beside_a_transaction(url, lambda: project(count, DjangoStore(), attempts=1), update)
    assert Total.objects.aggregate(n=Sum("events"), m=Sum("amount")) == {"n": 10, "m": 2}
    assert not {"conflict", "unavailable"} & {line["event"] for line in logs}


@on_sqlite
@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
def test_a_handler_reads_a_model_where_it_is_written(url, use, tmp_path, monkeypatch, delivery):
    class Replicas:
        def db_for_read(self, _model, **_):
            return "replica"

    def count(_event, _tx=None):
        total = Total.objects.get()
        total.events += 1
        total.save(using="default")

    Total.objects.create(name="all")
    use(default=database_settings(url), replica=database_settings(f"sqlite:///{tmp_path}/empty"))
    monkeypatch.setattr(router, "routers", [Replicas()])
    project(count, DjangoStore(), delivery=delivery)
    assert Total.objects.using("default").get().events == len(ALL)
    assert Total.objects.all().db == "replica"


@on_servers
@pytest.mark.slow_cases("psycopg")
def test_a_hung_call_fails_once_its_transaction_has_ended():
    release = threading.Event()
    handler, _ = then(release.wait)
    try:
        with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*idle for more than 2 s"):
            project(handler, DjangoStore(max_idle_s=2), attempts=1)
    finally:
        release.set()
    assert applied() == ALL[: BAD - 1]


@on_sqlite
@pytest.mark.parametrize("wrapper", ["none", "lambda", "async"])
def test_apply_events_runs_both_kinds_of_function_in_the_tests_transaction(wrapper):
    dispatcher = Dispatcher()
    dispatcher.on("Plain")(lambda event: apply(event))  # noqa: PLW0108

    @dispatcher.on("Async")
    async def later(event):
        await asyncio.sleep(0)
        await Applied.objects.acreate(number=event.sequence_nr)

    async def awaiting(event):
        await dispatcher(event)

    handler = {"none": dispatcher, "lambda": lambda e: dispatcher(e, None), "async": awaiting}
    projection = Projection("mails", ["orders"], handler[wrapper], DjangoStore(), "at_least_once")
    written = (Written(type=kind, payload={}) for kind in ("Plain", "Async"))
    with transaction.atomic():
        apply_events(projection, make_events("anna", *written))
        assert applied() == [1, 2]
        transaction.set_rollback(True)
    assert applied() == []
