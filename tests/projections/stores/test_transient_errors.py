"""Real deadlocks, lock time-outs and terminated sessions use up no attempts of an event."""

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from typing import Any

import pytest
from sqlalchemy import NullPool, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine

from bridge.errors import UnavailableError
from bridge.projections import Event, SqlStore
from bridge.projections.stores.base import BusyError, CommitFailedError
from tests.contracts.offset_store import ANNA, KEY
from tests.projections.handlers.test_handlers import ALL, BAD, INSERT, Model, apply, project
from tests.projections.stores.databases import (
    POSTGRES,
    SERVERS,
    async_url,
    session_id,
    sync_engine,
    terminate,
    url_of,
)

_LOCK = text("UPDATE taken SET n = n WHERE n = :n")


@pytest.fixture(params=SERVERS)
def model(request: pytest.FixtureRequest) -> Model:
    model = Model(url_of(request, request.param))
    model.run("INSERT INTO taken VALUES (2)")
    return model


def _engine(model: Model, **options: Any) -> AsyncEngine:
    return create_async_engine(async_url(model.url), poolclass=NullPool, **options)


def _survives(
    model: Model, fault: Callable[[AsyncConnection], Awaitable[object]], **options: Any
) -> None:
    """Cause a fault once, in the handler of an event that has a single attempt."""
    calls = []

    async def handler(event: Event, tx: AsyncConnection) -> None:
        await apply(event, tx)
        if event.sequence_nr == BAD:
            calls.append(event)
            if len(calls) == 1:
                await fault(tx)

    project(handler, SqlStore(model.url), attempts=1, **options)
    assert len(calls) > 1
    assert model.applied() == ALL


async def _lose_a_deadlock(model: Model, tx: AsyncConnection) -> None:
    async with _engine(model).connect() as rival:
        if model.on_mysql:  # InnoDB rolls back the smaller transaction
            await rival.execute(INSERT, [{"n": 0}] * 200)
        else:  # PostgreSQL rolls back the one that checks first
            await rival.exec_driver_sql("SET LOCAL deadlock_timeout = '10min'")
            await tx.exec_driver_sql("SET LOCAL deadlock_timeout = '10ms'")
        await tx.execute(_LOCK, {"n": 1})
        await rival.execute(_LOCK, {"n": 2})
        waiting = asyncio.create_task(rival.execute(_LOCK, {"n": 1}))
        while not model.on_mysql and not model.run("SELECT 1 FROM pg_locks WHERE NOT granted"):
            await asyncio.sleep(0.01)
        try:
            await tx.execute(_LOCK, {"n": 2})
        finally:
            await waiting


@pytest.mark.parametrize("style", ["raised", "wrapped", "swallowed", "in a savepoint"])
def test_a_deadlock(model: Model, style: str) -> None:
    async def fault(tx: AsyncConnection) -> None:
        if style == "in a savepoint":
            async with tx.begin_nested():
                await _lose_a_deadlock(model, tx)
        try:
            await _lose_a_deadlock(model, tx)
        except DBAPIError as e:
            if style == "wrapped":
                raise LookupError from e
            if style == "raised":
                raise
            with suppress(DBAPIError):
                await tx.execute(INSERT, {"n": 99})

    _survives(model, fault, batch_max_records=1)  # only a batch's first event waits


def test_a_lock_time_out(model: Model) -> None:
    async def fault(tx: AsyncConnection) -> None:
        limit = "innodb_lock_wait_timeout = 1" if model.on_mysql else "LOCAL lock_timeout = 10"
        await tx.exec_driver_sql(f"SET {limit}")
        async with _engine(model).connect() as rival:
            await rival.execute(_LOCK, {"n": 1})
            await tx.execute(_LOCK, {"n": 1})

    _survives(model, fault, batch_max_records=1)


@pytest.mark.parametrize("noticed", ["by the handler", "and swallowed", "by the next event"])
def test_a_terminated_session(model: Model, noticed: str) -> None:
    async def fault(tx: AsyncConnection) -> None:
        terminate(model.url, await session_id(tx))
        if noticed == "by the handler":
            await tx.execute(INSERT, {"n": 99})
        elif noticed == "and swallowed":
            with suppress(DBAPIError):
                await tx.execute(INSERT, {"n": 99})
        else:
            await asyncio.sleep(0.01)  # asyncpg sees the end of the connection meanwhile

    _survives(model, fault)


