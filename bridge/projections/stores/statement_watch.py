"""The one place that sees the statements of handlers, through SQLAlchemy and through Django.

It also keeps a batch out of deadlocks with the application. A batch holds the locks of many events,
in no order, and a database may end such a deadlock by failing the application's transaction. So
only a batch's first event waits for a lock. If a later one meets a lock, the batch gives way.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Final
from zlib import crc32

from sqlalchemy import TextClause, event
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.base import causes
from bridge.projections.stores.dialects.base import StoreDialect
from bridge.projections.stores.errors import is_refused_sql
from bridge.projections.stores.read_locks import LearnedLocks, ReadLocks
from bridge.projections.stores.repeats import GiveWayError, RepeatBatchError
from bridge.projections.stores.sql_text import Run
from bridge.projections.stores.transaction_guard import TransactionGuard

__all__ = ["StatementWatch"]

_ROLLBACK: Final = re.compile(r"\s*ROLLBACK\b", re.IGNORECASE)
_SETS_SESSION: Final = re.compile(
    r"(?:\A|;)\s*(?:RE)?SET\s++(?!LOCAL\b|CONSTRAINTS\b|TRANSACTION\b|STATEMENT\b|@\w)"
    r"|\bset_config\s*\((?![^;]*,\s*true\s*\))",
    re.IGNORECASE,
)


class StatementWatch:
    """Watches one transaction while handlers use it.

    Args:
        takes_turns: False for a projection whose batches are meant to run side by side.

    Attributes:
        observers: each gets the SQL of every statement, and may raise to refuse it. They run on the
            handler's thread.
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
        self.observers: list[Callable[[str], object]] = [guard.inspect]
        self._connection: Any = connection.sync_connection
        self.guard = guard
        self._dialect = dialect
        self._takes_turns = takes_turns
        self._vendor = vendor = connection.dialect.name.replace("mariadb", "mysql")
        locks = ReadLocks(learned, vendor, self._run_in_time, self._take_turn)
        self._locks = None if vendor == "sqlite" else locks  # it has one writer at a time
        self._run_given: Run = self._run
        self._turns: set[str] = set()
        self._calls = 0
        self._may_wait = True
        self._is_own_statement = False
        self._repeat: RepeatBatchError | None = None

    @contextmanager
    def listening(self, observe: Callable[[str], object]) -> Iterator[None]:
        """Enclose the calls of a handler, and add an observer. Raises RepeatBatchError."""
        self.observers.append(observe)
        with ExitStack() as listeners:
            before = (self._connection, "before_cursor_execute", self._before_cursor_execute)
            event.listen(*before, retval=True)
            listeners.callback(event.remove, *before)
            after = (self._connection, "after_cursor_execute", self._after_cursor_execute)
            event.listen(*after)
            listeners.callback(event.remove, *after)
            yield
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

    def before(self, sql: Any, values: Any, run: Run, *, many: bool) -> Any:
        """Return the SQL to run in place of a statement. Raises RepeatBatchError."""
        if self._is_own_statement or not isinstance(sql, str):
            return sql
        for observe in self.observers:
            observe(sql)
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
        if self._locks is not None:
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

    def _before_cursor_execute(
        self, _: object, __: object, sql: str, values: Any, *more: Any
    ) -> Any:
        if self._locks is not None and _SETS_SESSION.search(sql):
            # The pool's next user may be the application, so it gets a new connection.
            self._connection.connection.invalidate(soft=True)
        return self.before(sql, values, self._run, many=more[-1]), values

    def _after_cursor_execute(self, _: object, cursor: Any, *more: Any) -> None:
        context = more[-2]
        self.after(cursor, may_merge=not isinstance(context.invoked_statement, TextClause | None))

    def _run(self, sql: str, values: Any) -> Any:
        values = tuple(values) if isinstance(values, list) else values  # a list means many
        return self._connection.exec_driver_sql(sql, values).all()


def _table_lock(table: str) -> int:
    return int.from_bytes(b"brdg") << 32 | crc32(table.encode())
