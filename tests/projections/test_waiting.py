"""`wait_for` and `wait_for_sync` work from any thread, and after a fork."""

import asyncio
import sqlite3
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from sqlalchemy import event
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.core.projection.offsets import EntityKey, IncomingEvent, PartitionKey
from bridge.errors import ConfigError, UnavailableError
from bridge.projections import MemoryStore, Projection, SqlStore, waiting
from bridge.projections.stores.base import opened
from bridge.projections.stores.sql_control import SqlControl
from tests.projections.stores.databases import SERVERS, async_url, url_of
from tests.waiting import wait_until

KEY = PartitionKey("totals", "orders", 0)
KINDS = [
    "sqlite",
    *(pytest.param(*one.values, marks=[*one.marks, pytest.mark.slow]) for one in SERVERS),
]


@pytest.fixture(autouse=True)
def _short_idle_time(monkeypatch):
    monkeypatch.setattr(waiting, "IDLE_S", 0.2)


@pytest.fixture(params=KINDS)
def url(request):
    return url_of(request, request.param)


def projection_of(store):
    return Projection("totals", ["orders"], lambda *_: None, store)


async def apply(store, number):
    async with opened(store):
        claim = await store.claim(KEY, "id", 0)
        seen = IncomingEvent(
            key=EntityKey("/shop", b"anna"), sequence_nr=number, offset=number - 1, late=False
        )
        async with store.advance(claim, number, [seen]):
            pass


def wait_in_threads(projection, number, count=8):
    """Call both forms, each in several threads at once."""

    def wait(index):
        if index % 2:
            asyncio.run(projection.wait_for("anna", number, timeout=60))
        else:
            projection.wait_for_sync("anna", number, timeout=60)

    with ThreadPoolExecutor(count) as threads:
        list(threads.map(wait, range(count)))


async def play(store):
    """Wait in other threads while the store is closed, opens, and applies the event."""
    projection = projection_of(store)
    waiters = asyncio.create_task(asyncio.to_thread(wait_in_threads, projection, 2))
    with pytest.raises(TimeoutError, match="has not applied event 'anna'/1 within"):
        await asyncio.to_thread(projection.wait_for_sync, "anna", 1, 0.1)
    async with opened(store):
        await apply(store, 1)
        await asyncio.to_thread(wait_in_threads, projection, 1)
        await projection.wait_for("anna", 1)
        assert not waiters.done()
        await apply(store, 2)
        await waiters


def test_threads_wait_on_a_store_from_a_url(url):
    store = SqlStore(url)
    asyncio.run(play(store))
    wait_in_threads(projection_of(store), 2)


@pytest.mark.parametrize("url", ["sqlite", *SERVERS], indirect=True)
def test_threads_wait_on_an_engine_without_using_its_pool(url):
    async def main():
        engine = create_async_engine(async_url(url))
        pool = engine.pool
        await play(SqlStore(engine.execution_options(logging_token="shop")))
        assert engine.pool is pool
        await engine.dispose()

    asyncio.run(main())


@pytest.mark.parametrize("url", ["sqlite", *SERVERS], indirect=True)
def test_waiters_share_each_poll_and_need_no_connection_of_the_worker(url, monkeypatch):
    ids, polls, reached = [f"order-{n}" for n in range(1_200)], [], SqlControl.reached

    async def counted(self, projection, asked, *more):
        found = await reached(self, projection, asked, *more)
        polls.append(len(asked))
        return found

    async def main():
        engine = create_async_engine(async_url(url), pool_size=1, max_overflow=0)
        async with SqlStore(engine) as store:
            projection, claim = projection_of(store), await store.claim(KEY, "id", 0)
            waits = [asyncio.create_task(projection.wait_for(one, 1, None)) for one in ids]
            seen = [IncomingEvent(EntityKey("/shop", one.encode()), 1, False, 0) for one in ids]
            async with store.advance(claim, 1, seen[1:]):  # it has the only connection
                enough = len(polls) + 2
                await asyncio.to_thread(wait_until, lambda: len(polls) >= enough)
                assert set(polls) == {len(ids)}
            await asyncio.gather(*waits[1:])
            assert waits[0].cancel(), "its event was not applied"
            await asyncio.wait(waits)
            assert asyncio.all_tasks() == {asyncio.current_task()}
        await engine.dispose()

    monkeypatch.setattr(SqlControl, "reached", counted)
    asyncio.run(main())


def test_one_callers_bad_argument_or_time_out_leaves_the_others_waiting(url):
    async def main():
        async with SqlStore(url) as store:
            projection = projection_of(store)
            patient = asyncio.create_task(projection.wait_for("anna", 2, None))
            await apply(store, 1)
            with pytest.raises(TypeError):
                await projection.wait_for("anna", None)
            with pytest.raises(TimeoutError):
                await projection.wait_for("anna", 2, 0.01)
            await apply(store, 2)
            await patient

    asyncio.run(main())


