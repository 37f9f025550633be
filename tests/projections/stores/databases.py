"""The URLs of read models, for each database and driver."""

from typing import Any

import pytest
from sqlalchemy import URL, Engine, NullPool, create_engine, make_url
from sqlalchemy.ext.asyncio import AsyncConnection

from tests.waiting import wait_until

__all__ = [
    "DATABASES",
    "POSTGRES",
    "SERVERS",
    "async_url",
    "is_connected",
    "run_sql",
    "session_id",
    "sync_engine",
    "terminate",
    "url_of",
]

POSTGRES = [pytest.param(driver, marks=pytest.mark.servers) for driver in ("psycopg", "asyncpg")]
SERVERS = [
    *POSTGRES,
    pytest.param("mariadb", marks=pytest.mark.servers),
    pytest.param("mysql", marks=[pytest.mark.stores, pytest.mark.slow]),
]
DATABASES = ["sqlite", *SERVERS]

_SYNC = {"postgresql": "psycopg", "sqlite": "pysqlite", "mysql": "pymysql", "mariadb": "pymysql"}
_ASYNC = {"postgresql": "psycopg", "sqlite": "aiosqlite", "mysql": "asyncmy", "mariadb": "asyncmy"}


def sync_engine(url: str) -> Engine:
    """Return an engine without a pool for the same database."""
    parsed = make_url(url)
    backend = parsed.get_backend_name()
    return create_engine(parsed.set(drivername=f"{backend}+{_SYNC[backend]}"), poolclass=NullPool)


def async_url(url: str) -> URL:
    """Return the URL with an asyncio driver."""
    parsed = make_url(url)
    backend = parsed.get_backend_name()
    parsed = parsed.difference_update_query(["ssl_disabled"])
    return parsed if "asyncpg" in url else parsed.set(drivername=f"{backend}+{_ASYNC[backend]}")


def run_sql(url: str, statement: str) -> list[Any]:
    """Commit a statement, and return its rows."""
    with sync_engine(url).begin() as connection:
        result = connection.exec_driver_sql(statement)
        return list(result.all()) if result.returns_rows else []


def url_of(request: pytest.FixtureRequest, kind: str) -> str:
    """Return the URL of a fresh database of one of the `DATABASES`."""
    if kind == "sqlite":
        return f"sqlite:///{request.getfixturevalue('tmp_path') / 'model.db'}"
    if kind in ("mariadb", "mysql"):
        return str(request.getfixturevalue("mysql_database")(kind))
    url = str(request.getfixturevalue("database_url"))
    return url.replace("postgresql:", "postgresql+asyncpg:") if kind == "asyncpg" else url


async def session_id(tx: AsyncConnection) -> int:
    """Return the server's id of a connection."""
    function = "pg_backend_pid" if tx.dialect.name == "postgresql" else "CONNECTION_ID"
    return int((await tx.exec_driver_sql(f"SELECT {function}()")).scalar_one())


def is_connected(url: str, session: int) -> bool:
    """Return whether the server still has a session."""
    if url.startswith("postgresql"):
        return bool(run_sql(url, f"SELECT 1 FROM pg_stat_activity WHERE pid = {session}"))
    return session in [row[0] for row in run_sql(url, "SHOW PROCESSLIST")]


def terminate(url: str, session: int) -> None:
    """End a session as an administrator does, and wait until it is gone."""
    on_postgresql = url.startswith("postgresql")
    run_sql(url, f"SELECT pg_terminate_backend({session})" if on_postgresql else f"KILL {session}")
    wait_until(lambda: not is_connected(url, session), 30, "the session has ended")
