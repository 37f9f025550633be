"""Keep a handler that reads a row and writes it back from undoing the updates of others.

Reads take no lock, until a call of the handler writes to a table that it has read. Before that
write its reads are run again, this time with locks, and the batch is repeated if their result has
changed. From then on the projection locks as it reads that table.

There are two locks. That of the rows keeps everybody out. The table's turn keeps out only other
projections, but covers what has no row to lock: a row that is missing, or a sum of the table.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final

from bridge.projections.stores.locking_sql import LAST_FORM, ReadQuery, overwritten_tables, query_of
from bridge.projections.stores.repeats import RepeatBatchError
from bridge.projections.stores.sql_text import Run, Statement

__all__ = ["LearnedLocks", "ReadLocks"]

_NO_ROWS: Final = "[]"
_REPEATS: Final = 3
"""So often a changed result repeats a batch, because the handler may only ever read its tables."""


@dataclass(slots=True)
class LearnedLocks:
    """What one projection's batches have shown so far.

    Attributes:
        tables: those that a call reads and then writes; True if it changes their existing rows.
        refusals: by a query's shape, how many forms of its lock the server has refused.
        changes: by a query's shape, how often its result has changed within a call.
    """

    tables: dict[str, bool] = field(default_factory=dict)
    refusals: Counter[object] = field(default_factory=Counter)
    changes: Counter[object] = field(default_factory=Counter)


@dataclass(slots=True, eq=False)
class _Read:
    """A query that has run without some lock. `rows` is None if it cannot be compared."""

    query: ReadQuery
    statement: Statement
    rows: str | None = None


class ReadLocks:
    """Locks the reads of one transaction.

    Args:
        take_turn: takes a table's turn until the transaction ends.

    Attributes:
        has_read: the present call has run a query.
    """

    def __init__(
        self, learned: LearnedLocks, vendor: str, run: Run, take_turn: Callable[[str], None]
    ) -> None:
        self.has_read = False
        self._learned = learned
        self._tables = dict(learned.tables)  # another worker may learn in the middle of a call
        self._vendor = vendor
        self._run = run
        self._take_turn = take_turn
        self._tables_read: set[str] = set()
        self._reads: list[_Read] = []
        self._results: dict[str, str] = {}  # of the ORM's queries since the call's last write
        self._running: _Read | None = None
        self._locking: ReadQuery | None = None

    def before(self, sql: str, values: Any) -> str:
        """Return the SQL to run in place of a statement. Raises RepeatBatchError."""
        self._running = self._locking = None
        if (query := query_of(sql, self._vendor)) is None:
            self._results.clear()
            if self._tables_read:
                self._before_write(sql)
            return sql
        self.has_read = True
        self._tables_read |= query.tables
        if not all(map(self._tables.get, query.tables)):
            self._running = _Read(query, (sql, values))
            self._reads.append(self._running)
        return self._lock(query, (sql, values))

    def after(self, cursor: Any, *, may_merge: bool) -> bool:
        """Note the result of the statement that has just run; return whether to repeat the batch.

        An ORM's `merge` reads a row again, and writes nothing if another has just stored the value
        that the handler computed from its first read. So only the two results show that update.
        """
        read, self._running, self._locking = self._running, None, None
        if not read or not read.query.is_repeatable or (rows := _peek(cursor)) is None:
            return False
        read.rows = _comparable(rows)
        sql, values = read.statement
        key = repr((sql.partition("/*")[0], values))  # a tracer's comment differs each time
        if not may_merge or self._results.setdefault(key, read.rows) == read.rows:
            return False
        self._learned.changes[read.query.shape] += 1
        return self._learned.changes[read.query.shape] <= _REPEATS

    def call_ended(self) -> None:
        self.has_read = False
        self._tables_read.clear()
        self._reads.clear()
        self._results.clear()

    def note_refusal(self) -> bool:
        """Note that the server has refused a statement; return whether its lock may be why."""
        query, self._locking = self._locking, None
        if query is None:
            return False
        refusals = self._learned.refusals
        if refusals[query.shape] >= LAST_FORM:  # so the query itself is at fault
            del refusals[query.shape]
            return False
        refusals[query.shape] += 1
        return True

    def _lock(self, query: ReadQuery, statement: Statement) -> str:
        sql, values = statement
        written = sorted(query.tables & self._tables.keys())
        for table in written:
            self._take_turn(table)
        changed = [table for table in written if self._tables[table]]
        if not changed:
            return sql
        self._locking = query
        before, locking_sql = query.locking(changed, values, self._learned.refusals[query.shape])
        for lock in before:
            self._run(*lock)
        return locking_sql

    def _before_write(self, sql: str) -> None:
        for table, changes_rows in overwritten_tables(sql, self._vendor).items():
            is_covered = table in self._tables and self._tables[table] >= changes_rows
            if is_covered or table not in self._tables_read:
                continue
            self._tables[table] = changes_rows
            self._learned.tables[table] = changes_rows or self._learned.tables.get(table, False)
            for read in [read for read in self._reads if table in read.query.tables]:
                self._confirm(read)

    def _confirm(self, read: _Read) -> None:
        if read.rows is None:
            raise RepeatBatchError
        rows = self._run(self._lock(read.query, read.statement), read.statement[1])
        self._locking = None
        if _comparable(rows) != read.rows:
            raise RepeatBatchError
        if read.rows == _NO_ROWS:  # it has no row to lock, and the call may now insert one
            self._reads.remove(read)


def _peek(cursor: Any) -> Iterable[Any] | None:
    """Return a query's rows without consuming them; None if they are still on the server."""
    if getattr(cursor, "server_side", False) or getattr(cursor, "name", None):
        return None
    if not hasattr(cursor, "scroll") or hasattr(cursor, "_rows"):
        return getattr(cursor, "_rows", None)  # SQLAlchemy's adapters, and the drivers of MySQL
    if rows := cursor.fetchall():
        cursor.scroll(0, "absolute")
    return list(rows)


def _comparable(rows: Iterable[Any]) -> str:
    """Return rows as text, because the handler may change a value of theirs, such as a dict."""
    return repr([tuple(row) for row in rows])
