"""The connections and sessions of SQLAlchemy that the writer's calls accept."""

from collections.abc import Callable
from typing import Any, TypeAlias, TypeVar

from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session, scoped_session

from bridge.errors import ConfigError

__all__ = ["AsyncTarget", "SyncTarget", "connection_of", "in_schema", "run_sync"]

SyncTarget: TypeAlias = Connection | Session | scoped_session[Any]
AsyncTarget: TypeAlias = AsyncConnection | AsyncSession

T = TypeVar("T")


def connection_of(call: str, target: SyncTarget) -> Connection:
    """Return a target's connection. Raises ConfigError, which names `call`."""
    if isinstance(target, Connection):
        return target
    if isinstance(target, Session | scoped_session):
        return target.connection()
    if isinstance(target, AsyncConnection | AsyncSession):
        raise ConfigError(
            f"{call} got {type(target).__name__}, not Connection or Session",
            f"use `await {call}_async(…)`",
        )
    raise _unusable(call, target, "Connection or Session")


async def run_sync(call: str, target: AsyncTarget, function: Callable[[SyncTarget], T]) -> T:
    """Call `function` with the synchronous form of a target. Raises ConfigError."""
    if not isinstance(target, AsyncConnection | AsyncSession):
        raise _unusable(call, target, "AsyncConnection or AsyncSession")
    return await target.run_sync(function)


def in_schema(schema: str | None) -> dict[str, Any]:
    """Return the execution options that place the journal's tables in a schema."""
    return {} if schema is None else {"schema_translate_map": {None: schema}}


def _unusable(call: str, target: object, wanted: str) -> ConfigError:
    return ConfigError(
        f"{call} got {type(target).__name__}, not {wanted}",
        "pass the connection or session that holds the transaction of your own changes",
    )
