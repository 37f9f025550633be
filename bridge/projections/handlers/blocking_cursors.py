"""Run the statements of psycopg's asyncio connection on a handler's thread.

A trip to the event loop and back costs more than a statement does. So these cursors take the place
of SQLAlchemy's adapter, and the thread waits on the socket itself.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from threading import Lock
from typing import Any, Final, Self

from sqlalchemy.connectors.asyncio import AsyncAdapt_dbapi_cursor
from sqlalchemy.ext.asyncio import AsyncConnection

__all__ = ["BlockingCursors", "complete"]


_KEPT_WRITES: Final = 32
"""Each holds the values of its last statement, and a handler may write new SQL for each event."""

_WRITES: Final = ("INSERT", "UPDATE", "DELETE")


class BlockingCursors:
    """The cursors of one function on a thread.

    Args:
        pooled: the connection, as SQLAlchemy's pool hands it out.
        check: is called before and during a statement, and may raise to end it.

    Attributes:
        in_use: is held during a statement, because libpq allows one thread at a time.
    """

    def __init__(self, pooled: Any, check: Callable[[], None]) -> None:
        from bridge.drivers.postgres import RepeatedWrite, blocking_wait  # noqa: PLC0415 - an extra

        self.in_use = Lock()
        self.driver = pooled.driver_connection
        self._pooled = pooled
        self._check = check
        self._wait = blocking_wait(self.driver, check)
        self._keep = partial(RepeatedWrite, wait=self._wait)
        self._writes: dict[str, RepeatedWrite] = {}

    @classmethod
    def of(cls, tx: Any, check: Callable[[], None]) -> Self | None:
        """Return those of a transaction; None unless it has an open connection of psycopg."""
        if not isinstance(tx, AsyncConnection) or tx.dialect.driver != "psycopg":
            return None
        connection: Any = tx.sync_connection
        if connection.closed or connection.invalidated:
            return None
        return cls(connection.connection, check)

    @contextmanager
    def serving(self, is_on_thread: Callable[[], bool]) -> Iterator[None]:
        """Have the connection hand out these cursors, unless it is asked for a server-side one."""
        pooled, adapted = self._pooled, self._pooled.cursor
        replaced = vars(pooled).get("cursor")  # by a function that waits for this one

        def cursor(*arguments: Any, **options: Any) -> Any:
            if arguments or options or not is_on_thread():
                return adapted(*arguments, **options)
            return _Cursor(self)

        pooled.cursor = cursor
        try:
            yield
        finally:
            del pooled.cursor
            if replaced is not None:
                pooled.cursor = replaced

    def run(self, result: _Cursor, sql: Any, values: Any, *, many: bool) -> None:
        """Run a statement, and leave all that it returns in `result`."""
        may_repeat = not many and values is not None and isinstance(sql, str)
        with self.in_use:
            self._check()
            write = self._writes.get(sql) if may_repeat else None
            if write is not None and (count := write.run(values)) is not None:
                result.rowcount, result.description = count, None
                return
            cursor = self._run_on_cursor(result, sql, values, many=many)
        is_write = result.description is None and (cursor.statusmessage or "").startswith(_WRITES)
        if may_repeat and is_write and write is None and len(self._writes) < _KEPT_WRITES:
            self._writes[sql] = self._keep(cursor, sql, values)

    def _run_on_cursor(self, result: _Cursor, sql: Any, values: Any, *, many: bool) -> Any:
        cursor = self.driver.cursor()
        self.driver.wait = self._wait_at_once
        try:
            complete(cursor.executemany(sql, values) if many else cursor.execute(sql, values))
            result.rowcount, result.description = cursor.rowcount, cursor.description
            if result.description is not None:
                result._rows = deque(complete(cursor.fetchall()))
        finally:
            del self.driver.wait
        return cursor

    async def _wait_at_once(self, exchange: Any) -> Any:
        return self._wait(exchange)


class _Cursor(AsyncAdapt_dbapi_cursor):
    """Inherits only the methods that fetch from `_rows`."""

    arraysize = 1
    description: Any = None
    rowcount = -1

    def __init__(self, cursors: BlockingCursors) -> None:
        self._cursors = cursors
        self._rows = deque()

    def execute(self, operation: Any, parameters: Any = None) -> Self:
        self._cursors.run(self, operation, parameters, many=False)
        return self

    def executemany(self, operation: Any, seq_of_parameters: Any) -> None:
        self._cursors.run(self, operation, seq_of_parameters, many=True)

    def close(self) -> None:
        self._rows.clear()


def complete[T](steps: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends."""
    try:
        steps.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    steps.close()
    raise RuntimeError("a handler's call was suspended outside the event loop")
