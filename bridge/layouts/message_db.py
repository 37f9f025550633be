"""Message DB, an event store in PostgreSQL.

Positions start at 0. The tag is the stream's category: `order` for the stream `order-7`.
"""

from bridge.layouts.model import Layout, TagColumn

__all__ = ["MESSAGE_DB"]

MESSAGE_DB = Layout(
    table="messages",
    persistence_id=("stream_name",),
    sequence_nr="position",
    payload="data",
    tags=TagColumn("stream_name", "category"),
    timestamp="time",
    event_type="type",
    headers=("id",),
    metadata="metadata",
    id="global_position",
)
