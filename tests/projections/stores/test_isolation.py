"""Workers whose handlers read a shared row and write it back lose no update."""

import asyncio

import pytest
from sqlalchemy import NullPool, event, text
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import ConfigError
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.stores.base import opened
from tests.projections.handlers.test_handlers import ALL, TOPIC, new_applier, new_record
from tests.projections.stores.databases import (
    DATABASES,
    POSTGRES,
    SERVERS,
    async_url,
    run_sql,
    url_of,
)


@pytest.fixture(params=SERVERS)
def url(request):
    url = url_of(request, request.param)
    run_sql(url, "CREATE TABLE total (id integer PRIMARY KEY, n integer)")
    return url


def _race(handler, stores, numbers=ALL):
    """Let two workers apply a partition each, with a single attempt for an event."""

    async def work(partition, store):
        applier = new_applier(Projection("totals", ["orders"], handler, store, attempts=1))
        claim = await store.claim(PartitionKey("totals", TOPIC, partition), "id", 0)
        while rest := numbers[claim.next_offset :]:
            claim = await applier.apply(claim, [new_record(n, partition) for n in rest])

    async def both():
        async with opened(stores[0]), opened(stores[1]):
            await asyncio.gather(*map(work, (0, 1), stores))

    asyncio.run(both())


class Adding:
    """Adds 1 to the total. If `meet`, both workers' first calls have read before either writes."""

    def __init__(self, *, meet=True):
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
def test_no_update_is_lost_and_no_attempt_is_used(url, row):
    if row == "exists":
        run_sql(url, "INSERT INTO total VALUES (1, 0)")
    _race(Adding(meet=not url.startswith("sqlite")), [SqlStore(url), SqlStore(url)])
    assert run_sql(url, "SELECT n FROM total") == [(20,)]


def test_the_memory_store_loses_no_update():
    store, adding = MemoryStore(), Adding()

    async def add(_, tx):
        found = tx.get("total", 0)
        await adding.after_reading()
        tx["total"] = found + 1

    _race(add, [store, store])
    assert store.rows == {"total": 20}


def test_after_a_conflict_the_workers_take_turns(url):
    run_sql(url, "INSERT INTO total VALUES (1, 0)")
    adding = Adding()
    _race(adding, [SqlStore(url), SqlStore(url)], list(range(1, 101)))
    assert run_sql(url, "SELECT n FROM total") == [(200,)]
    assert adding.calls - 200 in (1, 2)  # a conflict shows at a batch's first event


def test_read_committed_opts_out(url):
    run_sql(url, "INSERT INTO total VALUES (1, 0)")
    _race(Adding(), [SqlStore(url, isolation_level="READ COMMITTED") for _ in "ab"], [1])
    assert run_sql(url, "SELECT n FROM total") == [(1,)]


@pytest.mark.parametrize("url", POSTGRES, indirect=True)
@pytest.mark.parametrize(
    ("of_engine", "of_handler"),
    [("READ COMMITTED", "repeatable read"), ("SERIALIZABLE", "serializable")],
)
def test_an_applications_engine_is_raised_for_the_batch_alone(url, of_engine, of_handler):
    engine = create_async_engine(async_url(url), isolation_level=of_engine, pool_size=1)
    event.listen(engine.sync_engine, "begin", lambda tx: tx.exec_driver_sql("SELECT 1"))
    level = text("SHOW transaction_isolation")

    async def work():
        async with SqlStore(engine) as store:
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            async with store.advance(claim, 1, ()) as tx:
                assert await tx.scalar(level) == of_handler
        async with engine.connect() as connection:
            assert await connection.scalar(level) == of_engine.lower()
        await engine.dispose()

    asyncio.run(work())


def test_an_unknown_level_is_refused():
    with pytest.raises(ConfigError, match="READ COMMITTED, REPEATABLE READ, SERIALIZABLE"):
        SqlStore(
            create_async_engine("sqlite+aiosqlite://", poolclass=NullPool), isolation_level="off"
        )
