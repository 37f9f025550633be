"""The connections and transactions of a `SqlStore`."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    contextmanager,
    nullcontext,
    suppress,
)
from typing import Any, Final

from sqlalchemy import URL, Connection, StaticPool, func, update
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

from bridge.core.projection.offsets import PartitionKey
from bridge.drivers.failures import mark_reached, was_reached
from bridge.errors import BridgeError, ConfigError, SetupError
from bridge.projections.stores.base import ClaimLostError, ConflictError
from bridge.projections.stores.dialects.base import SessionSettings, StoreDialect
from bridge.projections.stores.dialects.mysql import MysqlStoreDialect
from bridge.projections.stores.dialects.postgres import PostgresStoreDialect
from bridge.projections.stores.dialects.sqlite import SqliteStoreDialect
from bridge.projections.stores.engines import new_engine, open_connection, with_empty_pool
from bridge.projections.stores.errors import (
    is_protocol_error,
    translate_commit_errors,
    translate_errors,
)
from bridge.projections.stores.own_session import OwnSession
from bridge.projections.stores.read_locks import LearnedLocks
from bridge.projections.stores.statement_watch import StatementWatch, listen_to, watch_of, watches
from bridge.projections.stores.tables import ProjectionTables, matching
from bridge.projections.stores.transaction_guard import TransactionGuard
from bridge.projections.stores.turns import Turn, TurnNotTakenError, progress_of_others

__all__ = ["COMMITTED_EARLY", "ReadModelDatabase", "guard_of"]

COMMITTED_EARLY: Final = "committed-early:"
"""Precedes the topic id of a row of offsets while a handler runs whose commit cannot be refused.

