"""The Python library `eventsourcing`. `topic` is the event's class; its time is inside `state`."""

from bridge.layouts.model import FixedTags, Layout

__all__ = ["EVENTSOURCING"]

EVENTSOURCING = Layout(
    table="stored_events",
    persistence_id=("originator_id",),
    sequence_nr="originator_version",
    payload="state",
    binary=True,
    content_type=None,
    tags=FixedTags(("events",)),
    event_type="topic",
    id="notification_id",
)
