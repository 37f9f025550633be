"""The tables of libraries on PostgreSQL, rows as they write them, and the records to expect."""

import json
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

__all__ = ["TABLES", "TIME", "Expected", "LibraryTable"]

TIME = "2026-03-02T10:15:30.123Z"
_TIME_MS = 1_772_446_530_123
_AGGREGATE = "6f1c0c1e-5a0b-4c56-9d57-0f6f3f1b2a11"


class Expected(NamedTuple):
    """A record. `headers` lacks those of CloudEvents; a `time` of None is the current time."""

    topic: str
    key: str
    type: str
    headers: Mapping[str, str]
    time: str | None = TIME
    content_type: str | None = "application/json"


Row = dict[str, Any]


@dataclass(frozen=True)
class LibraryTable:
    """A library's table.

    Attributes:
        name: in SQL.
        event: returns the row of event `n`, whose payload is ``{"n": n}``, and its record. The
            second argument says whether the event belongs to an entity.
        updates: statements that the library runs on rows that it has written.
        deletes: the library or the application deletes the rows.
        journal: keys that the configuration needs beside `layout`.
    """

    name: str
    ddl: Sequence[str]
    event: Callable[[int, bool], tuple[Row, Expected]]
    updates: Sequence[str] = ()
    deletes: bool = False
    journal: Mapping[str, Any] = field(default_factory=dict)


def _uuid(n):
    return str(uuid.UUID(int=100 - n))  # falls, so that no order can come from it


def _payload(n):
    return json.dumps({"n": n})


def _axon(n, keyed):
    key = "order-1" if keyed else _uuid(n)
    row = {
        "global_index": 100 - n,
        "event_identifier": _uuid(n),
        "aggregate_identifier": key,
        "sequence_number": n - 1 if keyed else 0,
        "type": "Order" if keyed else None,
        "time_stamp": TIME,
        "payload_type": "shop.OrderPlaced",
        "payload_revision": "2" if keyed else None,
        "payload": _payload(n).encode(),
        "meta_data": b"<meta-data/>",
    }
    headers = {name: row[name] for name in ("event_identifier", "type", "payload_revision")}
    headers = {name: value for name, value in headers.items() if value}
    return row, Expected("events", key, "shop.OrderPlaced", headers, content_type=None)


def _axon_jdbc(n, keyed):
    row, record = _axon(n, keyed)
    del row["global_index"]

    def folded(columns):
        return {name.replace("_", ""): value for name, value in columns.items()}

    return folded(row), record._replace(headers=folded(record.headers))


def _cap(n, keyed):
    snowflake = 2_028_400_000_000_000_000 + n
    headers = {
        "cap-msg-id": str(snowflake),
        "cap-msg-name": "shop.orders",
        "cap-msg-type": "OrderPlaced",
        "cap-senttime": "03/02/2026 11:15:30",
    } | ({"cap-kafka-key": "order-1"} if keyed else {})
    content = {"Headers": headers | {"cap-callback-name": None}, "Value": {"n": n}}
    row = {
        "Id": snowflake,
        "Version": "v1",
        "Name": "shop.orders",
        "Content": json.dumps(content, separators=(",", ":")),
        "Retries": 0,
        "Added": "2026-03-02 11:15:30.123456",
        "StatusName": "Scheduled",
    }
    key = "order-1" if keyed else str(snowflake)
    headers |= {"Id": str(snowflake)}
    return row, Expected("shop.orders", key, "OrderPlaced", headers, time=None)


def _django(n, keyed):
    """Without an entity, the row is one of `bulk_create`, which fills in no headers."""
    headers = {"dop-msg-id": _uuid(n), "dop-msg-type": "Published"} if keyed else {}
    row = {
        "id": _uuid(n),
        "version": "v1",
        "destination": "/topic/orders.v1",
        "body": _payload(n),
        "added": TIME,
        "expires_at": TIME,
        "retry": 0,
        "status": 1,
        "headers": json.dumps(headers),
    }
    topic = "--2ftopic--2forders.v1"
    return row, Expected(topic, _uuid(n), "bridge.event", headers | {"id": _uuid(n)})


def _emmett(n, _):
    row = {
        "stream_id": "order-1",
        "stream_position": n,
        "created": TIME,
        "message_schema_version": "1",
        "message_id": _uuid(n),
        "message_type": "OrderPlaced",
        "message_data": _payload(n),
        "message_metadata": '{"user": "ada"}',
    }
    headers = {"message_id": _uuid(n), "user": "ada"}
    return row, Expected("events", "order-1", "OrderPlaced", headers)


def _eventuate(n, keyed):
    """Without an entity, the message is a command, which has no event type either."""
    message_id = f"{_TIME_MS:016x}-{n:016x}"
    headers = {"ID": message_id, "DESTINATION": "shop.Order"}
    if keyed:
        headers |= {"PARTITION_ID": "order-1", "event-type": "shop.OrderPlaced"}
    else:
        headers |= {"command_type": "shop.ShipOrder"}
    row = {
        "id": message_id,
        "destination": "shop.Order",
        "headers": json.dumps(headers),
        "payload": _payload(n),
        "creation_time": _TIME_MS,
    }
    key, kind = ("order-1", "shop.OrderPlaced") if keyed else (message_id, "bridge.event")
    return row, Expected("shop.Order", key, kind, headers | {"id": message_id})


