"""The tables of outbox and event sourcing libraries on MariaDB and MySQL, each with one event."""

import json
from typing import NamedTuple

__all__ = ["LIBRARIES", "PAYLOAD", "Library"]

PAYLOAD = {"total": 42, "note": 'é"🙂'}
_JSON = json.dumps(PAYLOAD)
_UUID = "8f14e45f-ceea-467a-9a36-dedd4bea2543"
_TIME, _MS = "2026-03-02 10:15:30.123", 1_772_446_530_123


class Library(NamedTuple):
    """A table, the values of a row, and its event. `time_ms` is None without a time column."""

    layout: str
    table: str
    columns: str
    row: tuple[object, ...]
    key: str
    event_type: str | None
    tag: str
    time_ms: int | None = _MS


_AXON_ROW = (1, _UUID, "o-1", 0, "Order", "2026-03-02T10:15:30.123Z", "Placed", None, _JSON, "{}")
_AXON_COLUMNS = (
    "{} BIGINT PRIMARY KEY, {} VARCHAR(255) UNIQUE, {} VARCHAR(255) NOT NULL, {} BIGINT NOT NULL,"
    " type VARCHAR(255), {} VARCHAR(255), {} VARCHAR(255), {} VARCHAR(255), payload BLOB, {} BLOB"
)
_AXON_NAMES = (
    "global_index",
    "event_identifier",
    "aggregate_identifier",
    "sequence_number",
    "time_stamp",
    "payload_type",
    "payload_revision",
    "meta_data",
)
_CAP_HEADERS = {"cap-kafka-key": "o-1", "cap-msg-type": "Placed"}

LIBRARIES = (
    Library(
        "axon",
        "domain_event_entry",
        _AXON_COLUMNS.format(*_AXON_NAMES),
        _AXON_ROW,
        *("o-1", "Placed", "events"),
    ),
    Library(
        "axon-jdbc",
        "DomainEventEntry",
        _AXON_COLUMNS.format(*(n[0] + n.title().replace("_", "")[1:] for n in _AXON_NAMES)),
        _AXON_ROW,
        *("o-1", "Placed", "events"),
    ),
    Library(
        "cap",
        "cap.published",
        "Id BIGINT PRIMARY KEY, Version VARCHAR(20), Name VARCHAR(200) NOT NULL, Content LONGTEXT,"
        " Retries INT, Added DATETIME NOT NULL, ExpiresAt DATETIME, StatusName VARCHAR(40)",
        (
            *(2028400000000000001, "v1", "orders"),
            json.dumps({"Headers": _CAP_HEADERS, "Value": PAYLOAD}),
            *(0, _TIME, None, "Scheduled"),
        ),
        *("o-1", "Placed", "orders", None),
    ),
    Library(
        "debezium-outbox",
        "outbox",
        "id CHAR(36) PRIMARY KEY, aggregatetype VARCHAR(255), aggregateid VARCHAR(255),"
        " type VARCHAR(255), payload JSON",
        (_UUID, "order", "o-1", "Placed", _JSON),
        *("o-1", "Placed", "order", None),
    ),
    Library(
        "django-outbox-pattern",
        "published",
        "id CHAR(32) PRIMARY KEY, version VARCHAR(100), destination VARCHAR(255), body JSON,"
        " added DATETIME(6), expires_at DATETIME(6), retry INT UNSIGNED, status INT, headers JSON",
        (_UUID.replace("-", ""), None, "orders", _JSON, _TIME, _TIME, 0, 1, '{"a": "b"}'),
        *(_UUID.replace("-", ""), None, "orders"),
    ),
    Library(
        "eventuate-tram",
        "message",
        "id VARCHAR(255) PRIMARY KEY, destination LONGTEXT, headers LONGTEXT, payload LONGTEXT,"
        " published SMALLINT, message_partition SMALLINT, creation_time BIGINT",
        ("01-02", "Order", '{"PARTITION_ID":"o-1","event-type":"Placed"}', _JSON, 0, None, _MS),
        *("o-1", "Placed", "Order"),
    ),
    Library(
        "laravel-event-sourcing",
        "stored_events",
        "id BIGINT UNSIGNED AUTO_INCREMENT PRIMARY KEY, aggregate_uuid CHAR(36), aggregate_version"
        " BIGINT UNSIGNED, event_version TINYINT UNSIGNED, event_class VARCHAR(255),"
        " event_properties JSON, meta_data JSON, created_at TIMESTAMP",
        (7, None, None, 1, "App\\Placed", _JSON, "[]", _TIME[:-4]),
        *("7", "App\\Placed", "events", _MS - 123),
    ),
    Library(
        "masstransit",
        "OutboxMessage",
        "SequenceNumber BIGINT AUTO_INCREMENT PRIMARY KEY, SentTime DATETIME(6), MessageId CHAR(36)"
        " CHARACTER SET ascii, MessageType LONGTEXT, Body LONGTEXT, Headers LONGTEXT,"
        " CorrelationId CHAR(36) CHARACTER SET ascii, DestinationAddress VARCHAR(256)",
        (1, _TIME, _UUID, "urn:Placed", json.dumps({"message": PAYLOAD}, indent=2), None, None, ""),
        *(_UUID, "urn:Placed", "messages"),
    ),
    Library(
        "spring-modulith",
        "EVENT_PUBLICATION",
        "ID VARCHAR(36) PRIMARY KEY, LISTENER_ID VARCHAR(512), EVENT_TYPE VARCHAR(512),"
        " SERIALIZED_EVENT VARCHAR(4000), PUBLICATION_DATE TIMESTAMP(6), COMPLETION_DATE"
        " TIMESTAMP(6) NULL",
        (_UUID, "orders", "Placed", _JSON, _TIME, None),
        *(_UUID, "Placed", "orders"),
    ),
    Library(
        "watermill",
        "watermill_events",
        "`offset` BIGINT AUTO_INCREMENT PRIMARY KEY, uuid VARCHAR(36), created_at TIMESTAMP,"
        " payload JSON, metadata JSON",
        (1, _UUID, _TIME[:-4], _JSON, '{"name": "Placed"}'),
        *(_UUID, "Placed", "events", _MS - 123),
    ),
)
