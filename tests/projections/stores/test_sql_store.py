"""The arguments, privileges, tables and query plans of a `SqlStore`."""

import asyncio
import secrets
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import NullPool, create_engine, event, make_url
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session

from bridge.core.projection.offsets import EntityKey, IncomingEvent
from bridge.errors import ConfigError, OperatorError, SetupError
from bridge.projections import SqlStore
from bridge.projections.stores.base import HandlerMisuseError
from tests.contracts.offset_store import ANNA, KEY
from tests.contracts.store_control import START, TAGS, letter
from tests.projections.stores.databases import (
    DATABASES,
    SERVERS,
    async_url,
    run_sql,
    url_of,
)

_MYSQL = SERVERS[2:]
_FIRST = IncomingEvent(ANNA, 1, False, 0)
_FIRST_TABLES = [f"bridge_projection_{n}" for n in ("offsets", "heads", "late")]
_NEW_TABLES = [
    f"bridge_projection_{n}" for n in ("tags", "failures", "dead_letters", "skipped", "tables")
]


@pytest.fixture(params=DATABASES)
def url(request: pytest.FixtureRequest) -> str:
    return url_of(request, request.param)


def _apply(store: SqlStore, *events: IncomingEvent) -> int:
    """Advance the offset by one for each event, and return the offset before that."""

    async def work() -> int:
        async with store:
            claim = await store.claim(KEY, "id-1", 0)
            await store.known(KEY, [one.key for one in events])
            async with store.advance(claim, claim.next_offset + len(events), events):
                return claim.next_offset

    return asyncio.run(work())


def test_sync_objects_are_refused_with_the_way_out() -> None:
    engine = create_engine("sqlite://")
    given: Any
    for given in (engine, Session(engine), async_sessionmaker(), None):
        with pytest.raises(ConfigError, match="needs a URL or an AsyncEngine"):
            SqlStore(given)


def test_the_url_of_a_sync_driver_works(url: str) -> None:
    parsed = make_url(url)
    backend = parsed.get_backend_name()
    driver = {"sqlite": "pysqlite", "postgresql": "psycopg2"}.get(backend, "pymysql")
    assert _apply(SqlStore(parsed.set(drivername=f"{backend}+{driver}")), _FIRST) == 0
    assert _apply(SqlStore(parsed.set(drivername=backend))) == 1


def test_other_databases_and_drivers_are_refused() -> None:
    with pytest.raises(ConfigError, match="oracle are not supported"):
        _apply(SqlStore("oracle://"))
    with pytest.raises(SetupError, match="no asyncio driver"):
        _apply(SqlStore("sqlite+pysqlcipher://"))


@pytest.mark.parametrize("url", SERVERS, indirect=True)
def test_a_wrong_url_is_no_outage(url: str) -> None:
    parsed = make_url(url)
    with pytest.raises(SetupError) as unknown:
        _apply(SqlStore(parsed.set(database="missing")))
    assert unknown.value.code == "database-unknown"
    with pytest.raises(SetupError) as login:
        _apply(SqlStore(parsed.set(username="nobody", password="wrong")))
    assert login.value.code in ("database-login", "database-privilege")
    with pytest.raises(ConfigError, match="colour"):
        _apply(SqlStore(parsed.update_query_dict({"colour": "red"})))


@pytest.mark.parametrize("late", [False, True])
def test_an_offset_that_was_set_back_is_refused(url: str, late: bool) -> None:
    store = SqlStore(url)
    _apply(store, _FIRST._replace(late=late))
    for change in ("UPDATE {} SET next_offset = 0", "DELETE FROM {}"):
        run_sql(url, change.format("bridge_projection_offsets"))
        with pytest.raises(OperatorError, match="bridge projection reset") as refused:
            _apply(store)
        assert refused.value.code == "projection-offsets"


def test_reopening_takes_one_query_and_notices_dropped_tables(url: str) -> None:
    engine, statements = create_async_engine(async_url(url), poolclass=NullPool), []
    store = SqlStore(engine)
    _apply(store, _FIRST)
    event.listen(engine.sync_engine, "before_cursor_execute", lambda *a: statements.append(a[2]))

    async def reopen() -> None:
        async with store, store:
            assert len(statements) == 1

    asyncio.run(reopen())
    run_sql(url, "DROP TABLE bridge_projection_failures")
    _apply(store)
    assert run_sql(url, "SELECT * FROM bridge_projection_failures") == []


