"""Keep a projection from starting over on the topics whose offsets Django's `flush` has deleted.

Those topics still hold the deleted events. `manage.py flush` first copies the topics' ids to a
table that it does not empty. Such a mark counts only while the projection has no offset in that
very topic, so a loaded dump, a reset and a recreated topic each end it.
"""

from collections.abc import Mapping

from sqlalchemy import column, exists, inspect, select, table
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import OperatorError
from bridge.projections.hints import command
from bridge.projections.stores.tables import ProjectionTables

__all__ = ["require_not_flushed"]


async def require_not_flushed(
    connection: AsyncConnection,
    tables: ProjectionTables,
    projection: str,
    topic_ids: Mapping[str, str],
) -> None:
    """Raise OperatorError if `flush` has deleted the projection's offsets in one of the topics."""
    offsets, schema = tables.offsets, tables.metadata.schema
    columns = (column(name, offsets.c[name].type) for name in ("projection", "topic", "topic_id"))
    marks = table("bridge_projection_flushed", *columns, schema=schema)
    is_restored = exists().where(
        offsets.c.projection == projection, offsets.c.topic == marks.c.topic
    )
    wanted = select(marks).where(marks.c.projection == projection, ~is_restored)
    if not await connection.run_sync(lambda plain: inspect(plain).has_table(marks.name, schema)):
        return  # only the Django app creates it
    for mark in await connection.execute(wanted):
        # A rebuild or a handler's commit may have put a prefix before the id.
        if mark.topic_id.rpartition(":")[2] == topic_ids.get(mark.topic):
            raise OperatorError(
                f"projection {projection}: `manage.py flush` has deleted its offsets in topic "
                f"{mark.topic}, whose events would all be applied again",
                "to keep the data, load a dump that includes the app `bridge` with `manage.py "
                "loaddata`. To start empty, delete the journal's topics, including the internal "
                "ones, or choose another `app`. To rebuild the read model from the topics as they "
                f"are, run {command('reset', projection)}",
                code="projection-offsets",
            )
