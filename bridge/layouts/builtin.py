"""The built-in layouts: bridge's own table, and those of other frameworks."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from bridge.layouts.model import FixedTags, Layout, TagColumn, TagTable

__all__ = ["BRIDGE", "BRIDGE_COLUMNS", "LAYOUTS", "THIRD_PARTY_LAYOUTS"]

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
    content_type_column="content_type",
    is_own=True,
)
"""The table that `bridge.writer` appends to."""

BRIDGE_COLUMNS: Final = (
    "persistence_id",
    "sequence_nr",
    "event_type",
    "content_type",
    "payload",
    "tags",
    "metadata",
    "timestamp_ms",
)
"""Its columns in their order, without those that carry the commit order."""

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
"""Akka and Apache Pekko: the JDBC, R2DBC and Cassandra plug-ins of their persistence modules.

Payloads are serializer output, and `event_ser_id` identifies the serializer. When all events of an
entity are deleted, a row marked as deleted keeps its highest sequence number.
"""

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

AXON = Layout(
    table="domain_event_entry",
    persistence_id=("aggregate_identifier",),
    sequence_nr="sequence_number",
    payload="payload",
    binary=True,
    content_type=None,
    tags=FixedTags(("events",)),
    timestamp="time_stamp",
    time_format="text",
    event_type="payload_type",
    headers=("event_identifier", "type", "payload_revision"),
)
"""Axon Framework 4 with JPA, under Spring Boot's names. Sequence numbers start at 0.

`global_index` is not used: Hibernate allocates it in blocks, so it is not in the order of inserts.
"""

THIRD_PARTY_LAYOUTS: Final[Mapping[str, Layout]] = {
    # actor-ts, a TypeScript actor framework: the same table on each database.
    "actor-ts": Layout(
        table="events",
        persistence_id=("persistence_id",),
        sequence_nr="sequence_nr",
        payload="payload",
        typed_payload=True,
        tags=TagColumn("tags", "commas"),
        timestamp="timestamp",
        time_format="ms",
    ),
    "akka-cassandra": AKKA_CASSANDRA,
    "akka-jdbc": AKKA_JDBC,
    "akka-r2dbc": AKKA_R2DBC,
    "axon": AXON,
    "axon-jdbc": replace(
        AXON,
        table="domainevententry",
        persistence_id=("aggregateidentifier",),
        sequence_nr="sequencenumber",
        timestamp="timestamp",
        event_type="payloadtype",
        headers=("eventidentifier", "type", "payloadrevision"),
        id="globalindex",
    ),
    # CAP, an event bus for .NET. `Added` is not used: it is in the application's time zone.
    "cap": Layout(
        table="published",
        persistence_id=('Content."Headers"."cap-kafka-key"',),
        optional_key=True,
        sequence_nr=None,
        payload='Content."Value"',
        tags=TagColumn("Name"),
        event_type='Content."Headers"."cap-msg-type"',
        headers=("Id",),
        metadata='Content."Headers"',
        id="Id",
        id_at_insert=False,
    ),
    # The outbox table of Debezium's outbox event router, with its default column names. It has no
    # sequence numbers, so events are numbered on arrival. The aggregate type is their tag.
    "debezium-outbox": Layout(
        table="outbox",
        persistence_id=("aggregateid",),
        sequence_nr=None,
        payload="payload",
        tags=TagColumn("aggregatetype"),
        event_type="type",
        headers=("id",),
        event_id="id",
    ),
    "django-outbox-pattern": Layout(
        table="published",
        persistence_id=("id",),
        sequence_nr=None,
        payload="body",
        tags=TagColumn("destination"),
        timestamp="added",
        headers=("id",),
        metadata="headers",
        event_id="id",
    ),
    # Emmett, an event store for TypeScript. It stores commands too. Archiving moves a row.
    "emmett": Layout(
        table="emt_messages",
        persistence_id=("stream_id",),
        sequence_nr="stream_position",
        payload="message_data",
        tags=FixedTags(("events",)),
        timestamp="created",
        event_type="message_type",
        headers=("message_id",),
        metadata="message_metadata",
        skip=("message_kind", "C"),
        id="global_position",
        id_at_insert=False,
        updates_rows=True,
    ),
    # The Python library `eventsourcing`. `topic` is the event's class; its time is inside `state`.
    "eventsourcing": Layout(
        table="stored_events",
        persistence_id=("originator_id",),
        sequence_nr="originator_version",
        payload="state",
        binary=True,
        content_type=None,
        tags=FixedTags(("events",)),
        event_type="topic",
        id="notification_id",
    ),
    "eventuate-tram": Layout(
        table="message",
        persistence_id=('headers."PARTITION_ID"',),
        optional_key=True,
        sequence_nr=None,
        payload="payload",
        tags=TagColumn("destination"),
        timestamp="creation_time",
        time_format="ms",
        event_type='headers."event-type"',
        headers=("id",),
        metadata="headers",
        event_id="id",
    ),
    # spatie/laravel-event-sourcing. An event outside an aggregate has neither its id nor a version.
    "laravel-event-sourcing": Layout(
        table="stored_events",
        persistence_id=("aggregate_uuid",),
        optional_key=True,
        sequence_nr=None,
        payload="event_properties",
        tags=FixedTags(("events",)),
        timestamp="created_at",
        event_type="event_class",
        headers=("id", "aggregate_version"),
        metadata="meta_data",
        id="id",
        keeps_events=True,
    ),
    # Marten, an event store for .NET on PostgreSQL. It may fetch an event's `seq_id` before the
    # transaction that uses it begins, and fills ids that were not used with events of type
    # `tombstone`. A binary serializer writes to `bdata` and leaves a placeholder in `data`.
    # Archiving a stream updates its rows, or moves them to another partition.
    "marten": Layout(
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
    ),
    "masstransit": Layout(
        table="OutboxMessage",
        persistence_id=("CorrelationId",),
        optional_key=True,
        sequence_nr=None,
        payload='Body."message"',
        tags=FixedTags(("messages",)),
        timestamp="SentTime",
        event_type="MessageType",
        headers=("MessageId", "DestinationAddress"),
        metadata="Headers",
        id="SequenceNumber",
        event_id="MessageId",
    ),
    # Message DB, an event store in PostgreSQL. Positions start at 0. The tag is the stream's
    # category: `order` for the stream `order-7`.
    "message-db": Layout(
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
    ),
    "pekko-cassandra": AKKA_CASSANDRA,
    "pekko-jdbc": replace(AKKA_JDBC, tags=TagTable("event_tag", "tag", {"event_id": "ordering"})),
    "pekko-r2dbc": AKKA_R2DBC,
    # Spring Modulith writes an event once for each listener, so each listener gets a topic.
    "spring-modulith": Layout(
        table="event_publication",
        persistence_id=("id",),
        sequence_nr=None,
        payload="serialized_event",
        tags=TagColumn("listener_id"),
        timestamp="publication_date",
        event_type="event_type",
        headers=("id",),
        event_id="id",
    ),
    # Watermill's SQL publisher for Go, which has one such table for each topic. `uuid` does not
    # identify an event: the application chooses it, and may leave it empty.
    "watermill": Layout(
        table="watermill_events",
        persistence_id=("uuid",),
        sequence_nr=None,
        payload="payload",
        tags=FixedTags(("events",)),
        timestamp="created_at",
        event_type='metadata."name"',
        headers=("uuid", "offset"),
        metadata="metadata",
        id="offset",
    ),
}
"""Every built-in layout except `bridge`."""

LAYOUTS: Final[Mapping[str, Layout]] = {"bridge": BRIDGE, **THIRD_PARTY_LAYOUTS}
