"""`bridge_events` in plain SQL, through a connection of Django, psycopg or asyncpg.

None of them is imported before the caller has passed one of its connections. Tags and metadata
travel as strings, so the connection's JSON adapters do not matter. An asyncio connection is used
inside SQLAlchemy's `greenlet_spawn`, like SQLAlchemy's own.
"""

import json
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import AbstractContextManager, AsyncExitStack, contextmanager, suppress
from inspect import isawaitable
from typing import Any, cast

from bridge.errors import ConfigError
from bridge.writer.encoding import EventFields, EventRow, json_text
from bridge.writer.one_statement import Outcome, statement, values_of
from bridge.writer.port import HAS_SNAPSHOT_ISOLATION, WITHOUT_SNAPSHOT_ISOLATION

__all__ = ["AsyncpgTable", "DjangoTable", "PsycopgTable"]

_COLUMNS = tuple(EventRow.__annotations__)
_JSON_COLUMNS = ("tags", "metadata")
_POSTGRES_READS = {"tags": "array_to_json(tags)::text", "metadata": "metadata::text"}
_POSTGRES_CASTS = {"tags": "::text[]", "metadata": "::text::jsonb"}


class _DriverTable(ABC):
    """An `EventTable`. Subclasses run its statements."""

    def __init__(self, connection: Any, schema: str | None) -> None:
        self._connection = connection
        self._schema = schema

    @abstractmethod
    def _fetch(self, sql: str, *values: object) -> Sequence[Sequence[Any]]:
        """Run a statement and return its rows, if it has any."""

    @abstractmethod
    def _execute_many(self, sql: str, rows: Sequence[Sequence[object]]) -> None: ...

    def _dialect(self) -> str:
        return "postgresql"

    def _has_numbered_parameters(self) -> bool:
        """Return whether parameters are `$1` rather than `%s`."""
        return False

    def _parameter(self, number: int) -> str:
        return f"${number}" if self._has_numbered_parameters() else "%s"

    def _table(self, name: str = "bridge_events") -> str:
        if self._schema is None:
            return name
        quote = "`" if self._dialect() == "mysql" else '"'
        schema = self._schema.replace(quote, quote * 2)
        if not self._has_numbered_parameters():
            schema = schema.replace("%", "%%")
        return f"{quote}{schema}{quote}.{name}"

    def append_at_once(
        self, persistence_id: str, expected: int | None, events: Sequence[EventFields]
    ) -> Outcome:
        if self._dialect() != "postgresql":
            return Outcome(None, False)
        parameter = "${}" if self._has_numbered_parameters() else "%s"
        sql = statement(self._table(), len(events), parameter)
        return Outcome(*self._fetch(sql, *values_of(persistence_id, expected, events))[0])

    def head(self, persistence_id: str) -> int:
        sql = (
            f"SELECT coalesce(max(sequence_nr), 0) FROM {self._table()} "
            f"WHERE persistence_id = {self._parameter(1)}"
        )
        return int(self._fetch(sql, persistence_id)[0][0])

    def rows(self, persistence_id: str, after: int) -> list[EventRow]:
        reads = _POSTGRES_READS if self._dialect() == "postgresql" else {}
        sql = (
            f"SELECT {', '.join(reads.get(name, name) for name in _COLUMNS)} FROM {self._table()} "
            f"WHERE persistence_id = {self._parameter(1)} AND sequence_nr > {self._parameter(2)} "
            "ORDER BY sequence_nr"
        )
        rows = [
            dict(zip(_COLUMNS, row, strict=True)) for row in self._fetch(sql, persistence_id, after)
        ]
        for row in rows:
            row.update({name: json.loads(row[name]) for name in _JSON_COLUMNS})
            row["payload"] = bytes(row["payload"])  # psycopg2, under Django, returns a memoryview
        return cast(list[EventRow], rows)

    def advance_counter(self, count: int) -> int | None:
        counter = self._table("bridge_counter")
        update = f"UPDATE {counter} SET last = last + {self._parameter(1)}"
        is_mariadb = getattr(self._connection, "mysql_is_mariadb", False)
        if is_mariadb and self._fetch(HAS_SNAPSHOT_ISOLATION):
            update = WITHOUT_SNAPSHOT_ISOLATION + update
        self._fetch(update, count)
        found = self._fetch(f"SELECT last FROM {counter}")
        return int(found[0][0]) if found else None

    def insert(self, rows: Sequence[EventRow], first_id: int | None) -> None:
        postgres = self._dialect() == "postgresql"
        names = _COLUMNS if first_id is None else (*_COLUMNS, "ordering")
        casts = _POSTGRES_CASTS if postgres else {}
        parameters = (self._parameter(n) + casts.get(name, "") for n, name in enumerate(names, 1))
        values = []
        for id_, row in enumerate(rows, first_id or 0):
            tags = row["tags"] if postgres else json_text(row["tags"])
            stored = {**row, "tags": tags, "metadata": json_text(row["metadata"]), "ordering": id_}
            values.append([stored[name] for name in names])
        sql = f"INSERT INTO {self._table()} ({', '.join(names)}) VALUES ({', '.join(parameters)})"
        self._execute_many(sql, values)

    @contextmanager
    def savepoint(self) -> Iterator[object]:
        # Not asyncpg's `transaction()`, which commits a transaction that began with a plain BEGIN,
        # nor Django's `atomic()`, which finds its connection by alias.
        self._fetch("SAVEPOINT bridge_append")
        try:
            yield None
        except BaseException:
            with suppress(Exception):  # the transaction is lost, and the first error says why
                self._undo()
            raise
        self._fetch("RELEASE SAVEPOINT bridge_append")

    def _undo(self) -> None:
        self._fetch("ROLLBACK TO SAVEPOINT bridge_append")
        self._fetch("RELEASE SAVEPOINT bridge_append")

    def violation(self, error: Exception) -> BaseException | None:
        return error if str(getattr(error, "sqlstate", "")).startswith("23") else None


