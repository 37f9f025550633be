"""actor-ts, a TypeScript actor framework: the same table on each database."""

from bridge.layouts.model import Layout, TagColumn

__all__ = ["ACTOR_TS"]

ACTOR_TS = Layout(
    table="events",
    persistence_id=("persistence_id",),
    sequence_nr="sequence_nr",
    payload="payload",
    typed_payload=True,
    tags=TagColumn("tags", "commas"),
    timestamp="timestamp",
    time_format="ms",
)
