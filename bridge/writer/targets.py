"""The connections and sessions that the writer's calls accept."""

import sys
from collections.abc import Callable
from typing import Any, Protocol

from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session, scoped_session
from sqlalchemy.util import greenlet_spawn

from bridge.errors import ConfigError
from bridge.writer.driver_tables import AsyncpgTable, DjangoTable, PsycopgTable
from bridge.writer.port import EventTable
from bridge.writer.sqlalchemy_table import SqlAlchemyTable

__all__ = [
    "AsyncTarget",
    "SyncTarget",
    "connection_of",
    "in_schema",
    "run_async",
    "run_sync",
    "table_of",
]


# Protocols, so that annotations need none of these packages.
class _DjangoConnection(Protocol):
    def get_autocommit(self) -> bool: ...


class _PsycopgConnection(Protocol):
    def set_autocommit(self, value: bool) -> None: ...


class _PsycopgAsyncConnection(Protocol):
    async def set_autocommit(self, value: bool) -> None: ...


class _AsyncpgConnection(Protocol):
    def is_in_transaction(self) -> bool: ...


type SyncTarget = (
    Connection | Session | scoped_session[Any] | _PsycopgConnection | _DjangoConnection
)
type AsyncTarget = AsyncConnection | AsyncSession | _PsycopgAsyncConnection | _AsyncpgConnection


_SYNC = "Connection or Session of SQLAlchemy, or a connection of psycopg 3 or Django"
_ASYNC = "AsyncConnection or AsyncSession of SQLAlchemy, or a connection of psycopg 3 or asyncpg"
_PASS = "pass the connection or session that holds the transaction of your own changes"


def table_of(call: str, target: SyncTarget, schema: str | None) -> EventTable:
    """Return the journal's table in a target's transaction. Raises ConfigError, naming `call`."""
    if _is_instance(target, "psycopg", "Connection"):
        return PsycopgTable(target, schema)
    if _is_django(target):
        return DjangoTable(target, schema)
    return SqlAlchemyTable(connection_of(call, target), in_schema(schema))


async def run_async[T](
    call: str, target: AsyncTarget, schema: str | None, function: Callable[[EventTable], T]
) -> T:
    """Call `function` with the table in an asyncio target's transaction. Raises ConfigError."""
    if table := _async_table(target, schema):
        return await greenlet_spawn(function, table)
    return await run_sync(call, target, lambda sync: function(table_of(call, sync, schema)))


def connection_of(call: str, target: SyncTarget) -> Connection:
    """Return the connection of a target of SQLAlchemy. Raises ConfigError, which names `call`."""
    if isinstance(target, Connection):
        return target
    if isinstance(target, Session | scoped_session):
        return target.connection()
    is_async = isinstance(target, AsyncConnection | AsyncSession) or _async_table(target, None)
    hint = f"use `await {call}_async(…)`" if is_async else _PASS
    raise ConfigError(f"{call} got {type(target).__name__}, not {_SYNC}", hint)


async def run_sync[T](call: str, target: AsyncTarget, function: Callable[[SyncTarget], T]) -> T:
    """Call `function` with the synchronous form of a target of SQLAlchemy. Raises ConfigError."""
    if isinstance(target, AsyncConnection | AsyncSession):
        return await target.run_sync(function)
    hint = _PASS
    if _is_django(target):
        hint = f"Django's transactions are synchronous: call `{call}` under `sync_to_async`"
    elif isinstance(target, Connection | Session) or _is_instance(target, "psycopg", "Connection"):
        hint = f"use `{call}(…)`"
    raise ConfigError(f"{call}_async got {type(target).__name__}, not {_ASYNC}", hint)


def in_schema(schema: str | None) -> dict[str, Any]:
    """Return the execution options that place the journal's tables in a schema."""
    return {} if schema is None else {"schema_translate_map": {None: schema}}


def _async_table(target: object, schema: str | None) -> EventTable | None:
    if _is_instance(target, "psycopg", "AsyncConnection"):
        return PsycopgTable(target, schema)
    if _is_instance(target, "asyncpg", "Connection"):
        return AsyncpgTable(target, schema)
    return None


def _is_instance(target: object, module: str, name: str) -> bool:
    """Test for a class without importing its module: it has no instances before that."""
    return isinstance(target, getattr(sys.modules.get(module), name, ()))


def _is_django(target: object) -> bool:
    return hasattr(target, "in_atomic_block")  # `django.db.connection` is only a proxy
