"""Nothing that a handler is, does or raises moves the offset past an event that was not applied."""

import asyncio
import functools
import sys
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any

import pytest
from sqlalchemy import Connection, NullPool, text
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from bridge.config import Config
from bridge.core.model.backoff import Backoff
from bridge.core.model.rows import JournalRow
from bridge.core.projection.offsets import PartitionKey
from bridge.errors import ConfigError, OperatorError, SetupError, UnavailableError
from bridge.kafka.factory import topic_names
from bridge.projections import Event, MemoryStore, Projection, SqlStore
from bridge.projections.running import run_in_background
from bridge.projections.stores.base import ClaimLostError
from bridge.projections.worker.applier import Applier
from bridge.projections.worker.assemble import subscription_of
from bridge.records.encoder import RowEncoder
from bridge.records.inbound import InboundRecord
from bridge.records.outbound import mark_late
from bridge.records.topic_facts import TopicFacts
from tests.projections.stores.databases import (
    DATABASES,
    POSTGRES,
    SERVERS,
    async_url,
    is_connected,
    session_id,
    sync_engine,
    url_of,
)
from tests.services import PostgresServer
from tests.services.pgbouncer import PgBouncer, session_states

CONFIG = Config.model_validate(
    {
        "app": "shop",
        "kafka": {"bootstrap_servers": "127.0.0.1:1"},
        "journals": {"orders": {"url": "sqlite:////unused.db", "layout": "bridge"}},
    }
)
TOPIC = "shop.orders"
ALL = list(range(1, 11))
BAD = 6
INSERT = text("INSERT INTO applied VALUES (:n)")
Mistake = Callable[[Any], Awaitable[object]]


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "bridge.projections.worker.applier.RETRY_PAUSE", Backoff(first_ms=1, max_ms=1)
    )


