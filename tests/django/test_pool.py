"""Django's pool is the application's: here it has one connection, which the application needs."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from asgiref.sync import sync_to_async
from django.db import connection, connections, transaction

from bridge.django import DjangoStore
from bridge.projections import Projection
from bridge.projections.repairs import Repairs
from tests.django.conftest import DATABASES
from tests.django.models import Applied
from tests.django.settings import database_settings
from tests.django.test_store import applied, apply, session_id, then
from tests.projections.handlers.test_handlers import ALL, BAD, project
from tests.projections.stores.databases import is_connected
from tests.waiting import wait_until

pytestmark = pytest.mark.parametrize("url", DATABASES[1:2], indirect=True)


@pytest.fixture(autouse=True)
def _pooled(migrated, use):
    def entry():
        pool = {"min_size": 1, "max_size": 1, "timeout": 10}
        return database_settings(migrated, OPTIONS={"pool": pool})

    use(default=entry(), other=entry())
    for one in connections.all():
        one.ensure_connection()


def test_waits_need_no_connection_of_the_pool():
    project(apply, DjangoStore())
    projection = Projection("totals", ["orders"], apply, DjangoStore())
    with ThreadPoolExecutor(8) as requests:
        list(requests.map(lambda n: projection.wait_for_sync("anna", n, timeout=60), ALL))
    assert connection.pool.get_stats()["requests_num"] == 1


@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
def test_a_hung_handler_becomes_a_dead_letter(url, delivery):
    released, sessions = threading.Event(), []

    def hang():
        Applied.objects.using("other").count()
        sessions.append(connections["other"].connection.info.backend_pid)
        released.wait(120)

    handler, calls = then(hang)
    store, options = DjangoStore(), {"on_error": "dead_letter", "delivery": delivery}
    projection = Projection("totals", ["orders"], handler, store, **options)

    async def first_dead_letter():
        async with store:
            (waiting,) = await Repairs(projection, "anna").control.waiting("totals")
            return waiting.first.event.sequence_nr

    try:
        project(handler, store, timeout_s=1, **options)
        assert (asyncio.run(first_dead_letter()), len(calls)) == (BAD, 2)
        assert [one.pool.get_stats()["requests_num"] for one in connections.all()] == [1, 1]
    finally:
        released.set()
    wait_until(lambda: not any(is_connected(url, one) for one in sessions))


@pytest.mark.parametrize("place", ["at_least_once", "on_commit"])
def test_calls_share_one_connection_which_ends_with_the_store(url, place):
    sessions = []

    def note(*_):
        sessions.append(session_id())

    if place == "at_least_once":
        project(note, DjangoStore(), delivery=place)
    else:
        project(lambda *_: transaction.on_commit(note), DjangoStore(), batch_max_records=2)
    assert sessions == sessions[:1] * len(ALL)
    wait_until(lambda: not is_connected(url, sessions[0]))


def test_an_async_handler_returns_its_connection():
    connection.close()
    project(sync_to_async(apply), DjangoStore(), delivery="at_least_once")
    assert applied() == ALL
