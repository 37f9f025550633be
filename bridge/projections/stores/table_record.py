"""Record the tables that a projection writes to, and stop it if they do not match its offsets.

A table is recorded in the transaction of the first batch that writes to it, so every backup has
the record that belongs to its offsets.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from time import monotonic
from typing import Final

from sqlalchemy import or_, select, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.projections.stores import catalog
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.handler_code import HandlerCode, running_handler
from bridge.projections.stores.repeats import RepeatBatchError
from bridge.projections.stores.table_checks import (
    Occasion,
    TableCheck,
    TableFindings,
    accept,
    listed,
    mismatch,
    offsets_are_gone,
    rebuild,
)
from bridge.projections.stores.tables import matching
from bridge.projections.stores.writes import Use, Writes, not_transactional, schema_of

__all__ = ["Guarded", "TableRecord"]

Guarded = Callable[..., AbstractAsyncContextManager[AsyncConnection]]
"""`ReadModelDatabase.guarded`, with all arguments but `observe` and `finish`."""

_CHECKING: Final = "comparing the read model's tables with the offsets"
_LOCK_WAIT_S: Final = 2
_TESTER: Final = "bridge.testing"

_MANY_TABLES: Final = 100
_PAUSE_FACTOR: Final = 20
"""With many tables, as tenants have, a check pauses for this many times its duration."""


@dataclass(slots=True)
class _State:
    """What this process knows of one projection.

    Attributes:
        schemas: those of the last batch's tables, which are probed around the next one.
        found_empty: the tables that had no rows when it came to them again.
    """

    findings: TableFindings = field(
        default_factory=lambda: TableFindings({}, {}, applies_again=False)
    )
    schemas: Collection[str] | None = None
    found_empty: set[str] = field(default_factory=set)
    next_check_s: float = 0.0
    has_started: bool = False


class _LookFirstError(Exception):
    """Roll back, to see whether the tables in `args` had rows before the batch."""


class TableRecord:
    """Reads and writes `bridge_projection_tables` for an open store."""

    def __init__(self, database: ReadModelDatabase) -> None:
        self._database = database
        self._written = database.tables.written
        self._vendor = database.name.replace("mariadb", "mysql")
        self._states = defaultdict[str, _State](_State)
        self._forbidden: Collection[str] | None = None

    async def check(self, projection: str) -> None:
        """Raise OperatorError unless a projection may go on from its offsets."""
        state = self._states[projection]
        if monotonic() >= state.next_check_s:
            await self._check(projection, "check" if state.has_started else "start")
            state.has_started = True

    async def accept(self, projection: str) -> None:
        """Take the tables as they are for those of the offsets, and any handler for its own."""
        await self._check(projection, "accept")
        async with self._database.locking(_CHECKING, _LOCK_WAIT_S) as connection:
            is_own = self._written.c.projection == projection
            await connection.execute(update(self._written).where(is_own).values(handler=None))

    async def require_same_handler(self, projection: str, code: HandlerCode) -> None:
        """Raise OperatorError if the offsets are those of a handler with other tables."""
        async with self._database.transaction(_CHECKING) as connection:
            writers = await self._other_writers(connection, projection, code, by_name=False)
            _, has_rows = await catalog.look_at(connection, code.tables if writers else ())
        if own := [table for table in has_rows if not has_rows[table]]:  # others may only be read
            raise _shared_name(projection, writers, own)

    @asynccontextmanager
    async def batch(self, projection: str, guarded: Guarded) -> AsyncIterator[AsyncConnection]:
        """Open a transaction in which a handler may apply events.

        Raises:
            OperatorError: the tables do not match the offsets.
            SetupError: a write could not be rolled back.
        """
        state = self._states[projection]
        if await self._has_changed(state):
            await self._check(projection, "check")
        is_recorded = False

        async def finish(writes: Writes, tx: AsyncConnection) -> None:
            nonlocal is_recorded
            is_recorded = projection != _TESTER and await self._record(projection, writes, tx)

        try:
            async with self.watched(guarded, finish) as tx:
                yield tx
        except _LookFirstError as e:
            await self._require_empty(projection, e.args)
            raise RepeatBatchError from None
        with suppress(BridgeError):  # the batch has succeeded, and the next check repeats this
            if is_recorded or await self._has_changed(state):
                await self._check(projection, "after batch")

    @asynccontextmanager
    async def watched(
        self, guarded: Guarded, finish: Callable[[Writes, AsyncConnection], object]
    ) -> AsyncIterator[AsyncConnection]:
        """Open a transaction that refuses writes which cannot be rolled back.

        Args:
            finish: is awaited after the block, in the handler's session.
        """
        if self._forbidden is None and self._vendor == "mysql":
            async with self._database.transaction(_CHECKING) as connection:
                self._forbidden = await catalog.not_rolled_back(connection, [""])
        writes = Writes(self._vendor, self._forbidden or ())
        try:
            async with guarded(observe=writes.note, finish=partial(finish, writes)) as tx:
                yield tx
                if writes.refusal is not None:
                    raise writes.refusal
        except Exception:
            if writes.refusal is None:
                raise
            self._forbidden = None
            raise writes.refusal from None

    async def uses(self, writes: Writes, tx: AsyncConnection) -> dict[str, Use]:
        """Return the tables behind the names that a transaction has written to."""
        if not (uses := writes.uses):
            return {}
        left_in = None
        if self._vendor == "mysql" and not writes.entered:  # an earlier batch may have sent USE
            session = await self._database.dialect.read_session(tx)
            left_in = session and session.schema
        async with self._database.own_session(tx):
            found = await catalog.resolve(tx, uses, left_in)
        return {table: uses[name] for table, name in found.items()}

    async def _check(self, projection: str, occasion: Occasion) -> None:
        state, began_s = self._states[projection], monotonic()
        database, findings = self._database, None
        database.require_migrated()
        if self._vendor == "sqlite":  # there `locking` waits for the only writer
            async with database.transaction(_CHECKING) as connection:
                findings = await TableCheck(database.tables, connection, projection).run(None)
        if findings is None:
            async with database.locking(_CHECKING, _LOCK_WAIT_S) as connection:
                findings = await TableCheck(database.tables, connection, projection).run(occasion)
                if findings and occasion in ("start", "check") and self._forbidden is not None:
                    schemas = {"", *map(schema_of, findings.records)}
                    self._forbidden = await catalog.not_rolled_back(connection, schemas)
        state.findings = findings or state.findings
        if len(state.findings.records) > _MANY_TABLES:
            state.next_check_s = monotonic() + (monotonic() - began_s) * _PAUSE_FACTOR

    async def _has_changed(self, state: _State) -> bool:
        """Return whether a table has become empty or filled since the last check; one query."""
        records, has_rows, _ = state.findings
        expected = {
            table: records[table].has_rows
            for table in has_rows
            if table in records
            and records[table].kind != "drained"
            and (state.schemas is None or schema_of(table) in state.schemas)
        }
        if not expected:
            return False
        try:
            async with self._database.transaction(_CHECKING) as connection:
                return await catalog.have_rows(connection, expected) != expected
        except SetupError, DBAPIError:  # a table is gone
            return True

    async def _record(self, projection: str, writes: Writes, tx: AsyncConnection) -> bool:
        """Store what a batch has shown, before its commit. Return whether anything was new."""
        state, code = self._states[projection], running_handler.get()
        known = state.findings.records

        def is_known(table: str, use: Use) -> bool:
            record = known.get(table)
            return (
                record is not None
                and record.kind in (use, "updated", "drained")
                and (code is None or record.handler == code.signature(table))
            )

        uses = writes.uses
        has_tenants = any(map(schema_of, known))
        if has_tenants or writes.removes or not all(is_known(*use) for use in uses.items()):
            uses = await self.uses(writes, tx)
        state.schemas = {"", *map(schema_of, uses)}
        news = {t: use for t, use in uses.items() if use != "deleted" and not is_known(t, use)}
        if not news and not writes.removes:
            return False
        async with self._database.own_session(tx):
            if news:
                await self._add(tx, projection, news, uses)
            if writes.removes:  # also by a cascade, and from the tables of other projections
                reached = {*uses, *(t for t in known if schema_of(t) in state.schemas)}
                columns = self._written.c
                is_checked = or_(columns.kind.is_(None), columns.kind != "drained")
                change = update(self._written).where(columns.table_name.in_(reached), is_checked)
                await tx.execute(change.values(has_rows=None))
        return True

    async def _add(
        self, tx: AsyncConnection, projection: str, news: Mapping[str, Use], uses: Collection[str]
    ) -> None:
        state, code, written = self._states[projection], running_handler.get(), self._written
        records = await TableCheck(self._database.tables, tx, projection).records()
        first_writes = news.keys() - records.keys()
        if missed := first_writes & await catalog.not_rolled_back(tx, set(map(schema_of, news))):
            then = f"; it has kept a batch's rows, so {rebuild(projection)}"
            raise not_transactional(min(missed), then)
        if code is not None and records.keys().isdisjoint(uses):
            if writers := await self._other_writers(tx, projection, code, by_name=True):
                raise _shared_name(projection, writers, news)
        elif code is not None:  # it may have been renamed
            is_former = ~written.c.handler.in_([code.name, *map(code.signature, records)])
            change = update(written).where(*matching(written, projection=projection), is_former)
            await tx.execute(change.values(handler=code.name))
        if state.findings.applies_again and (unseen := first_writes - state.found_empty):
            raise _LookFirstError(*unseen)
        upsert = self._database.dialect.upsert(written, ["kind", "handler"])
        for table, use in sorted(news.items()):
            kind = records[table].kind if table in records else None
            row = {
                "projection": projection,
                "table_name": table,
                "kind": kind if kind in ("updated", "drained") else use,
                "handler": code and code.signature(table),
            }
            await tx.execute(upsert, row)

    async def _other_writers(
        self, connection: AsyncConnection, projection: str, code: HandlerCode, *, by_name: bool
    ) -> Mapping[str, str]:
        """Return another handler's signature for each table, unless those have been renamed."""
        records = await TableCheck(self._database.tables, connection, projection).records()
        writers = {table: record.handler for table, record in records.items() if record.handler}
        if not code.differs_from(writers, by_name=by_name):
            return {}
        remaining = await catalog.storage_ids(connection, writers)
        return writers if len(remaining) == len(writers) else {}

    async def _require_empty(self, projection: str, tables: Collection[str]) -> None:
        """Raise OperatorError if one has rows that no other projection accounts for."""
        async with self._database.transaction(_CHECKING) as connection:
            _, has_rows = await catalog.look_at(connection, tables)
            names = self._written.c.table_name  # afterwards: a row and its record commit together
            recorded = set(await connection.scalars(select(names).where(names.in_(tables))))
        if filled := [table for table in has_rows.keys() - recorded if has_rows[table]]:
            raise offsets_are_gone(projection, filled)
        self._states[projection].found_empty.update(tables)


def _shared_name(
    projection: str, writers: Mapping[str, str], own: Collection[str]
) -> OperatorError:
    handler = min(writers.values()).partition(" ")[0]
    return mismatch(
        projection,
        f"its offsets belong to {listed(writers)}, which {handler} has written, but this handler "
        f"uses {listed(own)}: two projections have one name, and would each lack events",
        "give this projection a name of its own. If it is that projection with new code, "
        + accept(projection),
    )