Others see it only if the handler has committed, whether or not its process lives to report that.
"""

_KILL_S: Final = 5

_Step = Callable[[AsyncConnection], Awaitable[None]]

_DIALECTS: Final[Mapping[str, type[StoreDialect]]] = {
    "postgresql": PostgresStoreDialect,
    "sqlite": SqliteStoreDialect,
    "mysql": MysqlStoreDialect,
    "mariadb": MysqlStoreDialect,
}


class ReadModelDatabase:
    """Opens transactions, and translates their errors; `doing` names the work in a message.

    Args:
        owns_engine: an engine that was given is disposed of, as one made from a URL is.

    Raises:
        ConfigError: the database is not supported.
        SetupError: the driver is missing.
    """

    def __init__(
        self,
        given: AsyncEngine | URL,
        tables: ProjectionTables,
        max_idle_s: float,
        isolation_level: str | None = None,
        *,
        owns_engine: bool = False,
    ) -> None:
        name = given.get_backend_name() if isinstance(given, URL) else given.dialect.name
        if name not in _DIALECTS:
            raise ConfigError(
                f"read models in {name} are not supported",
                "use PostgreSQL, MariaDB, MySQL or SQLite",
            )
        self._owns_engine = owns_engine or isinstance(given, URL)
        self._engine = engine = new_engine(given) if isinstance(given, URL) else given
        self.tables = tables
        self.dialect = _DIALECTS[name](tables, engine.dialect)
        self._is_mysql = isinstance(self.dialect, MysqlStoreDialect)
        self.own_session = OwnSession(self.dialect, remembers=self._is_mysql and self._owns_engine)
        self._learned = defaultdict[object, LearnedLocks](LearnedLocks)
        self.max_idle_s = max_idle_s
        self.outdated: SetupError | None = None
        """Why the tables could not be migrated. They can then be read, but not changed."""
        self.name = engine.dialect.name
        self._isolation_level = isolation_level
        self._is_pooled: bool | None = None
        self._beside: dict[str, ReadModelDatabase] = {}
        self._only_connection: AbstractAsyncContextManager[None] = nullcontext()
        listen_to(engine.dialect)

    def move_to(self, schema: str) -> None:
        """Use the tables in another schema. Call this before any of them is used."""
        self.tables = ProjectionTables(schema)
        self.dialect = type(self.dialect)(self.tables, self._engine.dialect)

    def require_migrated(self) -> None:
        """Raise `outdated`, if it is set."""
        if self.outdated is not None:
            raise self.outdated.detached()

    async def connect(self) -> None:
        """Prepare for use in this event loop; check the engine if its connections are new."""
        if isinstance(self._engine.pool, StaticPool):  # SQLite in memory has one connection
            self._only_connection = asyncio.Lock()
        if self._is_pooled is not None and not self._owns_engine:
            return
        server = self._engine.url.render_as_string()
        with translate_errors("opening the read model", reached=was_reached(server)), _options():
            async with self._connection() as connection:
                mark_reached(server)
                if await _autocommits(connection):
                    raise ConfigError(
                        "the engine of the read model commits each statement by itself",
                        "create it without isolation_level=AUTOCOMMIT: effect and offset commit "
                        "together",
                    )
                self.own_session.settings = await self._untouched_settings(connection)
                self._is_pooled = await _is_behind_pooler(connection)

    async def _untouched_settings(self, connection: AsyncConnection) -> SessionSettings | None:
        """Read those of a new connection, because the caller's pool may have served tenants."""
        if self._owns_engine or self.name == "sqlite" or isinstance(self._engine.pool, StaticPool):
            return await self.dialect.read_session(connection)
        engine = with_empty_pool(self._engine)
        try:
            async with engine.connect() as new:
                return await self.dialect.read_session(new)
        finally:
            await engine.dispose()

    async def disconnect(self) -> None:
        """Close all connections, except those of an engine that the caller has supplied."""
        while self._beside:
            await self._beside.popitem()[1].disconnect()
        if self._owns_engine:
            await self._engine.dispose()

    def beside(self, user: str) -> ReadModelDatabase:
        """Return this database with a pool of its own, such as for one projection's locks.

        The engine's pool may have just the connection that the batch or its handler needs.
        """
        if user not in self._beside:
            engine = with_empty_pool(self._engine)
            other = ReadModelDatabase(engine, self.tables, self.max_idle_s, owns_engine=True)
            other._is_pooled = self._is_pooled
            self._beside[user] = other
        return self._beside[user]

    async def until_ended(self, tx: AsyncConnection) -> str:
        """Wait until the server has ended the transaction of a hung call, and return the reason.

        The handler has the connection, so another one looks for its session.
        """
        guard = guard_of(tx)
        if guard.session is None or not self.max_idle_s:
            await asyncio.Event().wait()
        while True:
            await asyncio.sleep(self.max_idle_s / 10)
            if not guard.is_overdue:
                continue
            with suppress(BridgeError):  # an outage proves nothing
                async with self.beside(":sessions").transaction("listing sessions") as connection:
                    sessions = await connection.exec_driver_sql(self.dialect.sessions_query)
                if guard.session not in sessions.scalars().all():
                    return guard.idle_too_long

    def turn(self, projection: str, beside: PartitionKey | None = None) -> Turn:
        """Return the turn of a batch; `beside` is its partition, if other workers own others."""
        progress = beside and progress_of_others(self.tables, beside)
        number = self.dialect.lock_number("turn", projection)
        return Turn(projection, number, progress, self.own_session)

    @asynccontextmanager
    async def transaction(
        self, doing: str, *, in_any_session: bool = False
    ) -> AsyncIterator[AsyncConnection]:
        """Open a transaction with the engine's settings, for work that locks no rows."""
        session = nullcontext if in_any_session else self.own_session
        with translate_errors(doing):
            async with self._connection() as connection, session(connection):
                yield connection

    @asynccontextmanager
    async def locking(self, doing: str, lock_wait_s: int) -> AsyncIterator[AsyncConnection]:
        """Open a READ COMMITTED transaction that limits its lock waits and its idle time."""
        with translate_errors(doing):
            async with self.dialect.queue(), self._begun(lock_wait_s) as (connection, guard):
                async with self.own_session(connection):
                    yield connection
                await guard.commit()

    @asynccontextmanager
    async def guarded(
        self,
        doing: str,
        offsets: Mapping[str, object],
        *,
        prepare: _Step | None = None,
        record: _Step | None = None,
        lock_wait_s: int | None = None,
        turn: Turn | None = None,
        observe: Callable[[str], object],
        finish: _Step,
    ) -> AsyncIterator[AsyncConnection]:
        """Open a transaction for handlers, whose errors pass through.

        Args:
            offsets: column values of its rows of offsets. Without `prepare`, a row must match.
            prepare: runs first.
            record: stores that events are applied. It runs last if handlers could commit it.
            turn: is awaited without a limit.
            observe: gets each statement of the block, and may raise to refuse it.
            finish: runs after the block, in the handler's session.
        """

        async def start(transaction: AsyncExitStack) -> tuple[AsyncConnection, TransactionGuard]:
            begun = self._begun(lock_wait_s, turn)
            connection, guard = await transaction.enter_async_context(begun)
            async with self.own_session(connection):
                if prepare is not None:
                    await prepare(connection)
                if not guard.refuses_commits:
                    if not await self._mark(connection, offsets) and prepare is None:
                        raise ClaimLostError
                elif record is not None:
                    await record(connection)
            learned = self._learned[offsets["projection"]]
            watches[connection.sync_connection] = watch = StatementWatch(
                connection, guard, self.dialect, learned, takes_turns=turn is not None
            )
            transaction.callback(watches.pop, connection.sync_connection)
            transaction.push_async_callback(self._end_abandoned, connection, guard)
            transaction.enter_context(watch.giving_way())
            transaction.push_async_callback(guard.stop)
            await guard.start()
            self.own_session.hand_over(connection)
            return connection, guard

        while True:
            # A row that was changed while this waited for it is seen only by a new snapshot.
            with suppress(ConflictError, TurnNotTakenError), translate_errors(doing):
                async with self.dialect.queue(), AsyncExitStack() as starting:
                    connection, guard = await start(starting)
                    transaction = starting.pop_all()
                break
        async with transaction:
            try:
                with watch_of(connection).listening(observe):
                    yield connection
                with translate_commit_errors():
                    await guard.confirm()
                    await guard.stop()
                with translate_errors(doing):
                    await finish(connection)
            finally:  # USE has no local form, and the application may get this connection next
                if self._is_mysql and not self._owns_engine:
                    await self.own_session.restore(connection)
            if turn is not None:
                with translate_errors(doing):
                    await turn.confirm(connection)
            if not guard.refuses_commits:
                with translate_errors(doing):
                    async with self.own_session(connection):
                        await self._unmark(connection, offsets)
                        if record is not None:
                            await record(connection)
            with translate_commit_errors():
                await guard.commit()

    async def _end_abandoned(self, connection: AsyncConnection, guard: TransactionGuard) -> None:
        """End the statement of a cancelled handler, which would run on and keep its locks."""
        if guard.kill is None or connection.closed or not connection.invalidated:
            return
        with suppress(Exception):  # the session has ended already, or the server is down
            async with asyncio.timeout(_KILL_S), self.beside(":sessions")._connection() as other:
                await other.exec_driver_sql(guard.kill)

    async def _mark(self, connection: AsyncConnection, values: Mapping[str, object]) -> bool:
        table = self.tables.offsets
        change = update(table).values(topic_id=func.concat(COMMITTED_EARLY, table.c.topic_id))
        return (await connection.execute(change.where(*matching(table, **values)))).rowcount > 0

    async def _unmark(self, connection: AsyncConnection, values: Mapping[str, object]) -> None:
        table, key = self.tables.offsets, {c: v for c, v in values.items() if c != "topic_id"}
        rest = func.substring(table.c.topic_id, len(COMMITTED_EARLY) + 1)
        is_marked = table.c.topic_id.startswith(COMMITTED_EARLY)
        change = update(table).where(*matching(table, **key), is_marked)
        await connection.execute(change.values(topic_id=rest))

    @asynccontextmanager
    async def _begun(
        self, lock_wait_s: int | None, turn: Turn | None = None
    ) -> AsyncIterator[tuple[AsyncConnection, TransactionGuard]]:
        """Begin at the handlers' isolation level; with `lock_wait_s`, at READ COMMITTED.

        There a statement sees the work of the transactions that it has waited for.
        """
        self.require_migrated()
        level = self._isolation_level if lock_wait_s is None else "READ COMMITTED"
        async with self._connection(level) as connection:
            guard = self.dialect.guard(connection, await _driver(connection), self.max_idle_s)
            if turn is None:
                await guard.begin(lock_wait_s, level)
            else:
                with turn.awaited():
                    await guard.begin_in_turn(turn, level)
            yield connection, guard

    @asynccontextmanager
    async def _connection(self, level: str | None = None) -> AsyncIterator[AsyncConnection]:
        """Commit after the block, or roll back. A failed rollback does not hide its cause."""
        failure: BaseException | None = None
        try:
            async with self._only_connection, AsyncExitStack() as stack:
                connection = stack.push_async_exit(await open_connection(self._engine))
                if level is not None:
                    await self.dialect.isolate(connection, level)
                await stack.enter_async_context(connection.begin())
                try:
                    if self._is_pooled:  # prepared statements would leak into other sessions
                        (await _driver(connection)).prepare_threshold = None
                    yield connection
                except BaseException as e:
                    failure = e
                    if is_protocol_error(e):  # SQLAlchemy 2.0 would return it to the pool
                        await connection.invalidate()
                    elif self.name == "sqlite":
                        await connection.run_sync(_end_failed_commit)
                    raise
        except Exception as e:
            if failure is None or failure is e:
                raise
            raise failure from failure.__cause__


