"""The Python library `eventsourcing`: a topic names an event's class, its time is in its state."""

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
    databases=frozenset({"postgresql", "sqlite"}),
)
