"""Message DB, an event store in PostgreSQL. Positions begin at 0; a stream `order-7` is of category
`order`."""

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
    databases=frozenset({"postgresql"}),
    id="global_position",
)
