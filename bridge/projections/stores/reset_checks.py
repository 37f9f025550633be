"""Refuse a reset that would count events twice, or take the rows of another projection."""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, delete, or_, select
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import OperatorError
from bridge.projections.hints import UNKNOWN_TARGET, command
from bridge.projections.stores import catalog
from bridge.projections.stores.table_checks import listed
from bridge.projections.stores.tables import ProjectionTables
from bridge.projections.stores.writes import Use

__all__ = ["Clearing", "clear_record", "filled_by_others", "require_cleared", "require_unharmed"]

_KEEP: Final = "If the handler may see its events again on these rows, add --keep-rows"


class Clearing(NamedTuple):
    """A projection whose rows must go.

    Attributes:
        needs_proof: it has no `on_reset`, so only an empty table shows that they are gone.
        named: the strings in its handler's code that may be tables.
    """

    needs_proof: bool
    named: Collection[str]


async def filled_by_others(
    tx: AsyncConnection, tables: ProjectionTables, projections: Collection[str]
) -> list[Row[Any]]:
    """Return the records of other projections' tables that have rows; a cascade may reach any."""
    others = [r for r in await _records(tx, tables) if r.projection not in projections]
    _, has_rows = await catalog.look_at(tx, {record.table_name for record in others})
    return [r for r in others if has_rows.get(r.table_name) and r.has_rows is not False]


async def require_unharmed(
    tx: AsyncConnection, projections: Collection[str], others: Collection[Row[Any]]
) -> None:
    """Raise OperatorError if `on_reset` has emptied a table of a projection whose offsets stay.

    Args:
        projections: those that are being reset.
        others: what `filled_by_others` has returned before `on_reset`.
    """
    _, has_rows = await catalog.look_at(tx, {record.table_name for record in others})
    harmed = [record for record in others if has_rows.get(record.table_name) is False]
    if harmed:
        first, names = min(projections), {record.projection for record in harmed}
        raise _refusal(
            f"projection {listed(projections)}: a reset would leave "
            f"{listed({record.table_name for record in harmed})} without the rows of projection "
            f"{listed(names)}, whose offsets stay",
            f"run this again with the {UNKNOWN_TARGET} of {listed(names)} too, to reset them "
            f"together. If {min(names)} is out of use, first run "
            + command("retire", first, min(names)),
        )


async def require_cleared(
    tx: AsyncConnection,
    tables: ProjectionTables,
    projection: str,
    clearing: Clearing,
    written: Mapping[str, Use],
) -> None:
    """Raise OperatorError if `on_reset` may have left some of a projection's work in its tables.

    A table may keep rows that `on_reset` has inserted or updated. If it has only deleted some,
    nothing shows that they were all of this projection's, and none of another's.

    Args:
        written: what `on_reset` has done to each table.
    """
    records = await _records(tx, tables)
    recorded = {record.table_name for record in records if record.projection == projection}
    ids, has_rows = await catalog.look_at(tx, recorded)
    existing = set(ids)
    left = [table for table in existing if has_rows.get(table, True) and table not in written]
    if len(recorded - existing) > len(written.keys() - recorded):  # one may have been renamed
        unknown = set(clearing.named).difference(written, (r.table_name for r in records))
        _, is_filled = await catalog.look_at(tx, unknown)
        left += filter(is_filled.__getitem__, is_filled)
    if left:
        raise _refusal(
            f"projection {projection}: a reset would leave its rows in {listed(left)}, so events "
            "would be applied twice",
            f"give the projection an on_reset that deletes them, and run this again. {_KEEP}",
        )
    if clearing.needs_proof and not existing:
        raise _refusal(
            f"projection {projection} has applied events, has no on_reset, and its tables are "
            "not known to be empty, so events could be applied twice",
            f"give it an on_reset that deletes its rows, and run this again. {_KEEP}",
        )
    if thinned := [table for table in has_rows if has_rows[table] and written[table] == "deleted"]:
        raise _refusal(
            f"projection {projection}: on_reset deletes only some rows of {listed(thinned)}, and "
            "whose they are is unknown",
            "if it deletes every row that this projection has written to, and none that another "
            "one has, run this again with --keep-rows",
        )


async def clear_record(
    tx: AsyncConnection, tables: ProjectionTables, projections: Collection[str]
) -> None:
    """Forget the tables of projections that start again, except that others may empty some."""
    columns = tables.written.c
    is_checked = or_(columns.kind.is_(None), columns.kind != "drained")
    await tx.execute(delete(tables.written).where(columns.projection.in_(projections), is_checked))


async def _records(tx: AsyncConnection, tables: ProjectionTables) -> list[Row[Any]]:
    """Return the records of all projections, without the tables that others may empty."""
    columns = tables.written.c
    is_checked = or_(columns.kind.is_(None), columns.kind != "drained")
    return list(await tx.execute(select(tables.written).where(is_checked)))


def _refusal(what: str, hint: str) -> OperatorError:
    return OperatorError(f"{what}; nothing was changed", hint, code="command-refused")
