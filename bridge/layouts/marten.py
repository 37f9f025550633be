"""Marten, an event store for .NET on PostgreSQL.

It may fetch an event's `seq_id` before the transaction that uses it begins, and fills ids that were
not used with events of type `tombstone`. A binary serializer writes to `bdata` and leaves a
placeholder in `data`. Archiving a stream updates its rows, or moves them to another partition.
"""

from bridge.layouts.model import FixedTags, Layout

__all__ = ["MARTEN"]

MARTEN = Layout(
    table="mt_events",
    persistence_id=("stream_id",),
    sequence_nr="version",
    payload="data",
    binary_payload="bdata",
    tags=FixedTags(("events",)),
    timestamp="timestamp",
    event_type="type",
    headers=("id", "tenant_id", "mt_dotnet_type"),
    skip=("type", "tombstone"),
    id="seq_id",
    id_at_insert=False,
    updates_rows=True,
)