def _laravel(n, keyed):
    metadata = {"aggregate-root-uuid": _AGGREGATE, "aggregate-root-version": n} if keyed else []
    row = {
        "aggregate_uuid": _AGGREGATE if keyed else None,
        "aggregate_version": n if keyed else None,
        "event_class": "App\\Events\\OrderPlaced",
        "event_properties": _payload(n),
        "meta_data": json.dumps(metadata),
        "created_at": "2026-03-02 10:15:30",
    }
    headers = {"id": n} | ({"aggregate_version": n, **metadata} if keyed else {})
    headers = {name: str(value) for name, value in headers.items()}
    key = _AGGREGATE if keyed else str(n)
    return row, Expected("events", key, row["event_class"], headers, "2026-03-02T10:15:30.000Z")


def _masstransit(n, keyed):
    kind = "urn:message:Shop:OrderPlaced;urn:message:Shop:IOrderEvent"
    headers = {"MessageId": _uuid(n), "DestinationAddress": "rabbitmq://broker/Shop:OrderPlaced"}
    body = {"messageId": _uuid(n), "messageType": kind.split(";"), "message": {"n": n}, "host": {}}
    row = headers | {
        "SentTime": TIME,
        "ContentType": "application/vnd.masstransit+json",
        "MessageType": kind,
        "Body": json.dumps(body, indent=2),
        "Headers": '{\n  "tenant": "a",\n  "attempt": 2\n}' if keyed else None,
        "CorrelationId": _AGGREGATE if keyed else None,
        "OutboxId": _AGGREGATE,
    }
    headers |= {"tenant": "a", "attempt": "2"} if keyed else {}
    return row, Expected("messages", _AGGREGATE if keyed else _uuid(n), kind, headers)


def _modulith(n, keyed):
    """Without an entity, the row is for a listener that has no id of its own."""
    row = {
        "id": _uuid(n),
        "listener_id": "orders" if keyed else "shop.Mail.on(shop.OrderPlaced)",
        "event_type": "shop.OrderPlaced",
        "serialized_event": _payload(n),
        "publication_date": TIME,
        "status": "PUBLISHED",
    }
    topic = "orders" if keyed else "shop.Mail.on--28shop.OrderPlaced--29"
    return row, Expected(topic, _uuid(n), "shop.OrderPlaced", {"id": _uuid(n)})


def _watermill(n, keyed):
    """Without an entity, the message has no metadata."""
    metadata = {"name": "OrderPlaced"} if keyed else None
    row = {
        "uuid": _uuid(n),
        "created_at": "2026-03-02 10:15:30.123456",
        "payload": _payload(n),
        "metadata": json.dumps(metadata),
    }
    kind = "OrderPlaced" if keyed else "bridge.event"
    headers = {"uuid": _uuid(n), "offset": str(n)} | (metadata or {})
    return row, Expected("events", _uuid(n), kind, headers)


