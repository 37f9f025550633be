"""Read models in PostgreSQL, MariaDB, MySQL and SQLite, through SQLAlchemy's asyncio engine."""

import asyncio
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from copy import copy
from functools import cached_property, partial
from typing import Any, Literal, Self, get_args

from sqlalchemy import URL, StaticPool, Update, bindparam, delete, select, update
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine

from bridge.core.projection.digests import UNKNOWN
from bridge.core.projection.offsets import (
    AppliedEvents,
    EntityHead,
    EntityKey,
    IncomingEvent,
    PartitionKey,
    PartitionOwnership,
    StoredOffset,
    eviction_offset,
)
from bridge.errors import ConfigError, OperatorError
from bridge.migrations.read_models import roll_back_prepared_batches
from bridge.projections.hints import command
from bridge.projections.replays import without_replays
from bridge.projections.stores.base import BatchLocks, ClaimLostError
from bridge.projections.stores.database import COMMITTED_EARLY, ReadModelDatabase
from bridge.projections.stores.dialects.base import ELSEWHERE, HEAD, LATE
from bridge.projections.stores.engines import engine_or_url, new_engine, with_empty_pool
from bridge.projections.stores.errors import is_conflict, is_duplicate, is_gone, is_transient
from bridge.projections.stores.flush_marks import require_not_flushed
from bridge.projections.stores.lineage import lock_projection
from bridge.projections.stores.schema import ensure_tables, use_own_schema
from bridge.projections.stores.sql_control import SqlControl
from bridge.projections.stores.sql_locks import sql_locks
from bridge.projections.stores.statement_watch import watch_of
from bridge.projections.stores.tables import ProjectionTables, matching

__all__ = ["SqlStore"]

CLAIM_WAIT_S = 2
"""How long one attempt to claim waits for a transaction of the former owner."""

