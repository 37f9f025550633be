"""An asyncio engine of SQLAlchemy whose statements run on Django's connections.

It adapts a blocking driver as aiosqlite and SQLAlchemy's adapter for it do: each call that waits
for the database runs on the connection's thread, while the calling greenlet awaits it.
"""

from collections import deque
from collections.abc import Callable
from contextlib import closing
from typing import Any

from sqlalchemy import AsyncAdaptedQueuePool, create_engine
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine
from sqlalchemy.util import await_only

from bridge.django.connection_thread import ConnectionThread
from bridge.django.databases import connection_of, dialect_url

__all__ = ["django_engine", "thread_of"]

_RECYCLE_S = 3_600
"""MySQL closes a connection that has been idle for 8 hours."""


def django_engine(alias: str) -> AsyncEngine:
    """Return an engine for a database of Django's settings. Raises ConfigError or SetupError."""
    connection = connection_of(alias)

    def connect() -> _Connection:
        thread = ConnectionThread(alias)
        await_only(thread.open())
        return _Connection(thread)

    engine = create_engine(
        dialect_url(connection),
        creator=connect,
        poolclass=AsyncAdaptedQueuePool,
        pool_recycle=_RECYCLE_S,
        **({"use_native_hstore": False} if connection.vendor == "postgresql" else {}),
    )
    engine.dialect.is_async = True
    return AsyncEngine(engine)


async def thread_of(connection: AsyncConnection) -> ConnectionThread:
    """Return the thread behind a connection of such an engine."""
    adapter: Any = (await connection.get_raw_connection()).dbapi_connection
    thread: ConnectionThread = adapter.thread
    return thread


class _Connection:
    """A DBAPI connection. Its other attributes are the driver's; those in use do no I/O."""

    def __init__(self, thread: ConnectionThread) -> None:
        # `_conn` and `_execute` are aiosqlite's names, which the store's SQLite dialect uses.
        vars(self).update(thread=thread, _conn=thread.driver, _execute=thread.run)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._conn, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._conn, name, value)

    def __delattr__(self, name: str) -> None:
        delattr(self._conn, name)

    def cursor(self) -> "_Cursor":
        return _Cursor(self.thread)

    def commit(self) -> None:
        await_only(self.thread.run(self._conn.commit))

    def rollback(self) -> None:
        await_only(self.thread.run(self._conn.rollback))

    def close(self) -> None:
        await_only(self.thread.close())

    def create_function(self, *_: object, **__: object) -> None:
        """Keep Django's REGEXP and FLOOR in SQLite, which SQLAlchemy would replace."""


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

    def _run(self, execute: Callable[[Any], object]) -> None:
        with closing(self._thread.driver.cursor()) as cursor:
            execute(cursor)
            self.description, self.rowcount = cursor.description, cursor.rowcount
            self.lastrowid = getattr(cursor, "lastrowid", None)
            self._rows = deque(cursor.fetchall() if self.description else ())