def test_a_store_is_not_shared_between_running_loops() -> None:
    async def work() -> None:
        async with SqlStore("sqlite://") as store:
            with pytest.raises(ConfigError, match="another thread"):
                await asyncio.to_thread(_apply, store)

    asyncio.run(work())


def test_a_retry_and_a_reset_cannot_be_committed_early(url: str) -> None:
    async def work() -> None:
        async with SqlStore(url) as store:
            control = store.control
            async with store.advance(await store.claim(KEY, "id-1", 0), 1, [_FIRST]) as tx:
                await control.add_dead_letters(tx, "totals", [letter(1, "ValueError")])
            [(first, _)] = await control.waiting("totals")
            for transaction in (
                control.take("totals", first),
                control.reset("totals", TAGS, START),
            ):
                with pytest.raises(HandlerMisuseError):  # noqa: PT012
                    async with transaction as tx:
                        with suppress(Exception):
                            await tx.exec_driver_sql("COMMIT")
                        await store.after_handler(tx, failed=False)
                assert await control.waiting("totals") == [(first, 1)]

    asyncio.run(work())


@pytest.mark.parametrize("url", SERVERS[:3:2], indirect=True)
def test_the_tables_may_be_in_another_schema(url: str) -> None:
    schema = f"Offsets {secrets.token_hex(4)}"
    quoted, cascade = (f'"{schema}"', "CASCADE") if "postgres" in url else (f"`{schema}`", "")
    with pytest.raises(SetupError, match=schema):
        _apply(SqlStore(url, schema=schema))
    run_sql(url, f"CREATE SCHEMA {quoted}")
    try:
        _apply(SqlStore(url, schema=schema), _FIRST)
        assert run_sql(url, f"SELECT sequence_nr FROM {quoted}.bridge_projection_heads") == [(1,)]
    finally:
        run_sql(url, f"DROP SCHEMA {quoted} {cascade}")


