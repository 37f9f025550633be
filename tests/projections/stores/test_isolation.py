"""One batch of a projection runs at a time, at the engine's own isolation level."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager, closing
from dataclasses import replace
from pathlib import Path

import pytest
from sqlalchemy import NullPool, event, make_url, text
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.core.projection.offsets import EntityKey, PartitionKey
from bridge.errors import ConfigError, UnavailableError
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.base import ConflictError, opened
from bridge.projections.stores.control import PartitionStart
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import ALL, TOPIC, new_applier, new_record
from tests.projections.stores.databases import (
    DATABASES,
    POSTGRES,
    SERVERS,
    async_url,
    run_sql,
    url_of,
)
from tests.services.pgbouncer import PgBouncer, session_states
from tests.waiting import wait_until

_LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
_TOTAL = text("SELECT n FROM total")
_ADD = text("UPDATE total SET n = n + 1")
_TURNS = "bridge.projections.stores.turns"


@pytest.fixture(params=SERVERS)
def url(request):
    url = url_of(request, request.param)
    run_sql(url, "CREATE TABLE total (id integer PRIMARY KEY, n integer)")
    run_sql(url, "INSERT INTO total VALUES (1, 0)")
    return url


def _race(handler, stores, numbers=ALL, **options):
    """Let two workers apply a partition each, with a single attempt for an event."""

    async def work(partition, store):
        projection = Projection("totals", ["orders"], handler, store, attempts=1, **options)
        applier, claim = new_applier(projection), await _claim(store, partition)
        while rest := numbers[claim.next_offset :]:
            claim = await applier.apply(claim, [new_record(n, partition) for n in rest])

    async def both():
        async with opened(stores[0]), opened(stores[1]):
            await asyncio.gather(*map(work, (0, 1), stores, strict=True))

    asyncio.run(both())


def _claim(store, partition, projection="totals"):
    return store.claim(PartitionKey(projection, TOPIC, partition), "id", 0)


@asynccontextmanager
async def _workers(*stores):
    """Yield a function for each store, which opens the next batch of its own partition."""

    def batches(store, claim):
        @asynccontextmanager
        async def batch(**fields):
            nonlocal claim
            to = claim.next_offset + 1
            async with store.advance(replace(claim, **{"in_turn": True} | fields), to, ()) as tx:
                yield tx
            claim = replace(claim, next_offset=to)

        return batch

    async with asyncio.timeout(60), AsyncExitStack() as stack:
        for store in stores:
            await stack.enter_async_context(store)
        yield [batches(store, await _claim(store, n)) for n, store in enumerate(stores)]


def _tickets(url):
    return list(Path(f"{make_url(url).database}-turns").glob("*"))


async def _until_waiting(url, number=1):
    if url.startswith("sqlite"):
        await asyncio.to_thread(wait_until, lambda: len(_tickets(url)) == number, 30, "a queue")
        return
    if url.startswith("postgresql"):
        query = "pg_stat_activity WHERE wait_event = 'advisory' AND datname = current_database()"
    else:
        query = "information_schema.processlist WHERE state = 'User lock' AND db = DATABASE()"
    count = f"SELECT count(*) FROM {query}"
    await asyncio.to_thread(wait_until, lambda: run_sql(url, count) == [(number,)], 30, "a queue")


async def _read(batch, query=_TOTAL, **fields):
    async with batch(**fields) as tx:
        return await tx.scalar(query)


class Adding:
    """Adds 1 to the total. If `meet`, both workers' first calls have read before either writes."""

    def __init__(self, *, meet=False):
        self.calls = 0
        self._both_have_read = asyncio.Barrier(2 if meet else 1)

    async def after_reading(self):
        self.calls += 1
        await (self._both_have_read.wait() if self.calls <= 2 else asyncio.sleep(0.002))

    async def __call__(self, _, tx):
        found = await tx.scalar(text("SELECT n FROM total WHERE id = 1"))
        await self.after_reading()
        write = "UPDATE total SET n = :n WHERE id = 1"
        write = "INSERT INTO total VALUES (1, :n)" if found is None else write
        await tx.execute(text(write), {"n": (found or 0) + 1})


