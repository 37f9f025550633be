"""Build the events that a handler receives."""

from types import MappingProxyType
from typing import Final
from uuid import UUID

from bridge import writer
from bridge.envelope.inbound import Event
from bridge.writer.encoding import check_append, encode_events, wall_clock_ms
from bridge.writer.events import Model, is_model_class

__all__ = ["TOPIC", "make_events"]

TOPIC: Final = "test.events"


def make_events(
    persistence_id: str | UUID, *events: Model | writer.Event, after: int = 0
) -> list[Event]:
    """Return an entity's events as a handler would receive them after `bridge.writer.append`.

    Args:
        events: pydantic models and dataclasses, whose class names become the event types, or
            instances of `bridge.writer.Event`.
        after: the sequence number before the first event.

    Raises:
        InvalidEventError: `append` would refuse an event.
    """
    stored_id = check_append(persistence_id, after, len(events))
    written = [
        writer.Event(payload=one)
        if is_model_class(type(one)) and not isinstance(one, writer.Event)
        else one
        for one in events
    ]
    return [
        Event(
            persistence_id=stored_id,
            sequence_nr=number,
            payload=row["payload"],
            type=row["event_type"],
            content_type=row["content_type"],
            tags=tuple(row["tags"]),
            timestamp_ms=row["timestamp_ms"],
            metadata=MappingProxyType(row["metadata"]),
            journal="events",
            source="/test/events",
            late=False,
            topic=TOPIC,
            partition=0,
            offset=number - 1,
        )
        for number, row in enumerate(encode_events(stored_id, written, wall_clock_ms), after + 1)  # type: ignore[arg-type]
    ]
