"""Keep Alembic's autogenerate away from the tables, columns and indexes that bridge creates.

In ``env.py``::

    context.configure(..., include_name=include_name, include_object=include_object)
"""

import re
from typing import Final

from bridge.projections.stores.tables import ProjectionTables

__all__ = ["include_name", "include_object"]

_TABLES: Final = frozenset(
    [
        "bridge_before",
        "bridge_counter",
        "bridge_events",
        "bridge_keys",
        "bridge_outbox",
        "bridge_projection_flushed",
        "bridge_purged",
        "bridge_queue",
        "bridge_state",
        "bridge_tags",
        *ProjectionTables(None).metadata.tables,
    ]
)
# `install: columns` adds these to the application's own table; a partition's index has its oid.
_COLUMNS: Final = frozenset(["bridge_ordering", "bridge_txid"])
_INDEX: Final = re.compile(r"bridge_columns_position(_\d+)?")


def include_name(name: str | None, type_: str, *_: object) -> bool:
    """Return False for bridge's objects, so that Alembic does not read them from the database."""
    match type_:
        case "table":
            return name not in _TABLES
        case "column":
            return name not in _COLUMNS
        case "index":
            return not _INDEX.fullmatch(name or "")
    return True


def include_object(_object: object, name: str | None, type_: str, *_: object) -> bool:
    """Return False for bridge's objects, even if the application's models map them."""
    return include_name(name, type_)