class Model:
    """A table of the sequence numbers that were applied."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.on_mysql = url.startswith(("mysql", "mariadb"))
        self._engine = sync_engine(url)
        self.run("CREATE TABLE applied (n integer)")
        self.run("CREATE TABLE taken (n integer PRIMARY KEY)")
        self.run("INSERT INTO taken VALUES (1)")

    def run(self, statement: str) -> list[Any]:
        with self._engine.begin() as connection:
            result = connection.exec_driver_sql(statement)
            return list(result.scalars()) if result.returns_rows else []

    def applied(self) -> list[int]:
        return sorted(self.run("SELECT n FROM applied"))

    def assert_stops_at_the_bad_event(self, handler: Any, why: str = "", **options: Any) -> None:
        with pytest.raises(OperatorError, match=rf"event 'anna'/{BAD} .*({why})"):
            project(handler, SqlStore(self.url, **options))
        assert self.applied() == ALL[: BAD - 1]
        assert self.run("SELECT next_offset FROM bridge_projection_offsets") == [BAD - 1]
        project(apply, SqlStore(self.url))
        assert self.applied() == ALL


@pytest.fixture(params=DATABASES)
def model(request: pytest.FixtureRequest) -> Model:
    return Model(url_of(request, request.param))


def new_record(number: int, partition: int, *, late: bool = False) -> InboundRecord:
    row = JournalRow(("anna", "bert")[partition], number, b"{}", ("orders",), 1, None, None, (), ())
    facts = {TOPIC: TopicFacts(TOPIC, "id", 1, 1_000_000, -1, 2**63 - 1, 2**63 - 1, False)}
    [encoded] = RowEncoder(topic_names(CONFIG, "orders"), "/shop/orders").encode([row], facts, 0)
    [record] = (mark_late(encoded) if late else encoded).records
    headers = [(name, value.encode()) for name, value in record.headers]
    return InboundRecord(TOPIC, partition, number - 1, record.key, record.value, headers)


def new_applier(projection: Projection) -> Applier:
    async def go_on(_: float) -> bool:
        return False

    return Applier(projection, subscription_of(projection, CONFIG), go_on)


def project(handler: Any, store: Any, partitions: int = 1, **options: Any) -> None:
    """Apply ten events of each partition as a worker does, claiming again after a lost claim."""
    projection = Projection("totals", ["orders"], handler, store, **{"attempts": 2, **options})

    async def work() -> None:
        applier = new_applier(projection)
        await store.open()
        try:
            for _ in range(20):
                moved = []
                for partition in range(partitions):
                    claim = await store.claim(PartitionKey("totals", TOPIC, partition), "id", 0)
                    records = [new_record(n, partition) for n in ALL[claim.next_offset :]]
                    moved.append(await applier.apply(claim, records))
                if all(claim and claim.next_offset == len(ALL) for claim in moved):
                    return
            pytest.fail("the projection loops")
        finally:
            await store.close()

    asyncio.run(work())


async def apply(event: Event, tx: AsyncConnection) -> None:
    await tx.execute(INSERT, {"n": event.sequence_nr})


def apply_plain(event: Event, tx: Connection) -> None:
    tx.execute(INSERT, {"n": event.sequence_nr})


def then(mistake: Mistake) -> Callable[[Event, Any], Awaitable[None]]:
    """Return a handler that makes a mistake at one event, after applying it."""

    async def handler(event: Event, tx: Any) -> None:
        await apply(event, tx)
        if event.sequence_nr == BAD:
            await mistake(tx)

    return handler


def decorated(function: Callable[..., Any]) -> Callable[..., Any]:
    return functools.wraps(function)(lambda *args: function(*args))  # noqa: PLW0108


class Forwarding:
    def __call__(self, event: Event, tx: Any) -> Awaitable[None]:
        return apply(event, tx)


async def forgets_await(event: Event, tx: Any) -> Awaitable[None]:
    return apply(event, tx)


async def in_async_session(event: Event, tx: Any) -> None:
    async with AsyncSession(bind=tx) as session:
        await session.execute(INSERT, {"n": event.sequence_nr})
        await session.commit()


def in_session(event: Event, tx: Any) -> None:
    with Session(bind=tx) as session:
        session.execute(INSERT, {"n": event.sequence_nr})
        session.commit()


def writes_first(event: Event, tx: Any) -> Awaitable[None]:
    apply_plain(event, tx)
    return asyncio.sleep(0)


async def leaves_a_savepoint(event: Event, tx: AsyncConnection) -> None:
    if (left := tx.get_nested_transaction()) is not None:
        await left.rollback()
    await tx.begin_nested()
    await apply(event, tx)


async def catches_inside_a_savepoint(event: Event, tx: AsyncConnection) -> None:
    with suppress(IntegrityError):
        async with tx.begin_nested():
            await tx.execute(text("INSERT INTO taken VALUES (1)"))
    await apply(event, tx)


SOUND = {
    "lambda": lambda event, tx: apply(event, tx),  # noqa: PLW0108
    "decorator": decorated(apply),
    "partial": functools.partial(decorated(apply)),
    "object": Forwarding(),
    "task": lambda event, tx: asyncio.ensure_future(apply(event, tx)),
    "forgotten await": forgets_await,
    "dispatcher": lambda event, tx: (apply, apply_plain)[event.sequence_nr % 2](event, tx),
    "sessions": lambda event, tx: (in_async_session, in_session)[event.sequence_nr % 2](event, tx),
    "writes first": writes_first,
    "open savepoint": leaves_a_savepoint,
    "savepoint": catches_inside_a_savepoint,
}


@pytest.mark.filterwarnings("ignore:coroutine 'apply' was never awaited")  # the first task's
@pytest.mark.parametrize("kind", SOUND)
@pytest.mark.sampled
def test_each_event_is_applied_once(model: Model, kind: str) -> None:
    project(SOUND[kind], SqlStore(model.url))
    assert model.applied() == ALL


@pytest.mark.parametrize("kind", ["lambda", "decorator", "future"])
def test_results_are_awaited_without_a_transaction(kind: str) -> None:
    seen: list[int] = []

    async def note(event: Event) -> None:
        seen.append(event.sequence_nr)

    with ThreadPoolExecutor() as pool:
        handlers = {
            "lambda": lambda event: note(event),  # noqa: PLW0108
            "decorator": decorated(note),
            "future": lambda event: pool.submit(note, event),
        }
        project(handlers[kind], MemoryStore(), delivery="at_least_once")
    assert seen == ALL


def test_the_memory_store_awaits_and_undoes_nested_changes() -> None:
    store, failures = MemoryStore(), [ValueError()]
    store.rows["anna"] = {"numbers": []}

    async def note(event: Event, tx: dict[str, Any]) -> None:
        tx["anna"]["numbers"].append(event.sequence_nr)
        if event.sequence_nr == BAD and failures:
            raise failures.pop()

    project(lambda event, tx: note(event, tx), store)  # noqa: PLW0108
    assert store.rows == {"anna": {"numbers": ALL}}


def test_generators_are_refused() -> None:
    def plain(event: Event, _: object) -> Any:
        yield event

    async def asynchronous(event: Event, _: object) -> Any:
        yield event

    for handler in (plain, asynchronous):
        with pytest.raises(ConfigError, match="is a generator"):
            project(functools.partial(handler), MemoryStore())
        with pytest.raises(OperatorError, match=r"'anna'/1 .*returned a generator"):
            project(decorated(handler), MemoryStore())


async def _on_driver(tx: AsyncConnection, method: str) -> None:
    driver: Any = (await tx.get_raw_connection()).driver_connection
    await (driver.execute(method) if tx.dialect.driver == "asyncpg" else getattr(driver, method)())


async def _rolls_back_and_writes(tx: AsyncConnection) -> None:
    await tx.exec_driver_sql("ROLLBACK")
    await tx.exec_driver_sql("SAVEPOINT again")
    await tx.execute(INSERT, {"n": 99})


ENDINGS: dict[str, Mistake] = {
    "commit": lambda tx: tx.commit(),
    "rollback": lambda tx: tx.rollback(),
    "close": lambda tx: tx.close(),
    "raw commit": lambda tx: tx.exec_driver_sql("COMMIT"),
    "raw end": lambda tx: tx.execute(
        text("/* done */ " + ("commit work" if tx.dialect.name == "mysql" else "end"))
    ),
    "raw rollback": lambda tx: tx.exec_driver_sql("ROLLBACK"),
    "driver commit": lambda tx: _on_driver(tx, "commit"),
    "driver rollback": lambda tx: _on_driver(tx, "rollback"),
    "rollback and write": _rolls_back_and_writes,
}


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.sampled
def test_ending_the_transaction_fails_the_event(model: Model, ending: str) -> None:
    async def hides_it(tx: Any) -> None:
        with suppress(Exception):
            await ENDINGS[ending](tx)

    for mistake in (ENDINGS[ending], hides_it):
        if model.on_mysql and ending.startswith("driver") and mistake is hides_it:
            project(then(mistake), SqlStore(model.url))  # the call has had no effect
            assert model.applied() == ALL
        else:
            model.assert_stops_at_the_bad_event(then(mistake), "committed, rolled back or closed")
        for table in ("applied", "bridge_projection_offsets", "bridge_projection_heads"):
            model.run(f"DELETE FROM {table}")


def test_a_plain_handler_cannot_roll_back_through_a_session(model: Model) -> None:
    def handler(event: Event, tx: Connection) -> None:
        with Session(bind=tx) as session:
            session.execute(INSERT, {"n": event.sequence_nr})
            (session.rollback if event.sequence_nr == BAD else session.commit)()

    model.assert_stops_at_the_bad_event(handler, "rolled back")


@pytest.mark.parametrize("model", SERVERS[2:], indirect=True)
@pytest.mark.parametrize(
    "statement",
    ["TRUNCATE taken", "CREATE TABLE more (n int)", "BEGIN", "LOCK TABLES taken WRITE"],
)
def test_an_implicit_commit_fails_the_event(model: Model, statement: str) -> None:
    async def hides_it(tx: AsyncConnection) -> None:
        with suppress(Exception):
            await tx.exec_driver_sql(statement)

    model.assert_stops_at_the_bad_event(then(hides_it), "TRUNCATE, LOCK TABLES and DDL")


@pytest.mark.parametrize("model", ["sqlite", *POSTGRES], indirect=True)
def test_a_swallowed_statement_that_ends_the_transaction_is_named(model: Model) -> None:
    insert = "INSERT OR ROLLBACK" if model.url.startswith("sqlite") else "INSERT"

    async def swallow(tx: AsyncConnection) -> None:
        with suppress(IntegrityError):
            await tx.execute(text(f"{insert} INTO taken VALUES (1)"))

    model.assert_stops_at_the_bad_event(then(swallow), "begin_nested")


def test_a_rejected_statement_names_the_handlers_line_and_the_error_code(model: Model) -> None:
    async def violate(tx: AsyncConnection) -> None:
        await tx.execute(text("INSERT INTO taken VALUES (1)"))

    code = "SQLSTATE 23505|error 1062|SQLITE_CONSTRAINT_PRIMARYKEY"
    model.assert_stops_at_the_bad_event(then(violate), rf"at test_handlers.py:\d+ \(({code})\)")


def test_the_isolation_level_cannot_be_changed(model: Model) -> None:
    model.assert_stops_at_the_bad_event(
        then(lambda tx: tx.execution_options(isolation_level="AUTOCOMMIT"))
    )


class Unusual(BaseException):
    pass


class DisconnectingStore(MemoryStore):
    def is_gone(self, error: BaseException) -> bool:
        return isinstance(error, DBAPIError)


RAISED = [
    asyncio.CancelledError(),
    StopIteration(),
    StopAsyncIteration(),
    Unusual(),
    ClaimLostError(),
    UnavailableError("another service is down"),
    DBAPIError("SELECT 1", None, OSError(), connection_invalidated=True),
]


@pytest.mark.parametrize("error", RAISED, ids=lambda error: type(error).__name__)
@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
@pytest.mark.parametrize("is_async", [False, True])
def test_any_exception_fails_its_event(error: BaseException, delivery: str, is_async: bool) -> None:
    def plain(event: Event, *_: object) -> None:
        if event.sequence_nr == BAD:
            raise error

    async def asynchronous(event: Event, *_: object) -> None:
        plain(event)

    store = DisconnectingStore()
    with pytest.raises(OperatorError, match=f"/{BAD} "):
        project(asynchronous if is_async else plain, store, partitions=2, delivery=delivery)
    offsets = asyncio.run(store.stored("totals")).values()
    assert max(stored.next_offset for stored in offsets) == BAD - 1


@pytest.mark.parametrize("delivery", ["exactly_once", "at_least_once"])
def test_exiting_stops_the_projection_with_an_error(delivery: str) -> None:
    with pytest.raises(OperatorError, match=rf"'anna'/{BAD} .*SystemExit"):
        project(
            lambda e, *_: e.sequence_nr == BAD and sys.exit(0), MemoryStore(), delivery=delivery
        )


@pytest.mark.parametrize("model", SERVERS, indirect=True)
@pytest.mark.parametrize("afterwards", ["returns", "writes"])
@pytest.mark.sampled
def test_idling_at_one_event_is_no_endless_outage(model: Model, afterwards: str) -> None:
    async def idle_too_long(tx: AsyncConnection) -> None:
        session = await session_id(tx)
        while is_connected(model.url, session):
            await asyncio.sleep(0.05)
        if afterwards == "writes":
            await tx.execute(INSERT, {"n": 99})

    model.assert_stops_at_the_bad_event(then(idle_too_long), "max_idle_s", max_idle_s=0.5)


@pytest.mark.parametrize("state", ["23514", "42501", "53200", "08006"])
def test_a_deferred_trigger_is_blamed_on_its_event(database_url: str, state: str) -> None:
    model = Model(database_url)
    model.run(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql"
        f" AS $$ BEGIN RAISE SQLSTATE '{state}'; END $$;"
        " CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON taken INITIALLY DEFERRED"
        " FOR EACH ROW EXECUTE FUNCTION refuse()"
    )
    model.assert_stops_at_the_bad_event(
        then(lambda tx: tx.execute(text("INSERT INTO taken VALUES (2)")))
    )


def test_an_autocommit_engine_is_refused(model: Model) -> None:
    url = async_url(model.url)
    ordinary = create_async_engine(url, poolclass=NullPool)
    switch = {"isolation_level": None} if "sqlite" in url.drivername else {"autocommit": True}
    engines = [
        create_async_engine(url, poolclass=NullPool, isolation_level="AUTOCOMMIT"),
        ordinary.execution_options(isolation_level="AUTOCOMMIT"),
    ]
    if "asyncpg" not in url.drivername:  # it has no such option
        engines.append(create_async_engine(url, poolclass=NullPool, connect_args=switch))
    if "sqlite" in url.drivername:
        flag = {"autocommit": True}
        engines.append(create_async_engine(url, poolclass=NullPool, connect_args=flag))
    for engine in engines:
        with pytest.raises(ConfigError, match="commits each statement"):
            project(apply, SqlStore(engine))


def test_reading_offsets_does_not_end_a_batch_on_a_shared_connection() -> None:
    store, reads = SqlStore("sqlite:///:memory:"), []

    async def handler(event: Event, tx: AsyncConnection) -> None:
        if event.sequence_nr == BAD:
            reads.append(asyncio.create_task(store.stored("totals")))
        await tx.execute(text("SELECT 1"))

    async def work() -> None:
        await store.open()
        claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
        applier = new_applier(Projection("totals", ["orders"], handler, store, attempts=1))
        await applier.apply(claim, [new_record(n, 0) for n in ALL])
        [stored] = await asyncio.gather(*reads)
        assert stored[TOPIC, 0].next_offset >= BAD
        await store.close()

    asyncio.run(work())


def test_a_cancelled_worker_interrupts_the_block() -> None:
    class Cancelling:
        async def run(self) -> None:
            task = asyncio.current_task()
            assert task is not None
            task.cancel()
            await asyncio.Event().wait()

        def stop(self) -> None:
            pass

        async def caught_up(self) -> bool:
            return False

    async def block() -> None:
        async with run_in_background(Cancelling()):
            await asyncio.Event().wait()

    with pytest.raises(OperatorError, match="was cancelled"):
        asyncio.run(block())


@pytest.mark.parametrize("own_engine", [False, True])
def test_a_projection_leaves_nothing_in_pooled_sessions(pooled_url: str, own_engine: bool) -> None:
    model, before = Model(pooled_url), session_states(pooled_url)
    engine = create_async_engine(pooled_url.replace("sql:", "sql+psycopg:"), poolclass=NullPool)
    project(apply, SqlStore(engine if own_engine else pooled_url))
    assert model.applied() == ALL
    assert session_states(pooled_url) == before


def test_statement_mode_is_refused(postgres: PostgresServer) -> None:
    with (
        closing(PgBouncer(postgres, pool_mode="statement")) as pooler,
        pytest.raises(SetupError, match="pool_mode"),
    ):
        project(apply, SqlStore(pooler.url(postgres.url())))
