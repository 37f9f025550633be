"""Record the tables that a projection's handler writes to, and check them after a load.

A table is recorded in the transaction of the first batch that writes to it, so a dump has the
tables that belong to its offsets. Nothing is recorded or checked before migration 0002, or if the
role may not read its table, which is logged.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from django.db import DatabaseError
from sqlalchemy import BigInteger, Column, MetaData, Table, select, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.django.table_names import FROM_START, quoted, savepoint
from bridge.drivers.written_tables import is_own, written_tables
from bridge.errors import BridgeError, OperatorError
from bridge.logs import get_logger
from bridge.projections.stores.control import PartitionStart, TagTopics
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import is_transient, translate_commit_errors, translate_errors
from bridge.projections.stores.flush_marks import read_optional
from bridge.projections.stores.sql_control import SqlControl

__all__ = ["BatchWrites", "TableTracker", "TrackingControl"]

_log = get_logger("bridge.projection")

_LOCK_WAIT_S: Final = 2
_RECORDING: Final = "recording the read model's tables"

_Starts = Mapping[tuple[str, int], PartitionStart]


@dataclass(slots=True)
class BatchWrites:
    """The tables that one transaction writes to, and that are not known to be recorded.

    Attributes:
        new: for each of them, whether it had rows before that write.
    """

    projection: str
    recorded: set[str]
    new: dict[str, bool] = field(default_factory=dict)

    def note(self, connection: Any, sql: object) -> None:
        """Take a handler's statement, before it runs on Django's connection."""
        for table in written_tables(sql, connection.vendor):
            if not (table in self.recorded or table in self.new or is_own(table)):
                self.new[table] = self._has_rows(connection, table)

    def _has_rows(self, connection: Any, table: str) -> bool:
        """Return False also if the role may only insert, or if the name is no table."""
        try:
            with savepoint(connection), connection.cursor() as cursor:
                cursor.execute(f"SELECT 1 FROM {quoted(table, connection.ops.quote_name)} LIMIT 1")
                return cursor.fetchone() is not None
        except DatabaseError as e:
            if is_transient(e):
                raise
            return False


class TableTracker:
    """Reads and writes `bridge_projection_tables` for a store."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self._database = database
        name = database.tables.offsets.c.projection.type
        self._table = Table(
            "bridge_projection_tables",
            MetaData(),
            Column("projection", name, primary_key=True),
            Column("table_name", name, primary_key=True),
            Column("expected_rows", BigInteger),
        )
        self._recorded: dict[str, set[str] | None] = {}

    @asynccontextmanager
    async def starting(self, projection: str) -> AsyncIterator[None]:
        """Enclose a step that may store a projection's first offsets.

        Raises:
            OperatorError: offsets were loaded, and a table that had rows at them is empty.
        """
        if (tables := await self.read(projection)) is None:
            yield
            return
        offsets = await SqlControl(self._database).offset_rows(projection)
        is_new = not any(stored.next_offset for stored in offsets.values())
        expected = {table: rows for table, rows in tables.items() if rows is not None}
        if not is_new:
            await self._require_loaded(projection, expected)
        yield
        if expected or (is_new and FROM_START not in tables):
            async with self._database.locking(_RECORDING, _LOCK_WAIT_S) as connection:
                await self.settle(connection, projection, from_start=is_new)

    async def read(self, projection: str) -> Mapping[str, int | None] | None:
        """Return each recorded table with its expected size; None if nothing can be recorded."""
        table = self._table
        async with self._database.transaction("reading the read model's tables") as connection:
            rows = await connection.run_sync(read_optional, table.name, None, select(table))
        if rows is None:
            self._recorded[projection] = None
            return None
        found = {row.table_name: row.expected_rows for row in rows if row.projection == projection}
        self._recorded[projection] = set(found)
        return found

    async def settle(self, tx: AsyncConnection, projection: str, *, from_start: bool) -> None:
        """Clear the expected sizes. `from_start` says that no event has been applied."""
        rows = update(self._table).where(self._table.c.projection == projection)
        await tx.execute(rows.values(expected_rows=None))
        if from_start:
            await self._insert(tx, projection, FROM_START)

    async def new_batch(self, projection: str) -> BatchWrites | None:
        """Return None if nothing can be recorded. Call this outside a transaction."""
        if projection not in self._recorded:
            await self.read(projection)
        recorded = self._recorded[projection]
        return None if recorded is None else BatchWrites(projection, recorded)

    async def record(self, tx: AsyncConnection, writes: BatchWrites) -> None:
        """Store a batch's new tables, as the last step before its commit."""
        if not writes.new:
            return
        projection, columns = writes.projection, self._table.c
        names = select(columns.table_name).where(columns.projection == projection)
        with translate_commit_errors():
            async with self._database.own_session(tx):
                recorded = set(await tx.scalars(names))  # another worker may have written the rows
                for table in sorted(writes.new.keys() - recorded):
                    await self._insert(tx, projection, table)
                    if writes.new[table] and FROM_START in recorded:
                        _warn(projection, f"{table} has rows before the first event changes it")

    async def committed(self, writes: BatchWrites) -> None:
        """Read the tables again, which another projection may have recorded meanwhile."""
        if writes.new:
            self._recorded.pop(writes.projection, None)
            with suppress(BridgeError):  # the batch has succeeded, and the next one reads them
                await self.read(writes.projection)

    async def _insert(self, tx: AsyncConnection, projection: str, table: str) -> None:
        insert = self._database.dialect.upsert(self._table, ["projection"])
        await tx.execute(insert, {"projection": projection, "table_name": table})

    async def _require_loaded(self, projection: str, expected: Mapping[str, int]) -> None:
        found = {table: await self._count(table) for table, rows in expected.items() if rows}
        if empty := ", ".join(sorted(table for table, rows in found.items() if rows == 0)):
            raise OperatorError(
                f"projection {projection}: its offsets were loaded from a dump, but the rows of "
                f"{empty} were not, so the read model lacks the events before these offsets",
                "load the read model from the same dump with `manage.py loaddata`, or rebuild it "
                "with `bridge projection reset`. If you have left these tables out on purpose, "
                f"delete their rows in {self._table.name}",
                code="projection-offsets",
            )
        for table, rows in found.items():
            if rows is None or rows < expected[table]:
                size = "cannot be read" if rows is None else f"has {rows} rows"
                _warn(
                    projection, f"{table} {size}, but had {expected[table]} at the loaded offsets"
                )

    async def _count(self, table: str) -> int | None:
        """Return None if the table is missing or unreadable."""
        async with self._database.transaction("counting the read model's rows") as connection:
            name = quoted(table, connection.dialect.identifier_preparer.quote_identifier)
            try:
                result = await connection.exec_driver_sql(f"SELECT COUNT(*) FROM {name}")
            except DBAPIError as e:
                if is_transient(e):
                    raise
                await connection.rollback()
                return None
            return int(result.scalar_one())


class TrackingControl(SqlControl):
    """Also notes that a projection starts afresh, which makes a partial load harmless."""

    def __init__(self, database: ReadModelDatabase, tracker: TableTracker) -> None:
        super().__init__(database)
        self._tracker = tracker

    @asynccontextmanager
    async def reset(
        self, projection: str, topics: TagTopics, starts: _Starts
    ) -> AsyncIterator[AsyncConnection]:
        can_record = await self._tracker.read(projection) is not None
        async with super().reset(projection, topics, starts) as tx:
            yield tx
            if can_record:  # last, because on MySQL a commit in `on_reset` may get through
                with translate_errors(_RECORDING):
                    async with self._database.own_session(tx):
                        await self._tracker.settle(tx, projection, from_start=True)

    async def initialize(self, projection: str, starts: _Starts) -> None:
        async with self._tracker.starting(projection):
            await super().initialize(projection, starts)


def _warn(projection: str, finding: str) -> None:
    hint = (
        "if `loaddata` has loaded the read model and the offsets from different dumps, or only one "
        "of them, events are lost or applied twice: rebuild it with `bridge projection reset`"
    )
    _log.warning("read_model_suspect", projection=projection, error=finding, hint=hint)
