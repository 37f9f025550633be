"""The connections and sessions that the writer's calls accept."""

# ruff: noqa: PLC0415 - SQLAlchemy is slow to import, and Django and psycopg do without it

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

from bridge.errors import ConfigError
from bridge.writer.driver_tables import AsyncpgTable, DjangoTable, PsycopgTable
from bridge.writer.port import EventTable

if TYPE_CHECKING:
    from sqlalchemy import Connection
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
    from sqlalchemy.orm import Session, scoped_session

__all__ = ["AsyncTarget", "SyncTarget", "run_async", "table_of"]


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


_SYNC_CLASSES = (
    ("sqlalchemy", "Connection"),
    ("sqlalchemy.orm", "Session"),
    ("psycopg", "Connection"),
)
_SYNC = "Connection or Session of SQLAlchemy, or a connection of psycopg 3 or Django"
_ASYNC = "AsyncConnection or AsyncSession of SQLAlchemy, or a connection of psycopg 3 or asyncpg"
_PASS = "pass the connection or session that holds the transaction of your own changes"


def table_of(call: str, target: SyncTarget, schema: str | None) -> EventTable:
    """Return the journal's table in a target's transaction. Raises ConfigError, naming `call`."""
    if _is_instance(target, "psycopg", "Connection"):
        return PsycopgTable(target, schema)
    if _is_django(target):
        return DjangoTable(target, schema)
    from bridge.writer.sqlalchemy_table import SqlAlchemyTable

    return SqlAlchemyTable(_connection_of(call, target), schema)


async def run_async[T](
    call: str, target: AsyncTarget, schema: str | None, function: Callable[[EventTable], T]
) -> T:
    """Call `function` with the table in an asyncio target's transaction. Raises ConfigError."""
    if table := _async_table(target, schema):
        from sqlalchemy.util import greenlet_spawn

        return await greenlet_spawn(function, table)
    return await _run_sync(call, target, lambda sync: function(table_of(call, sync, schema)))


def _connection_of(call: str, target: Any) -> Any:
    """Return the connection of a target of SQLAlchemy. Raises ConfigError, which names `call`."""
    if _is_instance(target, "sqlalchemy", "Connection"):
        return target
    if _is_instance(target, "sqlalchemy.orm", "Session", "scoped_session"):
        return target.connection()
    is_async = _is_async_sqlalchemy(target) or _async_table(target, None)
    hint = f"use `await {call}_async(…)`" if is_async else _PASS
    raise ConfigError(f"{call} got {type(target).__name__}, not {_SYNC}", hint)


async def _run_sync[T](call: str, target: Any, function: Callable[[SyncTarget], T]) -> T:
    """Call `function` with the synchronous form of a target of SQLAlchemy. Raises ConfigError."""
    if _is_async_sqlalchemy(target):
        result: T = await target.run_sync(function)
        return result
    hint = _PASS
    if _is_django(target):
        hint = f"Django's transactions are synchronous: call `{call}` under `sync_to_async`"
    elif any(_is_instance(target, module, name) for module, name in _SYNC_CLASSES):
        hint = f"use `{call}(…)`"
    raise ConfigError(f"{call}_async got {type(target).__name__}, not {_ASYNC}", hint)


def _async_table(target: object, schema: str | None) -> EventTable | None:
    if _is_instance(target, "psycopg", "AsyncConnection"):
        return PsycopgTable(target, schema)
    if _is_instance(target, "asyncpg", "Connection"):
        return AsyncpgTable(target, schema)
    return None


def _is_instance(target: object, module: str, *names: str) -> bool:
    """Test for classes without importing their module: they have no instances before that."""
    return any(isinstance(target, getattr(sys.modules.get(module), name, ())) for name in names)


def _is_async_sqlalchemy(target: object) -> bool:
    return _is_instance(target, "sqlalchemy.ext.asyncio", "AsyncConnection", "AsyncSession")


def _is_django(target: object) -> bool:
    return hasattr(target, "in_atomic_block")  # `django.db.connection` is only a proxy