def test_threads_wait_on_a_memory_store():
    asyncio.run(play(MemoryStore()))


def test_threads_wait_on_sqlite_in_memory():
    async def main():
        async with SqlStore("sqlite://") as store:
            await play(store)

    asyncio.run(main())


def test_a_time_out_during_a_query_keeps_sqlite_in_memory():
    async def main():
        engine = create_async_engine("sqlite+aiosqlite://")
        async with SqlStore(engine) as store:
            await apply(store, 1)
            waiter = asyncio.create_task(projection_of(store).wait_for("anna", 2, None))
            cancel = lambda *_: waiter.cancel()  # noqa: E731
            event.listen(engine.sync_engine, "before_cursor_execute", cancel, once=True)
            await asyncio.wait({waiter})
            await apply(store, 2)
            await projection_of(store).wait_for("anna", 2)
        await engine.dispose()

    asyncio.run(main())


def test_calls_share_a_connection_with_the_engines_listeners_until_it_is_idle(
    tmp_path, monkeypatch
):
    url, events = f"sqlite+aiosqlite:///{tmp_path}/model.db", []
    asyncio.run(apply(SqlStore(url), 1))
    engine = create_async_engine(url)
    for name in ("connect", "close", "begin"):
        event.listen(engine.sync_engine, name, lambda *_, name=name: events.append(name))
    projection = projection_of(SqlStore(engine))
    monkeypatch.setattr(waiting, "IDLE_S", 600)
    for _ in range(3):
        projection.wait_for_sync("anna", 1)
        asyncio.run(projection.wait_for("anna", 1))
    assert [name for name in events if name != "begin"] == ["connect"]
    assert "begin" in events
    monkeypatch.setattr(waiting, "IDLE_S", 0)
    projection.wait_for_sync("anna", 1)
    wait_until(lambda: "close" in events, 30, "the connection is closed")
    projection.wait_for_sync("anna", 1)


def test_the_synchronous_form_does_not_block_the_stores_loop():
    async def main():
        async with SqlStore("sqlite://") as store:
            with pytest.raises(ConfigError, match="await wait_for"):
                projection_of(store).wait_for_sync("anna", 1)

    asyncio.run(main())


def test_errors_reach_the_calling_thread():
    class Down(MemoryStore):
        async def open(self):
            raise UnavailableError("down")

    with pytest.raises(TimeoutError) as timeout:
        projection_of(Down()).wait_for_sync("anna", 1, 0.05)
    assert isinstance(timeout.value.__cause__, UnavailableError)
    with pytest.raises(ConfigError, match="none of the tags"):
        projection_of(MemoryStore()).wait_for_sync("anna", 1, tags=["other"])


FORKING = """
import gc, os, sys
from sqlalchemy.ext.asyncio import create_async_engine
from bridge.projections import Projection, SqlStore, waiting

waiting.IDLE_S = 600
projections = [
    Projection("totals", ["orders"], lambda *_: None, SqlStore(database))
    for database in (sys.argv[1], create_async_engine(sys.argv[2]))
]

def wait():
    for projection in projections:
        projection.wait_for_sync("anna", 1, timeout=30)

wait()
if (child := os.fork()) == 0:
    gc.collect()
    wait()
    sys.exit()
wait()
assert os.waitpid(child, 0)[1] == 0
wait()
"""


def test_a_forked_process_waits_and_both_exit_quietly(url):
    asyncio.run(apply(SqlStore(url), 1))
    command = [sys.executable, "-W", "ignore:This process:DeprecationWarning", "-c", FORKING, url]
    command.append(async_url(url).render_as_string(hide_password=False))
    root = Path(__file__).parents[2]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_a_wait_that_ends_while_sqlite_connects_leaves_no_connection(tmp_path, monkeypatch):
    projection = projection_of(SqlStore(f"sqlite:///{tmp_path / 'model.db'}"))
    connect, connections = sqlite3.connect, []

    async def play():
        loop, cancelled = asyncio.get_running_loop(), threading.Event()

        def connect_slowly(*arguments, **options):
            connections.append(connect(*arguments, **options))
            asyncio.run_coroutine_threadsafe(cancel(), loop)
            assert cancelled.wait(60)
            return connections[-1]

        async def cancel():
            wait.cancel()
            for _ in range(10):  # until the cancellation has reached the poll
                await asyncio.sleep(0)
            cancelled.set()

        async with opened(projection.store):
            monkeypatch.setattr(sqlite3, "connect", connect_slowly)
            wait = asyncio.create_task(projection.wait_for("anna", 1, timeout=60))
            with pytest.raises(asyncio.CancelledError):
                await wait

    asyncio.run(play())
    [connection] = connections
    with pytest.raises(sqlite3.ProgrammingError, match="closed database"):
        connection.execute("SELECT 1")
