"""Append events to a journal of layout `bridge`, and read them, in the caller's transaction."""

from bridge.writer.appending import append, append_async
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event
from bridge.writer.reading import (
    RecordedEvent,
    last_sequence_nr,
    last_sequence_nr_async,
    read_events,
    read_events_async,
)
from bridge.writer.targets import AsyncTarget, SyncTarget

__all__ = [
    "AsyncTarget",
    "Event",
    "InvalidEventError",
    "RecordedEvent",
    "SequenceConflictError",
    "SyncTarget",
    "append",
    "append_async",
    "last_sequence_nr",
    "last_sequence_nr_async",
    "read_events",
    "read_events_async",
]
