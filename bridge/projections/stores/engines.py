"""Turn the `database` argument of a `SqlStore` into an asyncio engine, and connect to it."""

import asyncio
from contextlib import suppress
from copy import copy
from typing import Any, Final, cast

from sqlalchemy import URL, Engine
from sqlalchemy.exc import ArgumentError, InvalidRequestError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, create_async_engine

from bridge.drivers.engines import limit_waits, require_extra
from bridge.drivers.urls import sqlalchemy_url
from bridge.errors import ConfigError, SetupError

__all__ = ["engine_or_url", "new_engine", "open_connection", "with_empty_pool"]

_ASYNC_DRIVERS: Final = {
    **dict.fromkeys(("postgresql", "postgresql+psycopg2"), "postgresql+psycopg"),
    **dict.fromkeys(("sqlite", "sqlite+pysqlite"), "sqlite+aiosqlite"),
    **{
        product + driver: "mysql+asyncmy"
        for product in ("mysql", "mariadb")
        for driver in ("", "+pymysql", "+mysqldb")
    },
}
_SQLITE_BUSY_S: Final = 30
_SQLITE_OPEN_S: Final = 1
"""A cancellation waits so long for a connection; a full pool may take much longer."""
_MYSQL_RECYCLE_S: Final = 3_600
"""MySQL closes a connection that has been idle for 8 hours."""


def engine_or_url(database: object) -> AsyncEngine | URL:
    """Return an asyncio engine as it is, and a URL with an asyncio driver.

    Raises:
        ConfigError: it is neither.
    """
    if isinstance(database, AsyncEngine):
        return database
    if not isinstance(database, str | URL):
        # An engine's URL alone would lose its connect_args and listeners, such as a search_path.
        raise ConfigError(
            f"SqlStore needs a URL or an AsyncEngine, and got {type(database).__name__}",
            "pass the database's URL, such as SqlStore(engine.url), or an engine from "
            "create_async_engine; a handler that is a plain function still gets a sync Connection",
        )
    url = sqlalchemy_url(database, "the URL of the read model")
    return url.set(drivername=_ASYNC_DRIVERS.get(url.drivername, url.drivername))


def new_engine(url: URL) -> AsyncEngine:
    """Return an engine with time-outs; raise `SetupError` if the URL has no asyncio driver."""
    options: dict[str, Any] = {}
    if url.get_backend_name() == "sqlite":
        options = {"connect_args": {"timeout": _SQLITE_BUSY_S}}
    elif url.get_backend_name() in ("mysql", "mariadb"):
        # As on PostgreSQL. The gap locks of REPEATABLE READ make workers deadlock.
        options = {"isolation_level": "READ COMMITTED", "pool_recycle": _MYSQL_RECYCLE_S}
    require_extra(url)
    try:
        engine = create_async_engine(url, **options)
    except (InvalidRequestError, ArgumentError, ImportError) as e:
        raise SetupError(
            f"no asyncio driver for {url.drivername}: {e}",
            f"install it, or begin the URL with {url.get_backend_name()}:// for the default driver",
            code="extra-missing",
        ) from e
    limit_waits(engine.sync_engine)
    return engine


def with_empty_pool(engine: AsyncEngine) -> AsyncEngine:
    """Return an engine with the same arguments and listeners, which shares no connection."""
    return AsyncEngine(_copy(engine.sync_engine))


async def open_connection(engine: AsyncEngine) -> AsyncConnection:
    """Return a connection. A cancellation awaits SQLite's and closes it, or it would leak."""
    if engine.dialect.name != "sqlite":
        return await engine.connect()
    opening = asyncio.create_task(engine.connect().start())
    try:
        await asyncio.wait({opening})
    except asyncio.CancelledError:
        with suppress(Exception):
            await (await asyncio.wait_for(opening, _SQLITE_OPEN_S)).close()
        raise
    return opening.result()


def _copy(engine: Engine) -> Engine:
    duplicate: Any = copy(engine)
    if hasattr(engine, "_proxied"):  # from `execution_options`; its pool is that engine's
        duplicate._proxied = _copy(engine._proxied)
    else:
        duplicate.pool = engine.pool.recreate()
    return cast("Engine", duplicate)
