"""Compare the tables that a projection has written to with their record.

An empty table is suspect if it had rows after the last batch. Only then does its storage id count,
so a restore, a migration or a repack that keeps the rows raises no alarm. A table that the handler
only inserts into, and that others empty beside a running worker, is taken for a queue.

A batch that deletes rows makes `has_rows` unknown in its own transaction. A verdict is reached
while the record's row is locked, so it sees both that change and the deletion, or neither.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final, Literal, NamedTuple

from sqlalchemy import Row, delete, func, select, update
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.projections.hints import command
from bridge.projections.stores import catalog
from bridge.projections.stores.tables import ProjectionTables, matching

__all__ = [
    "TableCheck",
    "TableFindings",
    "accept",
    "listed",
    "mismatch",
    "offsets_are_gone",
    "rebuild",
]

type Occasion = Literal["start", "check", "after batch", "accept"]

_MAX_NAMED: Final = 10


class TableFindings(NamedTuple):
    """The state of a projection whose tables match its offsets.

    Attributes:
        records: by table.
        has_rows: of the tables that can be read.
        applies_again: it is behind where its consumer group was when it started without offsets.
    """

    records: Mapping[str, Row[Any]]
    has_rows: Mapping[str, bool]
    applies_again: bool


class TableCheck:
    """The record of one projection, in one transaction of the store's own session."""

    def __init__(
        self, tables: ProjectionTables, connection: AsyncConnection, projection: str
    ) -> None:
        self._tables = tables
        self._written = tables.written
        self._connection = connection
        self._projection = projection
        # Django's store of format 6 has also kept a row without a table.
        self._is_own = (
            *matching(tables.written, projection=projection),
            tables.written.c.table_name != "",
        )

    async def records(self) -> dict[str, Row[Any]]:
        """Return the recorded tables."""
        rows = await self._connection.execute(select(self._written).where(*self._is_own))
        return {row.table_name: row for row in rows}

    async def run(self, occasion: Occasion | None) -> TableFindings | None:
        """Bring the record up to date; at READ COMMITTED.

        Args:
            occasion: None only reads, and returns None if the record is out of date.

        Raises:
            OperatorError: the tables do not match the offsets, or the projection is retired.
        """
        tags, offsets = self._tables.tags, self._tables.offsets
        records = await self.records()  # before the offsets, which are stored first
        of_tags, of_offsets = (matching(t, projection=self._projection) for t in (tags, offsets))
        wanted = (
            select(tags.c.retired).where(*of_tags),
            select(tags.c.lost_offsets).where(*of_tags),
            select(func.sum(offsets.c.next_offset)).where(*of_offsets),
        )
        state = select(*(query.scalar_subquery() for query in wanted))
        is_retired, lost, progress = (await self._connection.execute(state)).one()
        if is_retired:
            raise mismatch(
                self._projection,
                "it is retired, so it would apply every event again",
                f"remove it from your deployment. To bring it back, {rebuild(self._projection)}",
            )
        ids, has_rows = await catalog.look_at(self._connection, records)
        changed = [t for t in has_rows if _differs(records[t], ids[t], has_rows[t])]
        has_lost_offsets = bool(records) and progress is None
        if has_lost_offsets or changed:
            if occasion is None:
                return None
            if has_lost_offsets:
                await self._start_afresh(records, has_rows, occasion)
                has_rows = {}
            else:
                has_rows |= await self._judge(changed, occasion)
            records = await self.records()
        return TableFindings(records, has_rows, bool(lost) and (progress or 0) < lost)

    async def _start_afresh(
        self, records: Mapping[str, Row[Any]], has_rows: Mapping[str, bool], occasion: Occasion
    ) -> None:
        filled = [t for t, found in has_rows.items() if found and records[t].kind != "drained"]
        if filled and occasion != "accept":
            raise offsets_are_gone(self._projection, filled)
        await self._connection.execute(delete(self._written).where(*self._is_own))

    async def _judge(self, names: Collection[str], occasion: Occasion) -> Mapping[str, bool]:
        written, run = self._written, self._connection.execute
        is_named = written.c.table_name.in_(names)
        await run(update(written).where(*self._is_own, is_named).values(kind=written.c.kind))
        records = await self.records()
        ids, has_rows = await catalog.look_at(self._connection, records.keys() & names)
        emptied = []
        for name, found in has_rows.items():
            record, values = records[name], {"has_rows": found, "storage_id": ids[name]}
            if record.expected_rows and occasion != "accept":
                await self._require_loaded(name, record.expected_rows)
            if record.has_rows and not found and record.kind != "drained":
                is_same = record.storage_id in (None, ids[name])
                is_queue = record.kind == "inserted" and occasion == "check"
                if is_same and occasion == "after batch":
                    pass  # a trigger or a function of the handler's has deleted the rows
                elif is_same and (occasion == "accept" or is_queue):
                    values["kind"] = "drained"
                elif occasion != "accept":
                    emptied.append(name)
                    continue
            is_row = (*self._is_own, written.c.table_name == name)
            await run(update(written).where(*is_row).values(**values, expected_rows=None))
        if emptied:
            raise mismatch(
                self._projection,
                f"{listed(emptied)} had rows after its last batch, but was emptied or created "
                "again, so the read model lacks the events before its offsets",
                f"restore the rows, or {rebuild(self._projection)}. If they were deleted on "
                f"purpose, {accept(self._projection)}",
            )
        return has_rows

    async def _require_loaded(self, name: str, expected: int) -> None:
        if (found := await catalog.count_rows(self._connection, name)) < expected:
            rows = count_of(expected, "row")
            raise mismatch(
                self._projection,
                f"its offsets were loaded from a dump in which {name} had {rows}, but it has "
                f"{found}, so the read model lacks events before these offsets",
                f"load the read model from the same dump with `manage.py loaddata`, or "
                f"{rebuild(self._projection)}. If you have left the rows out on purpose, "
                + accept(self._projection),
            )


def _differs(record: Row[Any], storage_id: str | None, has_rows: bool) -> bool:
    if record.kind == "drained":
        return False
    found = (has_rows, storage_id, None)
    return (record.has_rows, record.storage_id, record.expected_rows) != found


def offsets_are_gone(projection: str, filled: Collection[str]) -> OperatorError:
    """Return the error of a projection that would apply its events again to these tables."""
    return mismatch(
        projection,
        f"it has applied events before, but its offsets are gone, and {listed(filled)} has rows: "
        "events would be applied twice",
        "restore the tables bridge_projection_* together with the read model, or give it an "
        f"on_reset that empties its tables and {rebuild(projection)}. If it has not written these "
        f"rows, {accept(projection)}",
    )


def mismatch(projection: str, what: str, hint: str) -> OperatorError:
    """Return the error of a projection whose tables do not match its offsets."""
    return OperatorError(f"projection {projection}: {what}", hint, code="projection-offsets")


def rebuild(projection: str) -> str:
    """Return the part of a hint that has a read model built again."""
    return f"rebuild the read model with {command('reset', projection)}"


def accept(projection: str) -> str:
    """Return the part of a hint that has a projection go on with its tables as they are."""
    return f"run {command('accept', projection)}"


def listed(names: Collection[str]) -> str:
    """Return the first few of some names, for a message."""
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    return ", ".join(sorted(names)[:_MAX_NAMED]) + more
