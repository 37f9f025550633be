"""Write the marks that `bridge.projections.stores.flush_marks` reads.

Each function does nothing in a database that lacks the tables.
"""

from contextlib import suppress
from typing import Any, Final

from django.db import DatabaseError
from django.db.transaction import atomic

from bridge.django.table_names import savepoint

__all__ = ["flushed_projections", "forget_all", "forget_restored", "mark_topics"]

_MARKS: Final = "bridge_projection_flushed"
_OFFSETS: Final = "bridge_projection_offsets"

_FORGET_RESTORED: Final = f"""
DELETE FROM {_MARKS} WHERE EXISTS (
  SELECT 1 FROM {_OFFSETS} o WHERE o.projection = {_MARKS}.projection AND o.topic = {_MARKS}.topic)
"""

# Rows that stand for no topic have a colon in its place. `ProjectionTester` has a made-up topic.
_MARK: Final = f"""
INSERT INTO {_MARKS} (projection, topic, topic_id)
SELECT projection, topic, MAX(topic_id) FROM {_OFFSETS}
WHERE topic NOT LIKE '%:%' AND projection <> 'bridge.testing' GROUP BY projection, topic
"""

_FLUSHED: Final = f"""
SELECT DISTINCT projection FROM {_MARKS}
WHERE projection NOT IN (SELECT projection FROM {_OFFSETS}) ORDER BY projection
"""


def mark_topics(connection: Any) -> None:
    """Mark every topic in which a projection has offsets. Marks of an earlier flush stay."""
    _execute(connection, _FORGET_RESTORED, _MARK)


def forget_restored(connection: Any) -> None:
    """Delete the marks of topics in which the projection has offsets."""
    _execute(connection, _FORGET_RESTORED)


def forget_all(connection: Any) -> None:
    """Delete all marks."""
    _execute(connection, f"DELETE FROM {_MARKS}")


def flushed_projections(connection: Any) -> list[str]:
    """Return the projections that have had no offsets since a flush."""
    with suppress(DatabaseError), savepoint(connection), connection.cursor() as cursor:
        cursor.execute(_FLUSHED)
        return [name.decode() if isinstance(name, bytes) else name for (name,) in cursor.fetchall()]
    return []


def _execute(connection: Any, *statements: str) -> None:
    if {_MARKS, _OFFSETS} <= set(connection.introspection.table_names()):
        with atomic(connection.alias), connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
