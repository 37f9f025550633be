"""Keep a projection from starting over on the topics whose offsets Django's `flush` has deleted.

Those topics still hold the deleted events. `manage.py flush` first copies the topics' ids to a
table that it does not empty. Such a mark counts only while the projection has no offset in that
very topic, so a loaded dump, a reset and a recreated topic each end it.
"""

from collections.abc import Mapping
from typing import Any

from sqlalchemy import Connection, Row, Select, column, exists, inspect, select, table
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.errors import OperatorError
from bridge.logs import get_logger
from bridge.projections.stores.errors import is_transient
from bridge.projections.stores.tables import ProjectionTables

__all__ = ["read_optional", "require_not_flushed"]

_log = get_logger("bridge.projection")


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
    for mark in await connection.run_sync(read_optional, marks.name, schema, wanted) or ():
        # A rebuild or a handler's commit may have put a prefix before the id.
        if mark.topic_id.rpartition(":")[2] == topic_ids.get(mark.topic):
            raise OperatorError(
                f"projection {projection}: `manage.py flush` has deleted its offsets in topic "
                f"{mark.topic}, whose events would all be applied again",
                "to keep the data, load a dump that includes the app `bridge` with `manage.py "
                "loaddata`. To start empty, delete the journal's topics, including the internal "
                "ones, or choose another `app`. To rebuild the read model from the topics as they "
                "are, run `bridge projection reset`",
                code="projection-offsets",
            )


def read_optional(
    connection: Connection, name: str, schema: str | None, query: Select[Any]
) -> list[Row[Any]] | None:
    """Query a table of the Django app. Return None if it is missing, or unreadable (logged)."""
    if not inspect(connection).has_table(name, schema):
        return None
    try:
        with connection.begin_nested():
            return list(connection.execute(query))
    except DBAPIError as e:
        if is_transient(e):
            raise
        _log.warning(
            "read_model_unchecked",
            error=f"table {name} cannot be read",
            hint="grant the role the same privileges on it as on bridge_projection_offsets",
        )
        return None