@pytest.mark.parametrize("url", DATABASES, indirect=True)
@pytest.mark.parametrize("row", ["exists", "is missing"])
def test_no_update_is_lost_and_no_call_is_repeated(url, row):
    if row == "is missing":
        run_sql(url, "DELETE FROM total")
    _race(adding := Adding(), [SqlStore(url), SqlStore(url)])
    assert (run_sql(url, "SELECT n FROM total"), adding.calls) == ([(20,)], 20)


def test_the_memory_store_loses_no_update():
    store, adding = MemoryStore(), Adding(meet=True)

    async def add(_, tx):
        found = tx.get("total", 0)
        await adding.after_reading()
        tx["total"] = found + 1

    _race(add, [store, store])
    assert store.rows == {"total": 20}


def test_parallel_batches_run_at_once(url):
    _race(Adding(meet=True), [SqlStore(url), SqlStore(url)], [1], parallel=True)
    assert run_sql(url, "SELECT n FROM total") == [(2,)]


def test_a_conflict_of_parallel_batches_uses_no_attempt(url):
    stores = [SqlStore(url, isolation_level="SERIALIZABLE") for _ in "ab"]
    _race(adding := Adding(meet=True), stores, parallel=True)
    assert run_sql(url, "SELECT n FROM total") == [(20,)]
    assert adding.calls > 20


@pytest.mark.parametrize("has_peers", [False, True])
@pytest.mark.parametrize("level", _LEVELS)
def test_a_batch_sees_the_one_that_it_has_waited_for(url, level, has_peers):
    async def work():
        stores = [SqlStore(url, isolation_level=level) for _ in "ab"]
        async with _workers(*stores) as (first, second):
            async with first(has_peers=has_peers) as tx:
                reading = asyncio.create_task(_read(second, has_peers=has_peers))
                await _until_waiting(url)
                await tx.execute(_ADD)
            assert await reading == 1

    asyncio.run(work())


@pytest.mark.parametrize("url", DATABASES, indirect=True)
def test_turns_are_given_in_the_order_of_asking(url):
    order = []

    async def note(name, batch):
        async with batch():
            order.append(name)

    async def work():
        async with _workers(*(SqlStore(url) for _ in "abc")) as (a, b, c):
            async with a():
                waiting = [asyncio.create_task(note("c", c))]
                await _until_waiting(url)
                waiting.append(asyncio.create_task(note("b", b)))
                await _until_waiting(url, 2)
            await note("a", a)
            await asyncio.gather(*waiting)

    asyncio.run(work())
    assert order == ["c", "b", "a"]


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("writer", ["reset", "claim", "parallel batch"])
def test_a_busy_worker_starves_no_other_writer_of_a_sqlite_file(url, writer):
    other = SqlStore(url)
    offsets = text("SELECT * FROM bridge_projection_offsets WHERE partition > 0")

    async def write(batch):
        if writer == "reset":
            async with other.control.reset("sums", {}, {(TOPIC, 1): PartitionStart("id", 0)}):
                pass
        elif writer == "claim":
            await _claim(other, 2)
        else:
            await _read(batch, in_turn=False)

    async def work():
        async with _workers(SqlStore(url), other) as (busy, second):
            async with busy() as tx:
                before = (await tx.execute(offsets)).all()
                writing = asyncio.create_task(write(second))
                await _until_waiting(url)
            async with busy() as tx:
                assert (await tx.execute(offsets)).all() != before
            await writing

    asyncio.run(work())


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_a_worker_that_dies_in_sqlites_queue_is_passed(url, monkeypatch):
    monkeypatch.setattr("bridge.projections.stores.dialects.sqlite_queue._ABANDONED_S", 0.2)
    folder = Path(f"{make_url(url).database}-turns")
    folder.mkdir()
    (folder / "0").touch()

    async def work():
        async with _workers(SqlStore(url)) as (batch,):
            return await _read(batch)

    assert asyncio.run(work()) == 0
    assert not folder.exists()


@pytest.mark.parametrize("level", _LEVELS[:2])
@pytest.mark.sampled
def test_a_frozen_worker_loses_the_turn_and_its_batch(url, level, monkeypatch):
    monkeypatch.setattr(f"{_TURNS}._REPORT_S", 0)

    async def freeze(first, second):
        async with first() as tx:
            await tx.execute(_ADD)
            assert await _read(second) == 0

    async def work():
        frozen = SqlStore(url, max_idle_s=2, isolation_level=level)
        async with _workers(frozen, SqlStore(url)) as (first, second):
            with pytest.raises(UnavailableError):
                await freeze(first, second)

    with capture_logs() as logs:
        asyncio.run(work())
    assert run_sql(url, "SELECT n FROM total") == [(0,)]
    assert "turn_delayed" in [line["event"] for line in logs]


