"""Akka and Apache Pekko: the JDBC, R2DBC and Cassandra plug-ins of their persistence modules.

Payloads are serializer output, and `event_ser_id` identifies the serializer. When all events of an
entity are deleted, a row marked as deleted keeps its highest sequence number.
"""

from dataclasses import replace

from bridge.layouts.model import Layout, TagColumn, TagTable

__all__ = ["AKKA_CASSANDRA", "AKKA_JDBC", "AKKA_R2DBC", "PEKKO_JDBC"]

AKKA_JDBC = Layout(
    table="event_journal",
    persistence_id=("persistence_id",),
    sequence_nr="sequence_number",
    payload="event_payload",
    binary=True,
    content_type=None,
    tags=TagTable(
        "event_tag",
        "tag",
        {"persistence_id": "persistence_id", "sequence_number": "sequence_number"},
    ),
    timestamp="write_timestamp",
    time_format="ms",
    event_type="event_ser_manifest",
    headers=("event_ser_id", "adapter_manifest"),
    skip=("deleted", True),
    id="ordering",
)

PEKKO_JDBC = replace(AKKA_JDBC, tags=TagTable("event_tag", "tag", {"event_id": "ordering"}))

AKKA_R2DBC = Layout(
    table="event_journal",
    persistence_id=("persistence_id",),
    sequence_nr="seq_nr",
    payload="event_payload",
    binary=True,
    content_type=None,
    tags=TagColumn("tags"),
    timestamp="db_timestamp",
    event_type="event_ser_manifest",
    headers=("event_ser_id", "adapter_manifest"),
    skip=("deleted", True),
)

AKKA_CASSANDRA = Layout(
    table="messages",
    persistence_id=("persistence_id",),
    sequence_nr="sequence_nr",
    payload="event",
    tags=TagColumn("tags"),
)
"""Only the fields that the configuration needs; the backend defines how the table is read."""