def guard_of(tx: AsyncConnection) -> TransactionGuard:
    """Return the guard of a transaction that `ReadModelDatabase.guarded` has opened."""
    return watch_of(tx).guard


@contextmanager
def _options() -> Iterator[None]:
    """Translate the error of a driver that is given an unknown option in the URL."""
    try:
        yield
    except TypeError as e:
        raise ConfigError(
            f"the driver of the read model does not take an option: {e}",
            "correct the URL's query parameters; they differ between drivers",
        ) from e


def _end_failed_commit(connection: Connection) -> None:
    """Roll back: SQLite keeps the transaction open, but SQLAlchemy considers it ended."""
    if not (connection.closed or connection.invalidated or connection.in_transaction()):
        connection.dialect.do_rollback(connection.connection)


async def _driver(connection: AsyncConnection) -> Any:
    return (await connection.get_raw_connection()).driver_connection


async def _autocommits(connection: AsyncConnection) -> bool:
    """Detect autocommit through the driver; the server reports an isolation level either way."""
    raw = await connection.get_raw_connection()
    if connection.dialect.detect_autocommit_setting(raw):
        return True
    is_sqlite = connection.dialect.name == "sqlite"
    return is_sqlite and await connection.run_sync(SqliteStoreDialect.ignores_rollback)


async def _is_behind_pooler(connection: AsyncConnection) -> bool:
    """Detect a pooler: the process id that it announces differs from the backend's."""
    if connection.dialect.driver != "psycopg":
        return False
    pid = (await connection.exec_driver_sql("SELECT pg_backend_pid()")).scalar()
    return bool(pid != (await _driver(connection)).info.backend_pid)