TABLES = {
    "axon": LibraryTable(
        "domain_event_entry",
        [
            """CREATE TABLE domain_event_entry (global_index bigint PRIMARY KEY,
            event_identifier varchar(255) NOT NULL UNIQUE, meta_data bytea, payload bytea NOT NULL,
            payload_revision varchar(255), payload_type varchar(255) NOT NULL,
            time_stamp varchar(255) NOT NULL, aggregate_identifier varchar(255) NOT NULL,
            sequence_number bigint NOT NULL, type varchar(255),
            UNIQUE (aggregate_identifier, sequence_number))"""
        ],
        _axon,
    ),
    "axon-jdbc": LibraryTable(
        "DomainEventEntry",
        [
            """CREATE TABLE DomainEventEntry (globalIndex bigserial PRIMARY KEY,
            aggregateIdentifier varchar(255) NOT NULL, sequenceNumber bigint NOT NULL,
            type varchar(255), eventIdentifier varchar(255) NOT NULL UNIQUE, metaData bytea,
            payload bytea NOT NULL, payloadRevision varchar(255), payloadType varchar(255) NOT NULL,
            timeStamp varchar(255) NOT NULL, UNIQUE (aggregateIdentifier, sequenceNumber))"""
        ],
        _axon_jdbc,
    ),
    "cap": LibraryTable(
        "cap.published",
        [
            "CREATE SCHEMA cap",
            """CREATE TABLE cap.published ("Id" bigint PRIMARY KEY, "Version" varchar(20) NOT NULL,
            "Name" varchar(200) NOT NULL, "Content" text, "Retries" int NOT NULL,
            "Added" timestamp NOT NULL, "ExpiresAt" timestamp,
            "StatusName" varchar(50) NOT NULL)""",
        ],
        _cap,
        [
            """UPDATE cap.published SET "StatusName" = 'Succeeded', "ExpiresAt" = now(),
            "Content" = replace("Content", '"cap-msg-id"', '"cap-exception":"x","cap-msg-id"')"""
        ],
        deletes=True,
        journal={"schema": "cap"},
    ),
    "django-outbox-pattern": LibraryTable(
        "published",
        [
            """CREATE TABLE published (id uuid PRIMARY KEY, version varchar(100),
            destination varchar(255) NOT NULL, body jsonb NOT NULL, added timestamptz NOT NULL,
            expires_at timestamptz NOT NULL, retry int NOT NULL, status int NOT NULL,
            headers jsonb NOT NULL)"""
        ],
        _django,
        ["UPDATE published SET status = 2, expires_at = now()"],
        deletes=True,
    ),
    "emmett": LibraryTable(
        "emt_messages",
        [
            "CREATE SEQUENCE emt_global_message_position",
            """CREATE TABLE emt_messages (stream_position bigint NOT NULL,
            global_position bigint DEFAULT nextval('emt_global_message_position'),
            transaction_id xid8 NOT NULL DEFAULT pg_current_xact_id(), created timestamptz NOT NULL,
            is_archived boolean NOT NULL DEFAULT false,
            message_kind varchar(1) NOT NULL DEFAULT 'E',
            stream_id text NOT NULL, partition text NOT NULL DEFAULT 'default',
            message_schema_version text NOT NULL, message_id text NOT NULL,
            message_type text NOT NULL, message_data jsonb NOT NULL,
            message_metadata jsonb NOT NULL,
            PRIMARY KEY (stream_id, stream_position, partition, is_archived))
            PARTITION BY LIST (partition)""",
            "CREATE TABLE emt_default PARTITION OF emt_messages FOR VALUES IN ('default')"
            " PARTITION BY LIST (is_archived)",
            "CREATE TABLE emt_active PARTITION OF emt_default FOR VALUES IN (false)",
            "CREATE TABLE emt_archived PARTITION OF emt_default FOR VALUES IN (true)",
        ],
        _emmett,
        journal={"accept_risks": ["moving-rows"]},  # nothing is archived here
    ),
    "eventuate-tram": LibraryTable(
        "eventuate.message",
        [
            "CREATE SCHEMA eventuate",
            """CREATE TABLE eventuate.message (id varchar(1000) PRIMARY KEY,
            destination text NOT NULL, headers text NOT NULL, payload text NOT NULL,
            published smallint DEFAULT 0, message_partition smallint, creation_time bigint)""",
        ],
        _eventuate,
        ["UPDATE eventuate.message SET published = 1"],
        deletes=True,
        journal={"schema": "eventuate"},
    ),
    "laravel-event-sourcing": LibraryTable(
        "stored_events",
        [
            """CREATE TABLE stored_events (id bigserial PRIMARY KEY, aggregate_uuid uuid,
            aggregate_version bigint, event_version smallint NOT NULL DEFAULT 1,
            event_class varchar(255) NOT NULL, event_properties jsonb NOT NULL,
            meta_data jsonb NOT NULL, created_at timestamp(0) NOT NULL,
            UNIQUE (aggregate_uuid, aggregate_version))"""
        ],
        _laravel,
        [
            "UPDATE stored_events SET meta_data = jsonb_build_object('stored-event-id', id)"
            " || coalesce(nullif(meta_data, '[]'), '{}')"
        ],
    ),
    "masstransit": LibraryTable(
        '"OutboxMessage"',
        [
            """CREATE TABLE "OutboxMessage" (
            "SequenceNumber" bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY,
            "EnqueueTime" timestamptz, "SentTime" timestamptz NOT NULL, "Headers" text,
            "Properties" text, "InboxMessageId" uuid, "InboxConsumerId" uuid, "OutboxId" uuid,
            "MessageId" uuid NOT NULL, "ContentType" varchar(256) NOT NULL,
            "MessageType" text NOT NULL, "Body" text NOT NULL, "ConversationId" uuid,
            "CorrelationId" uuid, "InitiatorId" uuid, "RequestId" uuid,
            "SourceAddress" varchar(256), "DestinationAddress" varchar(256),
            "ResponseAddress" varchar(256), "FaultAddress" varchar(256),
            "ExpirationTime" timestamptz)"""
        ],
        _masstransit,
        deletes=True,
    ),
    "spring-modulith": LibraryTable(
        "event_publication",
        [
            """CREATE TABLE event_publication (id uuid PRIMARY KEY, listener_id text NOT NULL,
            event_type text NOT NULL, serialized_event text NOT NULL,
            publication_date timestamptz NOT NULL, completion_date timestamptz, status text,
            completion_attempts int, last_resubmission_date timestamptz)"""
        ],
        _modulith,
        ["UPDATE event_publication SET status = 'COMPLETED', completion_date = now()"],
        deletes=True,
    ),
    "watermill": LibraryTable(
        "watermill_events",
        [
            """CREATE TABLE watermill_events ("offset" bigserial, uuid varchar(36) NOT NULL,
            created_at timestamp NOT NULL DEFAULT current_timestamp, payload json, metadata json,
            transaction_id xid8 NOT NULL DEFAULT pg_current_xact_id(),
            PRIMARY KEY (transaction_id, "offset"))"""
        ],
        _watermill,
        deletes=True,
    ),
}
