"""The table that `bridge.writer` appends to."""

from typing import Final

from bridge.layouts.model import Layout, TagColumn

__all__ = ["BRIDGE"]

BRIDGE: Final = Layout(
    table="bridge_events",
    persistence_id=("persistence_id",),
    sequence_nr="sequence_nr",
    payload="payload",
    tags=TagColumn("tags"),
    binary=True,
    content_type=None,
    timestamp="timestamp_ms",
    time_format="ms",
    event_type="event_type",
    metadata="metadata",
    id="ordering",
    is_own=True,
)
