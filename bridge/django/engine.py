"""An asyncio engine of SQLAlchemy whose statements run on Django's connections.

Each call that waits for the database runs on the connection's thread, while the calling greenlet
awaits it. SQLAlchemy has no public interface for such a driver: `await_only` and
`_async_soft_close` are internal, so pyproject.toml bounds its version.
"""

from collections import deque
from collections.abc import Callable
from contextlib import closing
from typing import Any

from sqlalchemy import AsyncAdaptedQueuePool, create_engine
from sqlalchemy.dialects import registry
from sqlalchemy.dialects.mysql.mysqldb import MySQLDialect_mysqldb
from sqlalchemy.dialects.mysql.pymysql import MySQLDialect_pymysql
from sqlalchemy.dialects.postgresql.psycopg import PGDialect_psycopg
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine
from sqlalchemy.util import await_only

from bridge.django.connection_thread import ConnectionThread
from bridge.django.databases import connection_of, dialect_url

__all__ = ["django_engine", "thread_of"]

_RECYCLE_S = 3_600
"""MySQL closes a connection that has been idle for 8 hours."""


class _Adapted:
    is_async = True

    def on_connect(self) -> Any:
        """Keep the session as Django has set it up, such as its REGEXP function in SQLite."""


# SQLAlchemy wants `supports_statement_cache` in each class itself.
class _Psycopg(_Adapted, PGDialect_psycopg):
    supports_statement_cache = True


class _Pymysql(_Adapted, MySQLDialect_pymysql):
    supports_statement_cache = True


class _Mysqldb(_Adapted, MySQLDialect_mysqldb):
    supports_statement_cache = True


class _Pysqlite(_Adapted, SQLiteDialect_pysqlite):
    supports_statement_cache = True


for _dialect in (_Psycopg, _Pymysql, _Mysqldb, _Pysqlite):
    registry.register(f"{_dialect.name}.django_{_dialect.driver}", __name__, _dialect.__name__)


def django_engine(alias: str) -> AsyncEngine:
    """Return an engine for a database of Django's settings. Raises ConfigError or SetupError."""
    connection = connection_of(alias)
    url = dialect_url(connection)

    def connect() -> _Connection:
        thread = ConnectionThread(alias)
        await_only(thread.open())
        return _Connection(thread)

    engine = create_engine(
        f"{url.get_backend_name()}+django_{url.get_driver_name()}://",
        creator=connect,
        poolclass=AsyncAdaptedQueuePool,
        pool_recycle=_RECYCLE_S,
        **({"use_native_hstore": False} if connection.vendor == "postgresql" else {}),
    )
    return AsyncEngine(engine)


async def thread_of(connection: AsyncConnection) -> ConnectionThread:
    """Return the thread behind a connection of such an engine."""
    adapter: Any = (await connection.get_raw_connection()).dbapi_connection
    thread: ConnectionThread = adapter.thread
    return thread


class _Connection:
    """A DBAPI connection. Its other attributes are the driver's; those in use do no I/O."""

    def __init__(self, thread: ConnectionThread) -> None:
        vars(self).update(thread=thread)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.thread.driver, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.thread.driver, name, value)

    def __delattr__(self, name: str) -> None:
        del vars(self.thread.driver)[name]  # mysqlclient refuses `delattr`

    def cursor(self) -> _Cursor:
        return _Cursor(self.thread)

    def commit(self) -> None:
        await_only(self.thread.run(self.thread.driver.commit))

    def rollback(self) -> None:
        await_only(self.thread.run(self.thread.driver.rollback))

    def close(self) -> None:
        await_only(self.thread.close())

    async def set_authorizer(self, authorizer: object) -> None:
        """Call this method of `sqlite3`, for the guard of a transaction."""
        await self.thread.run(self.thread.driver.set_authorizer, authorizer)


class _Cursor:
    """A DBAPI cursor that fetches all rows with their statement."""

    def __init__(self, thread: ConnectionThread) -> None:
        self.description: Any = None
        self.rowcount = -1
        self.lastrowid: int | None = None
        self._thread = thread
        self._rows: deque[Any] = deque()

    def execute(self, *arguments: object) -> None:
        await_only(self._thread.run(self._run, lambda cursor: cursor.execute(*arguments)))

    def executemany(self, *arguments: object) -> None:
        await_only(self._thread.run(self._run, lambda cursor: cursor.executemany(*arguments)))

    def fetchone(self) -> Any:
        return self._rows.popleft() if self._rows else None

    def fetchall(self) -> list[Any]:
        rows, self._rows = self._rows, deque()
        return list(rows)

    def close(self) -> None:
        self._rows.clear()

    async def _async_soft_close(self) -> None:
        """Serve SQLAlchemy, which calls this to release the driver's cursor. It is closed."""

    def _run(self, execute: Callable[[Any], object]) -> None:
        with closing(self._thread.driver.cursor()) as cursor:
            execute(cursor)
            self.description, self.rowcount = cursor.description, cursor.rowcount
            self.lastrowid = getattr(cursor, "lastrowid", None)
            self._rows = deque(cursor.fetchall() if self.description else ())