def test_a_batch_that_fails_passes_the_turn_on(url):
    async def work():
        async with _workers(SqlStore(url), SqlStore(url)) as (first, second):
            for batch in (first, second, first):
                with pytest.raises(Exception, match="missing"):
                    await _read(batch, text("SELECT 1 FROM missing"))

    asyncio.run(work())


def test_a_long_wait_is_repeated(url, monkeypatch):
    guard = "postgres_guard" if url.startswith("postgresql") else "mysql_guard"
    monkeypatch.setattr(f"bridge.projections.stores.dialects.{guard}.TURN_WAIT_S", 0.2)
    engine, waits = create_async_engine(async_url(url)), []
    event.listen(engine.sync_engine, "begin", waits.append)

    async def work():
        async with _workers(SqlStore(url), SqlStore(engine)) as (first, second):
            async with first():
                waits.clear()
                reading = asyncio.create_task(_read(second))
                await asyncio.to_thread(wait_until, lambda: len(waits) > 2, 30)
            assert await reading == 0
        await engine.dispose()

    asyncio.run(work())


def test_other_projections_and_other_databases_have_their_own_turn(url, request):
    kind = request.node.callspec.params["url"]
    if url.startswith("postgresql"):
        run_sql(url, "CREATE SCHEMA tenant")
        elsewhere = SqlStore(url, schema="tenant")
    else:
        elsewhere = SqlStore(url_of(request, kind))

    async def work():
        store = SqlStore(url)
        async with _workers(store, elsewhere) as (here, there), here(), there():
            claim = replace(await _claim(store, 0, "others"), in_turn=True)
            async with store.advance(claim, 1, ()) as tx:
                assert await tx.scalar(_TOTAL) == 0

    asyncio.run(work())


@pytest.mark.parametrize("level", _LEVELS[:2])
def test_a_worker_without_turns_makes_no_update_get_lost(url, level):
    run_sql(url, "CREATE VIEW shown AS SELECT n FROM total")  # its reads take no row locks

    async def write_back(batch, parallel):
        async with batch(has_peers=True) as tx:
            found = await tx.scalar(text("SELECT n FROM shown"))
            async with parallel(in_turn=False) as beside:
                await beside.execute(_ADD)
            await tx.execute(text(f"UPDATE total SET n = {found + 10}"))

    async def work():
        store = SqlStore(url, isolation_level=level)
        async with _workers(store, SqlStore(url)) as (batch, parallel):
            with pytest.raises(Exception) as raised:  # noqa: PT011 - or the database's own
                await write_back(batch, parallel)
            assert isinstance(raised.value, ConflictError) or store.is_conflict(raised.value)
            assert await _read(batch, has_peers=True) == 1

    asyncio.run(work())


def test_a_busy_worker_without_turns_cannot_starve_a_batch(url):
    store, others = SqlStore(url), []

    async def work():
        async with _workers(store, SqlStore(url)) as (_, parallel):

            async def overtake():
                async with parallel(in_turn=False) as tx:
                    await tx.execute(_ADD)

            async def handler(_event, tx):
                found = await tx.scalar(_TOTAL)
                others.append(asyncio.create_task(overtake()))
                await asyncio.wait(others[-1:], timeout=None if len(others) == 1 else 1)
                await tx.execute(text(f"UPDATE total SET n = {found + 10}"))

            applier = new_applier(Projection("totals", ["orders"], handler, store, attempts=1))
            applier._has_peers = lambda: True
            claim = await applier.apply(await _claim(store, 0), [new_record(1, 0)])
            while not claim.next_offset:
                claim = await applier.apply(claim, [new_record(1, 0)])
            await asyncio.gather(*others)

    asyncio.run(work())
    assert (len(others), run_sql(url, "SELECT n FROM total")) == (2, [(12,)])


