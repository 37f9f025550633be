"""Refuse a reset that would count events twice, or take the rows of another projection."""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, delete, or_, select
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import OperatorError
from bridge.projections.stores import catalog
from bridge.projections.stores.table_checks import listed
from bridge.projections.stores.tables import ProjectionTables

__all__ = ["Clearing", "clear_record", "filled_by_others", "require_cleared"]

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


async def require_cleared(
    tx: AsyncConnection,
    tables: ProjectionTables,
    projections: Collection[str],
    written: Collection[str],
    must_clear: Mapping[str, Clearing],
    others: Collection[Row[Any]],
) -> None:
    """Look at the tables after `on_reset`. A table that it has written to may keep rows.

    Args:
        projections: those that are being reset.
        written: the tables that `on_reset` has written to.
        others: what `filled_by_others` has returned before `on_reset`.

    Raises:
        OperatorError
    """
    records = await _records(tx, tables)
    own = {record.table_name for record in records if record.projection in projections}
    ids, has_rows = await catalog.look_at(tx, own.union(record.table_name for record in others))
    harmed = [record for record in others if has_rows.get(record.table_name) is False]
    if harmed:
        raise _refusal(
            f"projection {listed(projections)}: a reset would leave "
            f"{listed({record.table_name for record in harmed})} without the rows of projection "
            f"{listed({record.projection for record in harmed})}, whose offsets stay",
            "name all of them in one `bridge projection reset MODULE:NAME MODULE:NAME`, or let "
            "on_reset keep every row that the other one has written to. If that one is out of use, "
            "first run `bridge projection retire MODULE:NAME OTHER`",
        )
    for projection, (needs_proof, named) in must_clear.items():
        recorded = {record.table_name for record in records if record.projection == projection}
        existing = recorded & ids.keys()
        left = [table for table in existing if has_rows.get(table, True) and table not in written]
        if len(recorded - existing) > len(set(written) - recorded):  # one may have been renamed
            unknown = set(named).difference(written, (record.table_name for record in records))
            _, is_filled = await catalog.look_at(tx, unknown)
            left += filter(is_filled.__getitem__, is_filled)
        if left:
            raise _refusal(
                f"projection {projection}: a reset would leave its rows in {listed(left)}, so "
                "events would be applied twice",
                f"give the projection an on_reset that deletes them, and run this again. {_KEEP}",
            )
        if needs_proof and not existing:
            raise _refusal(
                f"projection {projection} has applied events, has no on_reset, and its tables are "
                "not known to be empty, so events could be applied twice",
                f"give it an on_reset that deletes its rows, and run this again. {_KEEP}",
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
