"""The URLs of read models, for each database and driver."""

from typing import Any

from sqlalchemy import URL, Engine, NullPool, create_engine, make_url

__all__ = ["async_url", "run_sql", "sync_engine"]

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
    return parsed if "asyncpg" in url else parsed.set(drivername=f"{backend}+{_ASYNC[backend]}")


def run_sql(url: str, statement: str) -> list[Any]:
    """Commit a statement, and return its rows."""
    with sync_engine(url).begin() as connection:
        result = connection.exec_driver_sql(statement)
        return list(result.all()) if result.returns_rows else []
