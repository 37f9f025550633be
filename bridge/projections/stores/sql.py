"""Read models in PostgreSQL and SQLite, through SQLAlchemy's asyncio engine."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from typing import Any

from sqlalchemy import URL, Connection, StaticPool, Table, delete, select, text, update
from sqlalchemy.dialects.postgresql import Insert as PostgresInsert
from sqlalchemy.dialects.sqlite import Insert as SqliteInsert
from sqlalchemy.exc import ArgumentError, DBAPIError, InvalidRequestError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
    eviction_offset,
)
from bridge.drivers.engines import limit_waits, require_extra
from bridge.drivers.failures import mark_reached, was_reached
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import ConfigError, SetupError
from bridge.projections.stores.base import ClaimLostError
from bridge.projections.stores.errors import is_gone, translate_commit_errors, translate_errors
from bridge.projections.stores.tables import ProjectionTables
from bridge.projections.stores.transaction_guard import TransactionGuard, guard_for

__all__ = ["SqlStore"]

CLAIM_WAIT_S = 2
"""How long one attempt to claim waits for a transaction of the former owner."""

_DRIVERS = {"postgresql": "postgresql+psycopg", "sqlite": "sqlite+aiosqlite"}
_SQLITE_BUSY_S = 30
_TABLES_LOCK = 0x6272_6964_6765  # any number that all workers share


class SqlStore:
    """Stores offsets in the read model's database, in the transaction that changes it.

    Args:
        database: a SQLAlchemy or libpq URL (``postgres://a,b/shop``, ``sqlite:///…``), or an
            engine. The caller sets an engine's time-outs and disposes of it.
        schema: the schema of the offset tables; None uses the connection's default.
        max_idle_s: PostgreSQL aborts a handler's transaction that is idle for this long, so that a
            frozen worker cannot block a takeover.
    """

    def __init__(
        self,
        database: str | URL | AsyncEngine,
        *,
        schema: str | None = None,
        max_idle_s: float = 60.0,
    ) -> None:
        self._given = database if isinstance(database, AsyncEngine) else _url(database)
        self._opened: AsyncEngine | None = None
        self._tables = ProjectionTables(schema)
        self._max_idle_ms = int(max_idle_s * 1000)
        self._guards: dict[AsyncConnection, TransactionGuard] = {}
        self._pooled = False
        self._turn: AbstractAsyncContextManager[None] = nullcontext()

    async def open(self) -> None:
        given = self._given
        self._opened = given if isinstance(given, AsyncEngine) else _engine(given)
        if self._engine.dialect.name not in _DRIVERS:
            raise ConfigError(
                f"read models in {self._engine.dialect.name} are not supported",
                "use PostgreSQL or SQLite",
            )
        if isinstance(self._engine.pool, StaticPool):  # SQLite in memory has one connection
            self._turn = asyncio.Lock()
        server = self._engine.url.render_as_string()
        with translate_errors("opening the read model", reached=was_reached(server)):
            async with self._engine.begin() as connection:
                mark_reached(server)
                await self._require_transactions(connection)
                self._pooled = await _is_pooled(connection)
                await self._prepare_nothing_if_pooled(connection)
                # Two workers that find a table missing at once would collide.
                lock = f"SELECT pg_advisory_xact_lock({_TABLES_LOCK})"
                await connection.execute(text(lock if self._on_postgresql else "BEGIN IMMEDIATE"))
                await connection.run_sync(self._tables.metadata.create_all)

    async def close(self) -> None:
        """Close all connections, unless the caller supplied the engine."""
        if self._opened is not None and not isinstance(self._given, AsyncEngine):
            await self._opened.dispose()
        self._opened = None

    async def stored(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        offsets = self._tables.offsets
        wanted = select(offsets).where(offsets.c.projection == projection)
        with translate_errors("reading the offsets"):
            async with self._transaction() as connection:
                rows = (await connection.execute(wanted)).all()
        return {
            (row.topic, row.partition): StoredOffset(
                row.epoch, row.next_offset, row.topic_id, row.leader_epoch
            )
            for row in rows
        }

    async def claim(self, key: PartitionKey, topic_id: str, initial: int) -> PartitionOwnership:
        offsets = self._tables.offsets
        first = {**key._asdict(), "epoch": 0, "next_offset": initial, "topic_id": topic_id}
        raise_epoch = (
            update(offsets)
            .where(*self._is(key))
            .values(epoch=offsets.c.epoch + 1)
            .returning(offsets)
        )
        with translate_errors(f"claiming partition {key.partition} of {key.topic}"):
            async with self._transaction() as connection:
                if self._on_postgresql:
                    await connection.execute(text(f"SET LOCAL lock_timeout = '{CLAIM_WAIT_S}s'"))
                await connection.execute(self._insert(offsets), first)
                row = (await connection.execute(raise_epoch)).one()
        return PartitionOwnership(key, row.epoch, row.next_offset, row.topic_id, row.leader_epoch)

    async def known(self, key: PartitionKey, entities: Iterable[EntityKey]) -> AppliedEvents:
        ids = sorted({entity.entity for entity in entities})
        heads: dict[EntityKey, int] = {}
        late: list[tuple[EntityKey, int]] = []
        with translate_errors("reading the last numbers"):
            async with self._transaction() as connection:
                for table in (self._tables.heads, self._tables.late):
                    wanted = select(table.c.source, table.c.entity, table.c.sequence_nr).where(
                        table.c.projection == key.projection,
                        table.c.topic == key.topic,
                        table.c.entity.in_(ids),
                    )
                    rows = (await connection.execute(wanted)).all()
                    found = [(EntityKey(r.source, bytes(r.entity)), r.sequence_nr) for r in rows]
                    if table is self._tables.heads:
                        heads = dict(found)
                    else:
                        late = found
        return AppliedEvents(heads, late)

    @asynccontextmanager
    async def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AsyncIterator[AsyncConnection]:
        offsets = self._tables.offsets
        move = (
            update(offsets)
            .where(
                *self._is(claim.key),
                offsets.c.epoch == claim.epoch,
                offsets.c.next_offset == claim.next_offset,
                offsets.c.topic_id == claim.topic_id,
            )
            .values(next_offset=to, leader_epoch=claim.leader_epoch)
        )
        async with AsyncExitStack() as transaction:
            with translate_errors("writing to the read model"):
                connection = await transaction.enter_async_context(self._transaction())
                # This comes first: a worker that has lost the claim must not do anything else.
                if (await connection.execute(move)).rowcount != 1:
                    raise ClaimLostError
                if self._on_postgresql:
                    limit = f"SET LOCAL idle_in_transaction_session_timeout = {self._max_idle_ms}"
                    await connection.execute(text(limit))
                await self._remember(connection, claim, to, seen)
                guard = self._guards[connection] = await guard_for(connection)
                transaction.callback(self._guards.pop, connection)
                transaction.push_async_callback(guard.stop)
                await guard.start()
            yield connection
            with translate_commit_errors():
                await guard.confirm()
                await guard.stop()
                await connection.commit()

    async def after_handler(self, tx: AsyncConnection, *, failed: bool) -> None:
        await self._guards[tx].after_handler(failed=failed)

    async def call_plain(
        self, tx: AsyncConnection, function: Callable[[Connection], object]
    ) -> None:
        await tx.run_sync(function)

    def is_gone(self, error: BaseException) -> bool:
        return is_gone(error)

    @property
    def _engine(self) -> AsyncEngine:
        if self._opened is None:
            raise RuntimeError("the store is not open")
        return self._opened

    @property
    def _on_postgresql(self) -> bool:
        return self._engine.dialect.name == "postgresql"

    @asynccontextmanager
    async def _transaction(self) -> AsyncIterator[AsyncConnection]:
        """Commit after the block, or roll back. A failed rollback does not hide its cause."""
        failure: BaseException | None = None
        try:
            async with self._turn, self._engine.begin() as connection:
                try:
                    await self._prepare_nothing_if_pooled(connection)
                    yield connection
                except BaseException as e:
                    failure = e
                    raise
        except DBAPIError:
            if failure is None:
                raise
            raise failure from failure.__cause__

    async def _prepare_nothing_if_pooled(self, connection: AsyncConnection) -> None:
        """Disable prepared statements behind a pooler: they would leak into other sessions."""
        if self._pooled:
            (await _driver(connection)).prepare_threshold = None

    async def _require_transactions(self, connection: AsyncConnection) -> None:
        if await _autocommits(connection):
            raise ConfigError(
                "the engine of the read model commits each statement by itself",
                "create it without isolation_level=AUTOCOMMIT: effect and offset commit together",
            )

    def _is(self, key: PartitionKey) -> list[ColumnElement[bool]]:
        columns = self._tables.offsets.c
        return [columns[name] == value for name, value in key._asdict().items()]

    async def _remember(
        self,
        connection: AsyncConnection,
        claim: PartitionOwnership,
        to: int,
        seen: Sequence[IncomingEvent],
    ) -> None:
        key = claim.key
        heads: dict[EntityKey, dict[str, object]] = {}
        late: list[dict[str, object]] = []
        for event in seen:
            row = {
                "projection": key.projection,
                "topic": key.topic,
                "partition": key.partition,
                **event.key._asdict(),
                "sequence_nr": event.sequence_nr,
                "seen_offset": event.offset,
            }
            if event.late:
                late.append(row)
            else:  # an entity's last event has its highest sequence number
                heads[event.key] = row
        if heads:
            replaced = ("sequence_nr", "partition", "seen_offset")
            statement = self._insert(self._tables.heads, replaced)
            await connection.execute(statement, list(heads.values()))
        if late:
            await connection.execute(self._insert(self._tables.late), late)
        limit = eviction_offset(claim.next_offset, to)
        if limit is not None:
            await self._forget(connection, key, limit)

    async def _forget(self, connection: AsyncConnection, key: PartitionKey, below: int) -> None:
        for table in (self._tables.heads, self._tables.late):
            await connection.execute(
                delete(table).where(
                    table.c.projection == key.projection,
                    table.c.topic == key.topic,
                    table.c.partition == key.partition,
                    table.c.seen_offset < below,
                )
            )

    def _insert(self, table: Table, replace: Sequence[str] = ()) -> PostgresInsert | SqliteInsert:
        """Return an INSERT that on conflict updates only the columns in `replace`, if any."""
        insert: PostgresInsert | SqliteInsert
        insert = (PostgresInsert if self._on_postgresql else SqliteInsert)(table)
        if not replace:
            return insert.on_conflict_do_nothing()
        changed = {column: insert.excluded[column] for column in replace}
        return insert.on_conflict_do_update(index_elements=list(table.primary_key), set_=changed)


async def _driver(connection: AsyncConnection) -> Any:
    return (await connection.get_raw_connection()).driver_connection


async def _autocommits(connection: AsyncConnection) -> bool:
    """Detect autocommit through the driver; the server reports an isolation level either way."""
    raw = await connection.get_raw_connection()
    if connection.dialect.detect_autocommit_setting(raw):
        return True
    if connection.dialect.name != "sqlite":
        return False
    driver = await _driver(connection)  # Python 3.12's flag must be read on the connection's thread
    return await driver._execute(getattr, driver._conn, "autocommit", None) is True


async def _is_pooled(connection: AsyncConnection) -> bool:
    """Detect a pooler: the process id that it announces differs from the backend's."""
    if connection.dialect.driver != "psycopg":
        return False
    pid = await connection.scalar(text("SELECT pg_backend_pid()"))
    return bool(pid != (await _driver(connection)).info.backend_pid)


def _url(given: str | URL) -> URL:
    url = sqlalchemy_url(given, "the URL of the read model")
    return url.set(drivername=_DRIVERS.get(url.drivername, url.drivername))


def _engine(url: URL) -> AsyncEngine:
    on_sqlite = url.get_backend_name() == "sqlite"
    arguments = {"timeout": _SQLITE_BUSY_S} if on_sqlite else {}
    require_extra(url)
    try:
        engine = create_async_engine(url, connect_args=arguments)
    except (InvalidRequestError, ArgumentError, ImportError) as e:
        raise SetupError(
            f"no driver for {url.drivername}: {e}",
            "install it (psycopg[binary] for PostgreSQL, aiosqlite for SQLite)",
            code="extra-missing",
        ) from e
    limit_waits(engine.sync_engine)
    return engine
