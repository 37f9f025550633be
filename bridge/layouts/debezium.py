"""The outbox table of Debezium's outbox event router, with its default column names.

It has no sequence numbers, so events are numbered on arrival. The aggregate type is their tag.
"""

from bridge.layouts.model import Layout, TagColumn

__all__ = ["DEBEZIUM_OUTBOX"]

DEBEZIUM_OUTBOX = Layout(
    table="outbox",
    persistence_id=("aggregateid",),
    sequence_nr=None,
    payload="payload",
    tags=TagColumn("aggregatetype"),
    event_type="type",
    headers=("id",),
    event_id="id",
)