def _no_transaction(driver: str, block: str) -> ConfigError:
    return ConfigError(
        f"append got a connection of {driver} outside a transaction: its events would not commit "
        "together with your own changes",
        f"call it inside `{block}`",
    )


class DjangoTable(_DriverTable):
    """Uses Django's cursors, so its query log, wrappers and error classes apply."""

    def _dialect(self) -> str:
        vendor: str = self._connection.vendor
        if vendor not in ("postgresql", "mysql", "sqlite"):
            raise ConfigError(
                f"bridge.writer does not support Django's {vendor} backend",
                "use PostgreSQL, MySQL, MariaDB or SQLite, or a connection of SQLAlchemy",
            )
        return vendor

    def join_transaction(self) -> None:
        dialect = self._dialect()
        if self._connection.get_autocommit():
            block = f"with transaction.atomic(using={self._connection.alias!r})"
            raise _no_transaction("Django", block)
        if dialect == "sqlite":
            self._fetch(f"UPDATE {self._table()} SET event_type = %s WHERE 0", "")

    def _fetch(self, sql: str, *values: object) -> Sequence[Sequence[Any]]:
        with self._connection.cursor() as cursor:
            cursor.execute(sql, values)
            return cursor.fetchall() if cursor.description else ()

    def _execute_many(self, sql: str, rows: Sequence[Sequence[object]]) -> None:
        with self._connection.cursor() as cursor:
            cursor.executemany(sql, rows)

    def _undo(self) -> None:
        try:
            super()._undo()
        except Exception:
            # After a deadlock MySQL has rolled back everything. As after a failed `atomic()`, a
            # caller that catches the error must not commit the rest of its block.
            if self._connection.in_atomic_block:
                self._connection.set_rollback(True)
            raise

    def violation(self, error: Exception) -> BaseException | None:
        if self._connection.needs_rollback:
            return None  # no statement could find out more
        cause = error.__cause__  # Django wraps the driver's errors
        return cause if isinstance(cause, self._connection.Database.IntegrityError) else None


def _awaited[T](awaitable: Awaitable[T]) -> T:
    from sqlalchemy.util import await_only  # noqa: PLC0415 - slow, and only asyncio needs it

    return await_only(awaitable)


def _result(value: Any) -> Any:
    return _awaited(value) if isawaitable(value) else value


@contextmanager
def _entered(manager: Any) -> Iterator[Any]:
    """Enter a synchronous or asynchronous context manager."""
    if isinstance(manager, AbstractContextManager):
        with manager as value:
            yield value
        return
    stack = AsyncExitStack()
    value = _awaited(stack.enter_async_context(manager))
    try:
        yield value
    except BaseException as error:
        _awaited(stack.__aexit__(type(error), error, error.__traceback__))
        raise
    _awaited(stack.aclose())


class PsycopgTable(_DriverTable):
    """Uses a `Connection` or an `AsyncConnection` of psycopg 3, with its cursor factory."""

    def _has_numbered_parameters(self) -> bool:
        import psycopg  # noqa: PLC0415 - an optional dependency

        factory = self._connection.cursor_factory
        kind = factory if isinstance(factory, type) else type(self._connection.cursor())
        return issubclass(kind, (psycopg.RawCursor, psycopg.AsyncRawCursor))

    def join_transaction(self) -> None:
        connection = self._connection
        if not connection.autocommit:
            return  # the next statement begins a transaction, if none is open
        if connection.pgconn.pipeline_status:
            with _entered(connection.pipeline()):
                pass  # the status is known only after a sync
        if connection.info.transaction_status.name == "IDLE":
            raise _no_transaction("psycopg", "with connection.transaction()")

    def _cursor(self) -> AbstractContextManager[Any]:
        from psycopg.rows import tuple_row  # noqa: PLC0415 - an optional dependency

        return _entered(self._connection.cursor(row_factory=tuple_row))

    def _fetch(self, sql: str, *values: object) -> Sequence[Sequence[Any]]:
        with self._cursor() as cursor:
            _result(cursor.execute(sql, values))
            # In pipeline mode, `description` is not set before the first fetch.
            return _result(cursor.fetchall()) if sql.startswith(("SELECT", "WITH")) else ()

    def _execute_many(self, sql: str, rows: Sequence[Sequence[object]]) -> None:
        with self._cursor() as cursor:
            _result(cursor.executemany(sql, rows))

    @contextmanager
    def savepoint(self) -> Iterator[object]:
        # Reading the head has begun the transaction, so this block is nested and does not commit.
        # Unlike a plain SAVEPOINT, it also collects the errors of a pipeline.
        with _entered(self._connection.transaction()):
            yield None


class AsyncpgTable(_DriverTable):
    """Uses a connection of asyncpg, or one that its pool has lent."""

    def _has_numbered_parameters(self) -> bool:
        return True

    def join_transaction(self) -> None:
        if not self._connection.is_in_transaction():
            raise _no_transaction("asyncpg", "async with connection.transaction()")

    def _fetch(self, sql: str, *values: object) -> Sequence[Sequence[Any]]:
        from asyncpg import Record  # type: ignore[import-untyped]  # noqa: PLC0415 - optional

        rows: list[Any] = _awaited(self._connection.fetch(sql, *values, record_class=Record))
        return rows

    def _execute_many(self, sql: str, rows: Sequence[Sequence[object]]) -> None:
        _awaited(self._connection.executemany(sql, rows))
