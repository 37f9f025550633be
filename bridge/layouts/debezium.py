"""The outbox table that Debezium's outbox event router reads, with its default column names.

It has no numbers: events are numbered as they come in. They are routed by their aggregate's type.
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
    databases=frozenset({"postgresql", "mysql"}),
)
