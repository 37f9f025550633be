"""The one place that sees the statements of handlers, through SQLAlchemy and through Django.

It also keeps a batch out of deadlocks with the application. A batch holds the locks of many events,
in no order, and a database may end such a deadlock by failing the application's transaction. So
only a batch's first event waits for a lock. If a later one meets a lock, the batch gives way.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final
from zlib import crc32

from sqlalchemy import Connection, Dialect, TextClause, event
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.base import causes
from bridge.projections.stores.dialects.base import StoreDialect
from bridge.projections.stores.dialects.sqlite import close_failed_cursor
from bridge.projections.stores.errors import is_refused_sql
from bridge.projections.stores.read_locks import LearnedLocks, ReadLocks
from bridge.projections.stores.repeats import GiveWayError, RepeatBatchError
from bridge.projections.stores.sql_text import Run
from bridge.projections.stores.transaction_guard import TransactionGuard

__all__ = ["StatementWatch", "listen_to", "watch_of", "watches"]

_ROLLBACK: Final = re.compile(r"\s*ROLLBACK\b", re.IGNORECASE)
_SETS_SESSION: Final = re.compile(
    r"(?:\A|;)\s*(?:RE)?SET\s++(?!LOCAL\b|CONSTRAINTS\b|TRANSACTION\b|STATEMENT\b|@\w)"
    r"|\bset_config\s*\((?![^;]*,\s*true\s*\))",
    re.IGNORECASE,
)
_WRITE: Final = re.compile(r"\s*(?:INSERT|UPDATE|DELETE)\b[^;]{,4000}", re.IGNORECASE)

watches: dict[Connection | None, StatementWatch] = {}
"""The transactions that handlers are using."""


class StatementWatch:
    """Watches one transaction while handlers use it.

    Args:
        takes_turns: False for a projection whose batches are meant to run side by side.
    """

    def __init__(
        self,
        connection: AsyncConnection,
        guard: TransactionGuard,
        dialect: StoreDialect,
        learned: LearnedLocks,
        *,
        takes_turns: bool,
    ) -> None:
        self._observe: Callable[[str], object] | None = None
        self._connection: Any = connection.sync_connection
        self.guard = guard
        self._dialect = dialect
        self._takes_turns = takes_turns
        self._vendor = vendor = connection.dialect.name.replace("mariadb", "mysql")
        locks = ReadLocks(learned, vendor, self._run_in_time, self._take_turn)
        self._locks = None if vendor == "sqlite" else locks  # it has one writer at a time
        self._run_given: Run = self._run
        self._turns: set[str] = set()
        self._passed: set[str] = set()  # writes that need no second look, unless the call has read
        self._calls = 0
        self._may_wait = True
        self._is_own_statement = False
        self._repeat: RepeatBatchError | None = None

    @contextmanager
    def listening(self, observe: Callable[[str], object]) -> Iterator[None]:
        """Enclose the calls of a handler. Raises RepeatBatchError.

        Args:
            observe: gets SQL on the handler's thread, and may raise to refuse it.
        """
        self._observe = observe
        try:
            yield
        finally:
            self._observe = None
        self._raise_repeat()

    @contextmanager
    def giving_way(self) -> Iterator[None]:
        """Enclose the calls and the commit, and replace an error that this watch has caused."""
        try:
            yield
        except Exception as e:
            for cause in causes(e):
                self._note_lock_timeout(cause)
            if self._repeat is None or self._repeat is e:
                raise
            raise self._repeat from None

    async def end_lock_waits(self) -> None:
        """Make each further statement fail if it meets a lock."""
        self._is_own_statement = True
        try:
            await self.guard.end_lock_waits()
        finally:
            self._is_own_statement = False
        self._may_wait = False
        self._passed.clear()

    def before(self, sql: Any, values: Any, run: Run, *, many: bool) -> Any:
        """Return the SQL to run in place of a statement. Raises RepeatBatchError."""
        if self._observe is None or self._is_own_statement or not isinstance(sql, str):
            return sql
        self.guard.inspect(sql)
        self._observe(sql)
        if self._locks is None:
            return sql
        if self._turns and _ROLLBACK.match(sql):  # PostgreSQL releases the locks of a savepoint
            self._turns.clear()
        self._run_given = run
        # Django may pass an iterator of values, which can be read only once.
        all_values = [values] if not many else values if isinstance(values, list | tuple) else ()
        try:
            return self._in_time(self._locks.before(sql, values), all_values)
        except RepeatBatchError as e:
            self._repeat = self._repeat or e  # the handler may catch it
            raise

    def after(self, cursor: Any, *, may_merge: bool = False) -> None:
        """Call this when a statement has succeeded; `may_merge` if it may be the ORM's."""
        if self._locks is None or self._is_own_statement:
            return
        if self._locks.after(cursor, may_merge=may_merge):
            self._repeat = self._repeat or RepeatBatchError()

    def note_error(self, error: BaseException) -> None:
        """Call this when a statement has failed. The handler may catch the error."""
        self.guard.note_error(error)
        self._note_lock_timeout(error)
        if self._locks is not None and is_refused_sql(error) and self._locks.note_refusal():
            self._repeat = self._repeat or GiveWayError(self._calls)

    def call_ended(self, *, failed: bool) -> None:
        """Call this after each call of the handler. Raises RepeatBatchError."""
        self._raise_repeat()
        self._calls += not failed
        if self._locks is not None and self._locks.has_read:
            self._locks.call_ended()

    def _raise_repeat(self) -> None:
        if self._repeat is not None:
            raise self._repeat

    def _note_lock_timeout(self, error: BaseException) -> None:
        if not self._may_wait:
            self._repeat = self._repeat or self.guard.gives_way(error, self._calls)

    def _take_turn(self, table: str) -> None:
        if not self._takes_turns or table in self._turns:
            return
        # Stores with different schemas may share a table, but MySQL's locks span all databases.
        is_mysql = self._vendor == "mysql"
        number = self._dialect.lock_number("table", table) if is_mysql else _table_lock(table)
        if not self.guard.take_table_turn(number, self._run_own):
            raise GiveWayError(self._calls)
        self._turns.add(table)

    def _in_time(self, sql: str, all_values: Sequence[Any]) -> str:
        return sql if self._may_wait else self.guard.without_waiting(sql, all_values, self._run_own)

    def _run_in_time(self, sql: str, values: Any) -> Any:
        return self._run_own(self._in_time(sql, [values]), values)

    def _run_own(self, sql: str, values: Any) -> Any:
        self._is_own_statement = True
        try:
            return self._run_given(sql, values)
        finally:
            self._is_own_statement = False

    def execute(self, cursor: Any, sql: str, values: Any, context: Any, *, many: bool) -> bool:
        """Take a statement of SQLAlchemy. Return False to leave it to SQLAlchemy to run it."""
        locks = self._locks
        if self._observe is None or self._is_own_statement:
            return False
        if sql in self._passed and not (locks and locks.has_read):
            return False
        sets_session = locks is not None and _SETS_SESSION.search(sql)
        if sets_session:  # the pool's next user may be the application, so it gets a new connection
            self._connection.connection.invalidate(soft=True)
        sql = self.before(sql, values, self._run, many=many)
        # On MySQL, USE changes what a name means, and a write may need probes.
        if self._vendor != "mysql" and not sets_session and _WRITE.fullmatch(sql):
            self._passed.add(sql)
            return False
        if values is None:
            context.dialect.do_execute_no_params(cursor, sql, context)
        else:
            run = context.dialect.do_executemany if many else context.dialect.do_execute
            run(cursor, sql, values, context)
        self.after(cursor, may_merge=not isinstance(context.invoked_statement, TextClause | None))
        return True

    def _run(self, sql: str, values: Any) -> Any:
        values = tuple(values) if isinstance(values, list) else values  # a list means many
        return self._connection.exec_driver_sql(sql, values).all()


