"""Read one entity from `bridge_events`, inside the caller's transaction."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from uuid import UUID

from sqlalchemy import Connection, func, select

from bridge.writer.encoding import check_id
from bridge.writer.tables import bridge_events
from bridge.writer.targets import AsyncTarget, SyncTarget, connection_of, in_schema, run_sync

__all__ = [
    "RecordedEvent",
    "head_of",
    "last_sequence_nr",
    "last_sequence_nr_async",
    "read_events",
    "read_events_async",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedEvent:
    """An event as the journal holds it; see :class:`bridge.writer.Event`."""

    persistence_id: str
    sequence_nr: int
    type: str
    payload: bytes = field(repr=False)
    content_type: str
    tags: tuple[str, ...]
    metadata: Mapping[str, str] = field(repr=False)
    timestamp_ms: int

    def json(self) -> Any:
        """Parse the payload as JSON. Raises ValueError if it is not JSON."""
        return json.loads(self.payload)


def read_events(
    target: SyncTarget, persistence_id: str | UUID, *, after: int = 0, schema: str | None = None
) -> list[RecordedEvent]:
    """Return the events of one entity that the caller's transaction sees, in order.

    Args:
        after: only events with a higher sequence number, such as that of a snapshot.
        schema: as for `append`.

    Raises:
        InvalidEventError: the persistence id is invalid.
        ConfigError: `target` is not a connection or session.
    """
    stored_id, columns = check_id("read_events", persistence_id), bridge_events.c
    statement = (
        select(bridge_events)
        .where(columns.persistence_id == stored_id, columns.sequence_nr > after)
        .order_by(columns.sequence_nr)
    )
    connection = connection_of("read_events", target)
    return [
        RecordedEvent(
            persistence_id=row.persistence_id,
            sequence_nr=row.sequence_nr,
            type=row.event_type,
            payload=row.payload,
            content_type=row.content_type,
            tags=tuple(row.tags),
            metadata=row.metadata,
            timestamp_ms=row.timestamp_ms,
        )
        for row in connection.execute(statement, execution_options=in_schema(schema))
    ]


def last_sequence_nr(
    target: SyncTarget, persistence_id: str | UUID, *, schema: str | None = None
) -> int:
    """Return an entity's last sequence number, or 0 if it has no events. See `read_events`."""
    stored_id = check_id("last_sequence_nr", persistence_id)
    return head_of(connection_of("last_sequence_nr", target), stored_id, in_schema(schema))


async def read_events_async(
    target: AsyncTarget, persistence_id: str | UUID, *, after: int = 0, schema: str | None = None
) -> list[RecordedEvent]:
    """Run `read_events` on an asyncio connection or session of SQLAlchemy."""
    read = partial(read_events, persistence_id=persistence_id, after=after, schema=schema)
    return await run_sync("read_events_async", target, read)


async def last_sequence_nr_async(
    target: AsyncTarget, persistence_id: str | UUID, *, schema: str | None = None
) -> int:
    """Run `last_sequence_nr` on an asyncio connection or session of SQLAlchemy."""
    read = partial(last_sequence_nr, persistence_id=persistence_id, schema=schema)
    return await run_sync("last_sequence_nr_async", target, read)


def head_of(connection: Connection, persistence_id: str, options: dict[str, Any]) -> int:
    """Return the last sequence number of an id that is already validated."""
    statement = select(func.coalesce(func.max(bridge_events.c.sequence_nr), 0)).where(
        bridge_events.c.persistence_id == persistence_id
    )
    head: int = connection.execute(statement, execution_options=options).scalar_one()
    return head