def test_a_revocation_ends_the_wait(url, monkeypatch):
    monkeypatch.setattr("bridge.projections.worker.turn_waits._LAST_WAIT_S", 0)
    store, adding = SqlStore(url), Adding()
    applier = new_applier(Projection("totals", ["orders"], adding, store))

    async def work():
        async with _workers(SqlStore(url), store) as (first, second):
            claim = await _claim(store, 2)
            async with first():
                applying = asyncio.create_task(applier.apply(claim, [new_record(1, 0)]))
                await _until_waiting(url)
                applier.stop_waiting()
                applier.partitions_moved()
                assert await applying in (None, claim)
            assert (await _read(second), adding.calls) == (0, 0)

    asyncio.run(work())


def test_a_retry_of_dead_letters_takes_the_turn(url):
    store, adding = SqlStore(url), Adding()

    async def fail(*_):
        raise ValueError

    async def work():
        async with _workers(SqlStore(url), store) as (first, _):
            failing = Projection("totals", ["orders"], fail, store, on_error="dead_letter")
            applier, claim = new_applier(replace(failing, attempts=1)), await _claim(store, 1)
            while not claim.next_offset:
                claim = await applier.apply(claim, [new_record(1, 1)])
            repairs = Repairs(replace(failing, handler=adding), "ada")
            async with first() as tx:
                retry = asyncio.create_task(repairs.retry(EntityKey("/shop/orders", b"bert")))
                await _until_waiting(url)
                await tx.execute(_ADD)
            assert (await retry).applied == 1

    asyncio.run(work())
    assert run_sql(url, "SELECT n FROM total") == [(2,)]


def test_a_handlers_reads_block_nobody_and_see_what_is_committed(url):
    async def work():
        async with _workers(SqlStore(url)) as (batch,), batch(has_peers=True) as tx:
            assert await tx.scalar(_TOTAL) == 0
            await asyncio.to_thread(run_sql, url, _ADD.text)
            assert await tx.scalar(_TOTAL) == 1

    asyncio.run(work())


@pytest.mark.parametrize("url", POSTGRES, indirect=True)
@pytest.mark.parametrize("of_store", [None, "REPEATABLE READ"])
@pytest.mark.parametrize("of_engine", ["READ COMMITTED", "SERIALIZABLE"])
def test_an_applications_engine_keeps_its_settings(url, of_engine, of_store):
    options = {"isolation_level": of_engine, "pool_size": 1, "max_overflow": 0}
    prepared = {} if "asyncpg" in url else {"prepare_threshold": 0}
    engine = create_async_engine(async_url(url), connect_args=prepared, **options)
    tenant = "SELECT set_config('app.tenant', 'a', true)"
    event.listen(engine.sync_engine, "begin", lambda tx: tx.exec_driver_sql(tenant))
    names = ("transaction_isolation", "app.tenant", "lock_timeout")
    settings = text(f"SELECT ARRAY[{', '.join(f'current_setting({n!r})' for n in names)}]")

    async def work():
        async with _workers(SqlStore(engine, isolation_level=of_store)) as (batch,):
            assert await _read(batch, settings) == [(of_store or of_engine).lower(), "a", "0"]
        async with engine.connect() as connection:
            assert await connection.scalar(settings) == [of_engine.lower(), "a", "0"]
            locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"
            assert not await connection.scalar(text(f"{locks} AND pid = pg_backend_pid()"))
        await engine.dispose()

    asyncio.run(work())


@pytest.mark.parametrize("url", POSTGRES[:1], indirect=True)
def test_turns_need_one_session_each_and_leave_nothing_in_a_pooler(url, postgres):
    with closing(PgBouncer(postgres)) as pooler:
        pooled = pooler.url(url)
        before = session_states(pooled)
        _race(Adding(), [SqlStore(pooled), SqlStore(pooled)])
        assert session_states(pooled) == before
    with closing(PgBouncer(postgres, default_pool_size="1")) as pooler:
        pooled = pooler.url(url)
        stores = [SqlStore(pooled, isolation_level="REPEATABLE READ") for _ in "ab"]
        _race(Adding(), stores, list(range(1, 21)))
    assert run_sql(url, "SELECT n FROM total") == [(40,)]


def test_an_unknown_level_is_refused():
    with pytest.raises(ConfigError, match="READ COMMITTED, REPEATABLE READ, SERIALIZABLE"):
        SqlStore(
            create_async_engine("sqlite+aiosqlite://", poolclass=NullPool), isolation_level="off"
        )