def watch_of(tx: AsyncConnection) -> StatementWatch:
    """Return the watch of a transaction that handlers are using."""
    return watches[tx.sync_connection]


def listen_to(dialect: Dialect) -> None:
    """Show an engine's statements and errors to the watches.

    The events of a connection would do, but they make each statement a fifth dearer.
    """
    if not event.contains(dialect, "handle_error", _note_error):
        event.listen(dialect, "handle_error", _note_error)
        event.listen(dialect, "do_execute", _execute)
        event.listen(dialect, "do_executemany", _execute_many)
        event.listen(dialect, "do_execute_no_params", _execute_bare)


def _execute(cursor: Any, sql: str, values: Any, context: Any) -> bool:
    watch = watches.get(context.root_connection)
    return watch is not None and watch.execute(cursor, sql, values, context, many=False)


def _execute_many(cursor: Any, sql: str, values: Any, context: Any) -> bool:
    watch = watches.get(context.root_connection)
    return watch is not None and watch.execute(cursor, sql, values, context, many=True)


def _execute_bare(cursor: Any, sql: str, context: Any) -> bool:
    return _execute(cursor, sql, None, context)


def _note_error(context: ExceptionContext) -> None:
    close_failed_cursor(context.original_exception)
    if (watch := watches.get(context.connection)) is not None:
        watch.note_error(context.sqlalchemy_exception or context.original_exception)


def _table_lock(table: str) -> int:
    return int.from_bytes(b"brdg") << 32 | crc32(table.encode())
