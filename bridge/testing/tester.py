"""Build events, and run a projection's functions on them through the code that a worker uses."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack
from dataclasses import replace
from functools import partial
from tempfile import TemporaryDirectory
from types import MappingProxyType
from typing import Any, Final, NamedTuple, Self
from uuid import UUID

from sqlalchemy import URL, Engine, Executable, MetaData, Row, text
from sqlalchemy.ext.asyncio import AsyncEngine

from bridge import writer
from bridge.clock import wall_clock_ms
from bridge.core.projection.offsets import PartitionKey
from bridge.errors import ConfigError
from bridge.projections import Projection, SqlStore
from bridge.projections.handlers.calling import RepeatBatchError
from bridge.projections.handlers.delivery import Deliverer, HandlerFailedError
from bridge.projections.stores.base import opened
from bridge.projections.stores.engines import engine_or_url, new_engine
from bridge.projections.stores.repeats import SmallerBatchesError
from bridge.records.inbound import Event
from bridge.records.json_null import is_json_null
from bridge.writer.encoding import check_append, encode_events
from bridge.writer.events import Model, is_model_class

__all__ = ["AsyncProjectionTester", "ProjectionTester", "make_events"]

type _Tested = Projection | Callable[..., Any]
type _Tables = MetaData | str | Sequence[str]
type _Database = str | URL | Engine | AsyncEngine | None

TOPIC: Final = "test.events"

_KEY = PartitionKey("bridge.testing", TOPIC, 0)
"""No projection can have this name, so a test moves no offset of a real one."""


def make_events(
    persistence_id: str | int | UUID,
    *events: Model | writer.Event,
    after: int = 0,
    replayed: bool = False,
    compacted: bool = False,
) -> list[Event]:
    """Return an entity's events as a handler would receive them after `bridge.writer.append`.

    Args:
        events: pydantic models and dataclasses, whose class names become the event types, or
            instances of `bridge.writer.Event`.
        after: the sequence number before the first event.
        replayed: they come again after a reset.
        compacted: they come from a compacted topic, where `Event.tombstone` has no payload.

    Raises:
        InvalidEventError: `append` would refuse an event.
    """
    stored_id = check_append(persistence_id, after, len(events))
    written = [
        writer.Event(payload=event)
        if is_model_class(type(event)) and not isinstance(event, writer.Event)
        else event
        for event in events
    ]
    received = [
        Event(
            persistence_id=stored_id,
            sequence_nr=number,
            payload=row["payload"],
            type=row["event_type"],
            content_type=row["content_type"],
            tags=tuple(row["tags"]),
            timestamp_ms=row["timestamp_ms"],
            metadata=MappingProxyType(row["metadata"]),
            journal="events",
            source="/test/events",
            late=False,
            topic=TOPIC,
            partition=0,
            offset=number - 1,
            replayed=replayed,
            deleted=is_json_null(row["payload"], row["content_type"]),
        )
        for number, row in enumerate(encode_events(stored_id, written, wall_clock_ms), after + 1)  # type: ignore[arg-type]
    ]
    return list(map(_as_compacted, received)) if compacted else received


def _as_compacted(event: Event) -> Event:
    return replace(event, payload=b"") if event.deleted else event


class _Opened(NamedTuple):
    projection: Projection
    engine: AsyncEngine


class AsyncProjectionTester:
    """An async context manager that applies events to a read model in a test database.

    Args:
        projection: a projection, whose own store is not used, or just a handler.
        tables: the read model's tables to create: a `MetaData`, or one or more SQL statements.
        database: a URL or an engine; of a synchronous engine only the URL is used. None uses a
            temporary SQLite file. Its tables and rows are kept.
    """

    def __init__(
        self, projection: _Tested, tables: _Tables = (), *, database: _Database = None
    ) -> None:
        if not isinstance(tables, MetaData | Sequence):
            raise ConfigError(
                f"tables is {type(tables).__name__}", "pass Base.metadata, or SQL statements"
            )
        self._tested = projection
        self._tables = [tables] if isinstance(tables, str) else tables
        self._database = database
        self._cleanup = AsyncExitStack()
        self._open: _Opened | None = None

    async def __aenter__(self) -> Self:
        async with AsyncExitStack() as cleanup:
            engine = _engine(self._database, cleanup)
            store = SqlStore(engine)
            if isinstance(self._tested, Projection):
                projection = replace(self._tested, store=store)
            else:
                projection = Projection("test", ["test"], self._tested, store)
            await cleanup.enter_async_context(opened(store))
            async with engine.begin() as connection:
                if isinstance(self._tables, MetaData):
                    await connection.run_sync(self._tables.create_all)
                else:
                    for statement in self._tables:
                        await connection.exec_driver_sql(statement)
            self._open, self._cleanup = _Opened(projection, engine), cleanup.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._open = None
        await self._cleanup.aclose()

    async def apply(self, events: Iterable[Event]) -> None:
        """Deliver all events once and in order, in transactions of `batch_max_records` events.

        Raises:
            Exception: that of the handler, at its first attempt. Its transaction is rolled back.
        """
        projection, events = self._opened().projection, list(events)
        if wrong := [type(event).__name__ for event in events if not isinstance(event, Event)]:
            raise ConfigError(
                f"apply got {wrong[0]}, not bridge.projections.Event",
                "build the events with make_events(persistence_id, …)",
            )
        deliverer, size = Deliverer(projection), projection.batch_max_records
        for start in range(0, len(events), size):
            batch = events[start : start + size]
            try:
                deliver = partial(deliverer.deliver, batch)
                await self._run(deliver, in_transaction=projection.delivery == "exactly_once")
            except SmallerBatchesError:
                for event in batch:
                    await self._run(partial(deliverer.deliver, [event]))

    async def reset(self) -> None:
        """Call the projection's `on_reset`, and raise its exception, if any."""
        projection = self._opened().projection
        if projection.on_reset is None:
            raise ConfigError(f"projection {projection.name} has no on_reset")
        await self._run(Deliverer(projection, projection.on_reset).call_with_transaction)

    async def query(
        self, statement: str | Executable, parameters: Mapping[str, Any] | None = None
    ) -> list[Row[Any]]:
        """Run and commit a statement. Return its rows, which compare equal to tuples."""
        async with self._opened().engine.begin() as connection:
            executable = text(statement) if isinstance(statement, str) else statement
            result = await connection.execute(executable, parameters)
            return list(result) if result.returns_rows else []

    def _opened(self) -> _Opened:
        if self._open is None:
            raise ConfigError("the tester is not open", "use it inside its `with` block")
        return self._open

    async def _run(
        self, work: Callable[[Any], Coroutine[Any, Any, None]], *, in_transaction: bool = True
    ) -> None:
        store = self._opened().projection.store
        while True:
            try:
                if not in_transaction:
                    return await work(None)
                claim = await store.claim(_KEY, TOPIC, 0)
                async with store.advance(claim, claim.next_offset + 1, ()) as tx:
                    return await work(tx)
            except SmallerBatchesError:
                raise
            except RepeatBatchError:
                continue
            except HandlerFailedError as e:
                failure = e.error
            raise failure