def test_a_session_that_ends_in_the_stores_own_work(model: Model) -> None:
    async def work() -> None:
        async with SqlStore(model.url) as store:
            claim = await store.claim(KEY, "id", 0)
            with pytest.raises(CommitFailedError) as at_commit:
                async with store.advance(claim, 1, ()) as tx:
                    terminate(model.url, await session_id(tx))
            assert store.is_transient(at_commit.value.__cause__)
            async with store.advance(claim, 1, ()) as tx:
                session = await session_id(tx)
            terminate(model.url, session)
            with pytest.raises(UnavailableError):
                await store.known(KEY, [ANNA])
            assert (await store.claim(KEY, "id", 0)).next_offset == 1

    asyncio.run(work())


def test_a_session_that_ends_before_the_store_opens(model: Model) -> None:
    async def work() -> None:
        engine = create_async_engine(async_url(model.url))
        store = SqlStore(engine)
        for _ in ("first", "again"):
            async with engine.connect() as connection:
                session = await session_id(connection)
            terminate(model.url, session)
            with pytest.raises(UnavailableError):
                await store.open()
            async with store:
                assert await store.stored("totals") == {}
        await engine.dispose()

    asyncio.run(work())


def test_a_frozen_worker_delays_a_takeover_but_cannot_block_it(
    model: Model, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.projections.stores.sql.CLAIM_WAIT_S", 1)

    async def take_over(store: SqlStore) -> None:
        while True:
            with suppress(BusyError):
                assert (await store.claim(KEY, "id", 0)).next_offset == 0
                return

    async def work() -> None:
        async with SqlStore(model.url, max_idle_s=1.5) as frozen, SqlStore(model.url) as other:
            claim = await frozen.claim(KEY, "id", 0)
            with pytest.raises(CommitFailedError):  # noqa: PT012
                async with frozen.advance(claim, 1, ()) as tx:
                    await tx.execute(INSERT, {"n": 1})
                    await take_over(other)

    asyncio.run(work())
    assert model.applied() == []


@pytest.mark.parametrize("model", POSTGRES, indirect=True)
def test_a_serialization_failure_after_the_handler(model: Model) -> None:
    engine = _engine(model, isolation_level="SERIALIZABLE")

    async def skew(tx: AsyncConnection, read: str, written: str) -> None:
        await tx.execute(text(f"SELECT * FROM {read}"))
        await tx.execute(text(f"INSERT INTO {written} VALUES (3)"))

    async def work() -> None:
        async with SqlStore(engine) as store, engine.connect() as rival:
            claim = await store.claim(KEY, "id", 0)
            with pytest.raises(BusyError, match="could not serialize"):  # noqa: PT012
                async with store.advance(claim, 1, ()) as tx:
                    await skew(tx, "taken", "applied")
                    await skew(rival, "applied", "taken")
                    await rival.commit()

    asyncio.run(work())


@pytest.mark.parametrize("model", POSTGRES, indirect=True)
def test_a_lock_time_out_when_the_store_opens(model: Model) -> None:
    project(apply, SqlStore(model.url))
    model.run(f"ALTER DATABASE {async_url(model.url).database} SET lock_timeout = 10")
    with sync_engine(model.url).begin() as migration:
        migration.exec_driver_sql("LOCK TABLE bridge_projection_heads")
        with pytest.raises(BusyError, match="lock timeout"):
            asyncio.run(SqlStore(model.url).open())


def test_a_busy_sqlite_file(request: pytest.FixtureRequest) -> None:
    url = async_url(url_of(request, "sqlite"))
    store = SqlStore(create_async_engine(url, poolclass=NullPool, connect_args={"timeout": 0}))

    async def work(rival: sqlite3.Connection) -> None:
        rival.execute("BEGIN IMMEDIATE")
        with pytest.raises(BusyError):
            await store.open()
        rival.rollback()
        async with store:
            claim = await store.claim(KEY, "id", 0)
            rival.execute("BEGIN")
            rival.execute("SELECT * FROM bridge_projection_offsets")
            with pytest.raises(BusyError, match="committing") as busy:
                async with store.advance(claim, 1, ()):
                    pass
            assert store.is_transient(busy.value)
            rival.rollback()
            assert (await store.claim(KEY, "id", 0)).next_offset == 0

    with closing(sqlite3.connect(str(url.database))) as rival:
        asyncio.run(work(rival))


def test_errors_of_other_systems_are_not_transient() -> None:
    store, cycle = SqlStore("sqlite://"), ValueError()
    cycle.__cause__ = cycle
    errors = [cycle, ConnectionResetError(), TimeoutError(), UnavailableError("a service is down")]
    assert not any(map(store.is_transient, errors))
