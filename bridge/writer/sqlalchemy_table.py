"""`bridge_events` through a connection of SQLAlchemy, on any dialect."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from typing import Any, cast

from sqlalchemy import Connection, CursorResult, Executable, false, func, insert, select, update
from sqlalchemy.exc import DBAPIError, IntegrityError, OperationalError
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql import Update, text

from bridge.errors import ConfigError
from bridge.writer import one_statement
from bridge.writer.encoding import EventFields, EventRow
from bridge.writer.one_statement import Outcome
from bridge.writer.port import HAS_SNAPSHOT_ISOLATION, WITHOUT_SNAPSHOT_ISOLATION
from bridge.writer.tables import bridge_counter, bridge_events, counted_events

__all__ = ["SqlAlchemyTable"]


class _UpdateOfLatest(Update):
    inherit_cache = True


@compiles(_UpdateOfLatest)
def _compile(statement: Update, compiler: Any, **options: Any) -> str:
    return f"{WITHOUT_SNAPSHOT_ISOLATION}{compiler.visit_update(statement, **options)}"


@lru_cache(maxsize=256)
def _one_statement(schema: str | None, events: int) -> Executable:
    table = bridge_events.name
    if schema is not None:
        quoted = schema.replace('"', '""').replace(":", r"\:")
        table = f'"{quoted}".{table}'
    return text(one_statement.statement(table, events, ":p{}"))


class SqlAlchemyTable:
    """An `EventTable` in `schema`, or else in the schema that the connection chooses."""

    def __init__(self, connection: Connection, schema: str | None) -> None:
        self._connection = connection
        self._options: dict[str, Any] = {}
        if schema is not None:
            self._options["schema_translate_map"] = {None: schema}

    def join_transaction(self) -> None:
        if self._is_autocommit():
            raise ConfigError(
                "append got a connection in AUTOCOMMIT mode: its events would not commit together "
                "with your own changes",
                "use a connection with transactions (leave isolation_level at its default)",
            )

    def _is_autocommit(self) -> bool:
        connection = self._connection
        if connection.dialect.name == "sqlite":
            self._execute(update(bridge_events).values(event_type="").where(false()))
            driver_connection: Any = connection.connection.driver_connection
            return not driver_connection.in_transaction
        if not connection.in_transaction():
            connection.begin()
        dbapi_connection: Any = connection.connection.dbapi_connection
        try:
            return connection.dialect.detect_autocommit_setting(dbapi_connection)
        except NotImplementedError:  # not every dialect supports it
            return connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT"

    def append_at_once(
        self, persistence_id: str, expected: int | None, events: Sequence[EventFields]
    ) -> Outcome:
        connection = self._connection
        if connection.dialect.name != "postgresql":
            return Outcome(None, False)
        schemas = (self._options or connection.get_execution_options()).get("schema_translate_map")
        statement = _one_statement(schemas.get(None) if schemas else None, len(events))
        values = one_statement.values_of(persistence_id, expected, events)
        named = {f"p{number}": value for number, value in enumerate(values, 1)}
        return Outcome(*connection.execute(statement, named).one())

    def head(self, persistence_id: str) -> int:
        statement = select(func.coalesce(func.max(bridge_events.c.sequence_nr), 0)).where(
            bridge_events.c.persistence_id == persistence_id
        )
        head: int = self._execute(statement).scalar_one()
        return head

    def rows(self, persistence_id: str, after: int) -> list[EventRow]:
        columns = bridge_events.c
        statement = (
            select(bridge_events)
            .where(columns.persistence_id == persistence_id, columns.sequence_nr > after)
            .order_by(columns.sequence_nr)
        )
        return cast(list[EventRow], self._execute(statement).mappings().all())

    @contextmanager
    def savepoint(self) -> Iterator[object]:
        with self._connection.begin_nested() as savepoint:
            try:
                yield None
            except OperationalError:
                with suppress(DBAPIError):  # the transaction is lost, and the first error says why
                    savepoint.rollback()
                raise

    def advance_counter(self, count: int) -> int | None:
        last = bridge_counter.c.last
        is_mariadb = getattr(self._connection.dialect, "is_mariadb", False)
        isolates = is_mariadb and self._execute(text(HAS_SNAPSHOT_ISOLATION)).first()
        statement = _UpdateOfLatest(bridge_counter) if isolates else update(bridge_counter)
        self._execute(statement.values(last=last + count))
        highest: int | None = self._execute(select(last)).scalar_one_or_none()
        return highest

    def insert(self, rows: Sequence[EventRow], first_id: int | None) -> None:
        if first_id is None:
            self._execute(insert(bridge_events), rows)
        else:
            numbered = [{**row, "ordering": id_} for id_, row in enumerate(rows, first_id)]
            self._execute(insert(counted_events), numbered)

    def violation(self, error: Exception) -> BaseException | None:
        return error.orig if isinstance(error, IntegrityError) else None

    def _execute(self, statement: Executable, rows: Any = None) -> CursorResult[Any]:
        return self._connection.execute(statement, rows, execution_options=self._options)