IsolationLevel = Literal["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]


class SqlStore:
    """Stores offsets in the read model's database, in the transaction that changes it.

    The projections of one event loop may share a store. `async with store:` keeps it open.

    Args:
        database: a SQLAlchemy or libpq URL (``postgres://a,b/shop``, ``mysql://…``,
            ``sqlite:///…``), or an asyncio engine. The caller sets an engine's time-outs and
            disposes of it.
        schema: the schema of the store's tables. None uses the connection's default, but a new
            store on PostgreSQL gets a schema of its own, if the role may create one.
        max_idle_s: the server aborts a handler's transaction that is idle for this long, so that a
            frozen worker cannot block a takeover.
        isolation_level: that of a handler's transaction; None keeps the engine's.

    Attributes:
        locks: set by `open`.
    """

    _wants_own_schema = True

    def __init__(
        self,
        database: str | URL | AsyncEngine,
        *,
        schema: str | None = None,
        max_idle_s: float = 60.0,
        isolation_level: IsolationLevel | None = None,
    ) -> None:
        if isolation_level not in (None, *get_args(IsolationLevel)):
            raise ConfigError(
                f"SqlStore: isolation_level is {isolation_level!r}",
                f"choose one of {', '.join(get_args(IsolationLevel))}",
            )
        self._isolation_level = isolation_level
        self.locks: BatchLocks | None = None
        self._control: SqlControl | None = None
        self._given = engine_or_url(database)
        self._tables = ProjectionTables(schema)
        self._max_idle_s = max_idle_s
        self._connected: ReadModelDatabase | None = None
        self._users = 0
        self._was_open = False
        self._loop: asyncio.AbstractEventLoop | None = None
        self._opening = asyncio.Lock()

    async def __aenter__(self) -> Self:
        await self.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def open(self) -> None:
        async with self._lock():
            if self._users == 0:
                await self._connect()
            self._users += 1

    async def close(self) -> None:
        """Close all connections after the last user, unless the caller supplied the engine."""
        if self._users == 0:
            return
        database = self._database
        self._users -= 1
        async with self._lock():
            if self._users == 0:
                await database.disconnect()

    @property
    def control(self) -> SqlControl:
        """The tags, failures and dead letters, once the store is open."""
        if self._control is None:
            raise RuntimeError("the store is not open")
        return self._control

    @property
    def location(self) -> Hashable:
        """Equal for open stores that are known to use the same tables."""
        url = self._given if isinstance(self._given, URL) else self._given.url
        return url.host, url.port, url.database, self._database.dialect.schema

    @property
    def event_loop(self) -> asyncio.AbstractEventLoop | None:
        """The running event loop in which the store is open, if any."""
        loop = self._loop
        return loop if self._users and loop is not None and loop.is_running() else None

    def with_own_pool(self) -> Self | None:
        """Return a closed copy for reading in another event loop, or after a fork.

        It connects as this store does, but shares no connection. None for SQLite in memory.
        """
        given = self._given
        engine = new_engine(given) if isinstance(given, URL) else with_empty_pool(given)
        if isinstance(engine.pool, StaticPool):
            return None
        store = copy(self)
        store._users, store._was_open, store._loop, store._opening = 0, False, None, asyncio.Lock()
        store._connected = ReadModelDatabase(
            engine, self._tables, self._max_idle_s, owns_engine=True
        )
        return store

    async def stored(self, projection: str) -> Mapping[tuple[str, int], StoredOffset]:
        return without_replays(await SqlControl(self._database).offset_rows(projection))

    async def claim(self, key: PartitionKey, topic_id: str, initial: int) -> PartitionOwnership:
        database, offsets = self._database, self._tables.offsets
        database.dialect.check_key(projection=key.projection, topic=key.topic)
        await self.control.record.check(key.projection)
        is_partition = matching(offsets, **key._asdict())
        raise_epoch = update(offsets).where(*is_partition).values(epoch=offsets.c.epoch + 1)
        doing = f"claiming partition {key.partition} of {key.topic}"
        async with database.locking(doing, CLAIM_WAIT_S) as connection:
            if (await connection.execute(raise_epoch)).rowcount == 0:
                # A reset cannot lock a row that does not exist yet.
                await lock_projection(database, connection, key.projection)
                await require_not_flushed(
                    connection, self._tables, key.projection, {key.topic: topic_id}
                )
                first = {**key._asdict(), "epoch": 0, "next_offset": initial, "topic_id": topic_id}
                await connection.execute(database.dialect.upsert(offsets, ["projection"]), first)
                await connection.execute(raise_epoch)
            row = (await connection.execute(select(offsets).where(*is_partition))).one()
            _require_whole(key, row.topic_id, row.next_offset)
            await self._require_not_set_back(connection, key, row.next_offset)
        return PartitionOwnership(key, row.epoch, row.next_offset, row.topic_id, row.leader_epoch)

    async def known(
        self, key: PartitionKey, entities: Iterable[EntityKey], beside: Sequence[str] = ()
    ) -> AppliedEvents:
        by_source: dict[str, dict[bytes, EntityKey]] = defaultdict(dict)
        for entity in entities:
            by_source[entity.source][entity.entity] = entity
        heads: dict[EntityKey, EntityHead] = {}
        late: dict[tuple[EntityKey, int], bytes] = {}
        waiting: list[EntityKey] = []
        elsewhere: list[tuple[EntityKey, int]] = []
        database = self._database
        async with database.transaction("reading the last sequence numbers") as connection:
            for source, keys in by_source.items():
                rows = await database.dialect.look_up(connection, key, source, list(keys), beside)
                for kind, found, number, digests in rows:
                    if kind == HEAD:
                        heads[keys[found]] = EntityHead(number, digests or UNKNOWN)
                    elif kind == LATE:
                        late[keys[found], number] = digests or UNKNOWN
                    elif kind == ELSEWHERE:
                        elsewhere.append((keys[found], number))
                    else:
                        waiting.append(keys[found])
        return AppliedEvents(heads, late, waiting, elsewhere)

    def advance(
        self, claim: PartitionOwnership, to: int, seen: Sequence[IncomingEvent]
    ) -> AbstractAsyncContextManager[AsyncConnection]:
        owned = claim.key._asdict() | {
            "epoch": claim.epoch,
            "next_offset": claim.next_offset,
            "topic_id": claim.topic_id,
        }
        move = {
            **{f"old_{column}": value for column, value in owned.items()},
            "next_offset": to,
            "leader_epoch": claim.leader_epoch,
        }

        async def record(connection: AsyncConnection) -> None:
            if (await connection.execute(self._move, move)).rowcount != 1:
                raise ClaimLostError
            await self._remember(connection, claim.key, seen)
            if (limit := eviction_offset(claim.next_offset, to)) is not None:
                await self._forget(connection, claim.key, limit)

        database, key = self._database, claim.key
        is_exclusive = claim.in_turn and claim.has_peers and claim.after_conflict
        beside = key if claim.has_peers and not is_exclusive else None
        guarded = partial(
            database.guarded,
            "writing to the read model",
            owned,
            prepare=partial(self._lock_all_offsets, owned) if is_exclusive else None,
            record=record,
            turn=database.turn(key.projection, beside) if claim.in_turn else None,
        )
        return self.control.record.batch(key.projection, guarded)

    async def after_handler(self, tx: AsyncConnection, *, failed: bool) -> None:
        watch = watch_of(tx)
        watch.call_ended(failed=failed)
        if not watch.guard.passes_at_once():
            await watch.guard.after_handler(failed=failed)

    async def end_lock_waits(self, tx: AsyncConnection) -> None:
        """Have the batch give way at a lock from now on, because it holds those of other events."""
        await watch_of(tx).end_lock_waits()

    async def until_ended(self, tx: AsyncConnection) -> str:
        """Wait until the server has ended the transaction of a hung call, and return the reason."""
        return await self._database.until_ended(tx)

    def is_gone(self, error: BaseException) -> bool:
        return is_gone(error)

    def is_transient(self, error: BaseException) -> bool:
        """Return whether an error or its cause is a lock conflict or a lost connection."""
        return is_transient(error)

    def is_conflict(self, error: BaseException) -> bool:
        """Return whether an error or its cause is a deadlock or a serialization failure."""
        return is_conflict(error)

    def is_duplicate(self, error: BaseException) -> bool:
        """Return whether an error or its cause is a server's refusal of a duplicate key."""
        return is_duplicate(error)

    @property
    def _database(self) -> ReadModelDatabase:
        if self._connected is None or self._users == 0:
            raise RuntimeError("the store is not open")
        return self._connected

    def _lock(self) -> asyncio.Lock:
        """Return the lock of `open` and `close`. A store may outlive an event loop."""
        loop = asyncio.get_running_loop()
        if loop is not self._loop:
            is_in_use = self._users > 0 or self._opening.locked()
            if is_in_use and self._loop is not None and self._loop.is_running():
                raise ConfigError(
                    "the projection's store is open in the event loop of another thread",
                    "use it in that loop, or create a SqlStore for each thread",
                )
            self._loop, self._opening = loop, asyncio.Lock()
        return self._opening

    @cached_property
    def _move(self) -> Update:
        offsets = self._tables.offsets
        owned = ("projection", "topic", "partition", "epoch", "next_offset", "topic_id")
        return update(offsets).where(*(offsets.c[c] == bindparam(f"old_{c}") for c in owned))

    async def _connect(self) -> None:
        database = self._connected or ReadModelDatabase(
            self._given, self._tables, self._max_idle_s, self._isolation_level
        )
        self._connected = database
        try:
            await database.connect()
            if not self._was_open:  # first, because their locks would block a migration
                async with database.transaction("ending abandoned batches") as connection:
                    await roll_back_prepared_batches(connection)
            if not self._was_open and self._wants_own_schema:
                await use_own_schema(database)
            self._tables = database.tables
            await ensure_tables(database, were_found=self._was_open)
            if not self._was_open:
                async with database.transaction("opening the read model") as connection:
                    await database.dialect.check_tables(connection)
                    database.dialect.schema = await database.dialect.find_schema(connection)
                    self.locks = await sql_locks(database, connection)
        except BaseException:
            await database.disconnect()
            raise
        self._control = SqlControl(database)
        self._was_open = True

    async def _lock_all_offsets(
        self, owned: Mapping[str, Any], connection: AsyncConnection
    ) -> None:
        """Keep out the workers with `parallel`, which take no turns. Raises ClaimLostError."""
        offsets, projection = self._tables.offsets, owned["projection"]
        await lock_projection(self._database, connection, projection)  # first, as a reset does
        rows = select(*(offsets.c[name] for name in owned)).where(
            offsets.c.projection == projection
        )
        if owned not in (await connection.execute(rows.with_for_update())).mappings().all():
            raise ClaimLostError

    async def _require_not_set_back(
        self, connection: AsyncConnection, key: PartitionKey, next_offset: int
    ) -> None:
        for table in (self._tables.heads, self._tables.late):
            offset = table.c.seen_offset
            beyond = select(offset).where(*matching(table, **key._asdict()), offset >= next_offset)
            seen = await connection.scalar(beyond.order_by(offset.desc()).limit(1))
            if seen is not None:
                raise OperatorError(
                    f"projection {key.projection}: partition {key.partition} of topic {key.topic} "
                    f"has the stored offset {next_offset}, but its record at offset {seen} was "
                    "applied: the offset was set back, and events would be dropped as duplicates",
                    "restore the offset, or rebuild the read model with "
                    + command("reset", key.projection),
                    code="projection-offsets",
                )

    async def _remember(
        self, connection: AsyncConnection, key: PartitionKey, seen: Sequence[IncomingEvent]
    ) -> None:
        # An entity's last event has its highest sequence number.
        heads = {event.key: event for event in seen if not event.late}
        late = {(event.key, event.sequence_nr): event for event in seen if event.late}
        for table, events in (
            (self._tables.heads, heads.values()),
            (self._tables.late, late.values()),
        ):
            for source in {event.key.source for event in events}:
                of_source = [event for event in events if event.key.source == source]
                await self._database.dialect.remember(connection, table, key, of_source)

    async def _forget(self, connection: AsyncConnection, key: PartitionKey, below: int) -> None:
        for table in (self._tables.heads, self._tables.late):
            expired = (*matching(table, **key._asdict()), table.c.seen_offset < below)
            await connection.execute(delete(table).where(*expired))


def _require_whole(key: PartitionKey, topic_id: str, next_offset: int) -> None:
    if topic_id.startswith(COMMITTED_EARLY):
        raise OperatorError(
            f"projection {key.projection}: a handler or on_reset has committed in the middle of a "
            f"transaction for partition {key.partition} of topic {key.topic}: the read model may "
            f"hold effects of events from offset {next_offset} on, which would be applied again",
            "remove the commit, which may be in a stored procedure; then run "
            f"{command('reset', key.projection)}, or undo those effects and remove "
            f"{COMMITTED_EARLY!r} from the column topic_id of bridge_projection_offsets",
            code="projection-offsets",
        )
