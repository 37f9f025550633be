"""Read one entity from `bridge_events`, inside the caller's transaction."""

import builtins
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from uuid import UUID

from bridge.writer.encoding import check_id
from bridge.writer.events import Model
from bridge.writer.models import codec_of
from bridge.writer.port import EventTable
from bridge.writer.targets import AsyncTarget, SyncTarget, run_async, table_of

__all__ = [
    "RecordedEvent",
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

    def parse[M: Model](self, model: builtins.type[M]) -> M:
        """Return the payload as a typed handler gets it. Raises pydantic's ValidationError."""
        kind: builtins.type = model
        parsed: M = codec_of(kind).parse(self.payload)
        return parsed


def read_events(
    target: SyncTarget,
    persistence_id: str | int | UUID,
    *,
    after: int = 0,
    schema: str | None = None,
) -> list[RecordedEvent]:
    """Return the events of one entity that the caller's transaction sees, in order.

    Args:
        after: only events with a higher sequence number, such as that of a snapshot.
        schema: as for `append`.

    Raises:
        InvalidEventError: the persistence id is invalid.
        ConfigError: `target` is not a connection or session.
    """
    stored_id = check_id("read_events", persistence_id)
    return _read(stored_id, after, table_of("read_events", target, schema))


def last_sequence_nr(
    target: SyncTarget, persistence_id: str | int | UUID, *, schema: str | None = None
) -> int:
    """Return an entity's last sequence number, or 0 if it has no events. See `read_events`."""
    stored_id = check_id("last_sequence_nr", persistence_id)
    return table_of("last_sequence_nr", target, schema).head(stored_id)


async def read_events_async(
    target: AsyncTarget,
    persistence_id: str | int | UUID,
    *,
    after: int = 0,
    schema: str | None = None,
) -> list[RecordedEvent]:
    """Run `read_events` on an asyncio connection or session."""
    read = partial(_read, check_id("read_events", persistence_id), after)
    return await run_async("read_events", target, schema, read)


async def last_sequence_nr_async(
    target: AsyncTarget, persistence_id: str | int | UUID, *, schema: str | None = None
) -> int:
    """Run `last_sequence_nr` on an asyncio connection or session."""
    stored_id = check_id("last_sequence_nr", persistence_id)
    return await run_async("last_sequence_nr", target, schema, lambda table: table.head(stored_id))


def _read(persistence_id: str, after: int, table: EventTable) -> list[RecordedEvent]:
    return [
        RecordedEvent(
            persistence_id=row["persistence_id"],
            sequence_nr=row["sequence_nr"],
            type=row["event_type"],
            payload=row["payload"],
            content_type=row["content_type"],
            tags=tuple(row["tags"]),
            metadata=row["metadata"],
            timestamp_ms=row["timestamp_ms"],
        )
        for row in table.rows(persistence_id, after)
    ]