class ProjectionTester:
    """`AsyncProjectionTester` for tests that are not async. It runs its own event loop."""

    def __init__(
        self, projection: _Tested, tables: _Tables = (), *, database: _Database = None
    ) -> None:
        self._tester = AsyncProjectionTester(projection, tables, database=database)
        self._runner: asyncio.Runner | None = None

    def __enter__(self) -> Self:
        if asyncio._get_running_loop() is not None:
            raise ConfigError(
                "ProjectionTester cannot run inside an event loop",
                "use `async with AsyncProjectionTester(…)`",
            )
        with ExitStack() as cleanup:
            self._runner = cleanup.enter_context(asyncio.Runner())
            cleanup.callback(setattr, self, "_runner", None)
            self._run(self._tester.__aenter__)
            cleanup.callback(self._run, self._tester.__aexit__)
            self._cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def apply(self, events: Iterable[Event]) -> None:
        """See `AsyncProjectionTester.apply`."""
        self._run(partial(self._tester.apply, events))

    def reset(self) -> None:
        """See `AsyncProjectionTester.reset`."""
        self._run(self._tester.reset)

    def query(
        self, statement: str | Executable, parameters: Mapping[str, Any] | None = None
    ) -> list[Row[Any]]:
        """See `AsyncProjectionTester.query`."""
        return self._run(partial(self._tester.query, statement, parameters))

    def _run[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        if self._runner is None:
            raise ConfigError("the tester is not open", "use it inside its `with` block")
        return self._runner.run(work())


def _engine(database: _Database, cleanup: AsyncExitStack) -> AsyncEngine:
    if database is None:
        database = f"sqlite:///{cleanup.enter_context(TemporaryDirectory())}/model.db"
    elif isinstance(database, Engine):
        database = database.url
        if database.get_backend_name() == "sqlite" and database.database in (None, "", ":memory:"):
            raise ConfigError(
                "the tester cannot share a synchronous engine's SQLite database in memory",
                "use a file or an asyncio engine, or leave out `database`",
            )
    given = engine_or_url(database)
    if isinstance(given, AsyncEngine):
        return given
    engine = new_engine(given)
    cleanup.push_async_callback(engine.dispose)
    return engine