@pytest.fixture
def role(url: str) -> Iterator[str]:
    """A role that may use the tables of version 0.1.0, the only ones, but not create any."""
    name = f"worker_{secrets.token_hex(4)}"
    _apply(SqlStore(url), _FIRST)
    run_sql(url, f"DROP TABLE {', '.join(_NEW_TABLES)}")
    if "postgres" in url:
        run_sql(url, f"CREATE ROLE {name} LOGIN PASSWORD 'secret'")
        run_sql(url, "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        drop = f"DROP OWNED BY {name}; DROP ROLE {name}"
    else:
        run_sql(url, f"CREATE USER {name}")  # MySQL's driver sends a password only over TLS
        drop = f"DROP USER {name}"
    _grant(url, name, _FIRST_TABLES)
    yield name
    run_sql(url, drop)


def _grant(url: str, role: str, tables: list[str]) -> None:
    for table in tables:
        run_sql(url, f"GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {role}")


@pytest.mark.parametrize("url", SERVERS, indirect=True)
def test_a_role_that_may_not_create_tables_gets_a_remedy(url: str, role: str) -> None:
    password = "secret" if "postgres" in url else ""
    store = SqlStore(make_url(url).set(username=role, password=password))
    with pytest.raises(SetupError, match="creating the tables") as refused:
        _apply(store)
    assert refused.value.code == "database-privilege"
    assert refused.value.hint.startswith("start the projection once with the role that owns")
    assert "SELECT, INSERT, UPDATE and DELETE on all tables" in refused.value.hint

    assert _apply(SqlStore(url)) == 1
    with pytest.raises(SetupError, match="grant the projection's role SELECT, INSERT"):
        _apply(store)
    _grant(url, role, _NEW_TABLES)

    async def park() -> None:
        async with store, store.advance(await store.claim(KEY, "id-1", 0), 2, ()) as tx:
            assert await store.control.add_dead_letters(tx, "totals", [letter(2, "ValueError")])

    asyncio.run(park())


@pytest.mark.parametrize("url", _MYSQL, indirect=True)
def test_only_innodb_can_roll_back(url: str) -> None:
    run_sql(url, "CREATE TABLE unrelated (n int) ENGINE=MyISAM")
    _apply(SqlStore(url))
    run_sql(url, "ALTER TABLE bridge_projection_offsets ENGINE=MyISAM")
    with pytest.raises(SetupError, match="bridge_projection_offsets does not use InnoDB"):
        _apply(SqlStore(url))


def test_sqlite_without_a_journal_cannot_roll_back(tmp_path: Path) -> None:
    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/model.db", poolclass=NullPool)
    turn_off = "PRAGMA journal_mode = OFF"
    event.listen(engine.sync_engine, "connect", lambda raw, _: raw.cursor().execute(turn_off))
    with pytest.raises(SetupError, match="cannot roll a write back"):
        _apply(SqlStore(engine))


@pytest.mark.parametrize("url", _MYSQL, indirect=True)
def test_a_key_that_mysql_would_cut_is_refused(url: str) -> None:
    for key in (ANNA._replace(entity=b"x" * 2049), ANNA._replace(source="/" * 501)):
        with pytest.raises(SetupError, match="MariaDB and MySQL can index"):
            _apply(SqlStore(url), _FIRST._replace(key=key))


@pytest.mark.parametrize("url", _MYSQL, indirect=True)
def test_an_applications_connection_gets_its_settings_back(url: str) -> None:
    engine = create_async_engine(async_url(url), pool_size=1, max_overflow=0)

    async def settings() -> Any:
        async with engine.connect() as connection:
            query = "SELECT CONNECTION_ID(), @@wait_timeout, @@innodb_lock_wait_timeout"
            return (await connection.exec_driver_sql(query)).one()

    async def work() -> None:
        before = await settings()
        async with SqlStore(engine) as store:
            claim = await store.claim(KEY, "id-1", 0)
            with suppress(ZeroDivisionError):
                async with store.advance(claim, 1, ()):
                    raise ZeroDivisionError
        assert await settings() == before
        await engine.dispose()

    asyncio.run(work())


async def _await_statistics(connection: Any) -> None:
    """Wait until PostgreSQL has published the session's counters, which it does when idle."""

    async def scans() -> int:
        await connection.commit()
        query = "SELECT pg_stat_get_numscans('pg_transform'::regclass)"
        return int((await connection.exec_driver_sql(query)).scalar())

    before = await scans()
    await connection.exec_driver_sql("SELECT * FROM pg_transform")  # nothing else scans it
    async with asyncio.timeout(60):
        while await scans() == before:
            await asyncio.sleep(0.05)


async def _work_done(engine: Any, steps: list[int]) -> int:
    """Return a counter that grows with the rows that the engine's only connection has read."""
    async with engine.connect() as connection:
        if engine.dialect.name == "sqlite":
            driver = (await connection.get_raw_connection()).driver_connection
            await driver.set_progress_handler(lambda: steps.append(1), 10)
            return len(steps)
        if engine.dialect.name != "postgresql":
            rows = await connection.exec_driver_sql("SHOW STATUS LIKE 'Handler_read%%'")
            return sum(int(value) for _, value in rows)
        await _await_statistics(connection)
        query = (
            "SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables)"
            " + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)"
        )
        return int((await connection.exec_driver_sql(query)).scalar())


def test_look_ups_do_not_read_other_entities(url: str) -> None:
    """The store's statements are first used on empty tables, so a cached plan would show."""
    engine = create_async_engine(async_url(url), pool_size=1, max_overflow=0)
    keys, steps = [EntityKey(ANNA.source, b"%d" % n) for n in range(5_000)], []
    events = [IncomingEvent(key, 1, late, 0) for key in keys for late in (False, True)]

    async def look_up(store: SqlStore) -> None:
        await store.known(KEY, keys[:5])
        for entity in ("7", "missing"):
            await store.control.has_applied("totals", entity, 1)
        await store.claim(KEY, "id-1", 0)

    async def work() -> int:
        async with SqlStore(engine) as store:
            for _ in range(12):
                await look_up(store)
            async with store.advance(await store.claim(KEY, "id-1", 0), 1, events):
                pass
            before = await _work_done(engine, steps)
            await look_up(store)
            after = await _work_done(engine, steps)
        await engine.dispose()
        return after - before

    assert 0 < asyncio.run(work()) < 500
