"""Refuse a reset that would count events twice, or take the rows of another projection."""

from collections.abc import Collection, Mapping
from typing import Final

from sqlalchemy import delete, or_, select
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import OperatorError
from bridge.projections.stores import catalog
from bridge.projections.stores.table_checks import listed
from bridge.projections.stores.tables import ProjectionTables

__all__ = ["clear_record", "require_cleared"]

_KEEP: Final = "If the handler may see its events again on these rows, add --keep-rows"


async def require_cleared(
    tx: AsyncConnection,
    tables: ProjectionTables,
    projections: Collection[str],
    written: Collection[str],
    must_clear: Mapping[str, bool],
) -> None:
    """Look at the tables after `on_reset`. A table that it has written to may keep rows.

    Args:
        projections: those that are being reset.
        written: the tables that `on_reset` has written to.
        must_clear: those of them whose rows must go. True says that only an empty table proves it,
            because the projection has applied events and has no `on_reset`.

    Raises:
        OperatorError
    """
    is_checked = or_(tables.written.c.kind.is_(None), tables.written.c.kind != "drained")
    records = (await tx.execute(select(tables.written).where(is_checked))).all()
    own = {record.table_name for record in records if record.projection in projections}
    ids, has_rows = await catalog.look_at(tx, {*own, *written})
    harmed = [
        record
        for record in records
        if record.projection not in projections
        and record.has_rows is not False
        and has_rows.get(record.table_name) is False
    ]
    if harmed:
        others = listed({record.projection for record in harmed})
        raise _refusal(
            f"projection {listed(projections)}: a reset would leave "
            f"{listed({record.table_name for record in harmed})} without the rows of projection "
            f"{others}, whose offsets stay",
            "name all of them in one `bridge projection reset MODULE:NAME MODULE:NAME`, or let "
            "on_reset delete only this projection's rows. If the other one is out of use, first "
            "run `bridge projection retire MODULE:NAME OTHER`",
        )
    for projection, needs_proof in must_clear.items():
        existing = {r.table_name for r in records if r.projection == projection} & ids.keys()
        if left := [t for t in existing if has_rows.get(t, True) and t not in written]:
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


def _refusal(what: str, hint: str) -> OperatorError:
    return OperatorError(f"{what}; nothing was changed", hint, code="command-refused")
