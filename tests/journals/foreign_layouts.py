"""Journals of other frameworks: their tables, and how they insert an event."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.config.columns import Columns, layout_of
from bridge.core.model.rows import JournalRow
from bridge.layouts import Layout

__all__ = ["LAYOUTS", "TAGS", "Event", "ForeignLayout", "events_of", "require_same"]

TAGS = ("a,b", "🙂", "blue")

_PAYLOAD = '{"text": "€ 🙂 \\\\ \'"}'
_BIG = '"' + "x" * 1_048_576 + '"'
_TIMES_MS = (-86_400_001, 1_700_000_000_123, 7_258_118_400_999)
_AN_HOUR_MS = 3_600_000
"""Clocks of two machines differ, and a machine may be busy."""


@dataclass(frozen=True)
class ForeignLayout:
    """A layout with tables of its shape.

    Attributes:
        name: in the configuration.
        tables: statements that create them.
        inserts: statements of one event in one transaction, with parameters ``pid`` (text), ``nr``,
            ``payload`` (bytes), ``text`` (the same as text), ``tags`` (list), ``ms`` and ``type``.
        tags: the expected tags; None if they arrive unchanged.
        columns: as in the configuration.
        uuids: persistence ids are of type uuid.
        timed, typed: the table has a time, a type.
        numbered: the table has sequence numbers.
        metadata: headers that an event gets.
        ways: an install, or an ordering that needs none.
    """

    name: str
    tables: Sequence[str]
    inserts: Sequence[str]
    tags: tuple[str, ...] | None = None
    columns: Columns | None = None
    uuids: bool = False
    timed: bool = True
    typed: bool = True
    numbered: bool = True
    metadata: tuple[tuple[str, str], ...] = ()
    schema: str = "public"
    ways: Sequence[str] = ("outbox", "columns", "gaps", "wal")

    @property
    def shape(self) -> Layout:
        """Return the column mapping."""
        found = layout_of(self.name, self.columns)
        assert found is not None
        return found


class Event(NamedTuple):
    """An event to write; all events have the same tags."""

    persistence_id: str
    sequence_nr: int
    payload: str
    timestamp_ms: int

    def values(self, *, binary: bool) -> dict[str, object]:
        """Return the parameters of `ForeignLayout.inserts`, except the tags."""
        return {
            "pid": self.persistence_id,
            "nr": self.sequence_nr,
            "payload": b"\0" + self.payload.encode() if binary else None,
            "text": self.payload,
            "ms": self.timestamp_ms,
            "type": "Type.Ü",
        }


def events_of(ids: Sequence[str]) -> list[Event]:
    """Return three events per entity, interleaved."""
    return [
        Event(pid, nr, payload, ms)
        for nr, (payload, ms) in enumerate(zip((_PAYLOAD, _BIG, "{}"), _TIMES_MS, strict=True))
        for pid in ids
    ]


def require_same(layout: ForeignLayout, row: JournalRow, event: Event) -> None:
    """Assert that a recently written event arrived unchanged."""
    pid = event.persistence_id
    assert row.persistence_id == (f"a~1b~0/{pid}" if layout.name == "custom" else pid)
    if layout.numbered:
        assert row.sequence_nr == event.sequence_nr
    assert row.payload == (b"\0" if layout.shape.binary else b"") + event.payload.encode()
    assert set(row.tags) == set(layout.tags or TAGS)
    assert row.event_type == "Type.Ü"
    assert row.metadata == layout.metadata
    if layout.timed:
        assert row.timestamp_ms == event.timestamp_ms
    else:
        assert abs(row.timestamp_ms - time.time_ns() // 1_000_000) < _AN_HOUR_MS


_EVENT_JOURNAL = """
CREATE TABLE event_journal (
  ordering bigserial UNIQUE, persistence_id varchar(255) NOT NULL, sequence_number bigint NOT NULL,
  deleted boolean NOT NULL DEFAULT false, writer varchar(255) NOT NULL, write_timestamp bigint,
  adapter_manifest varchar(255), event_ser_id integer NOT NULL,
  event_ser_manifest varchar(255) NOT NULL, event_payload bytea NOT NULL, meta_ser_id integer,
  meta_ser_manifest varchar(255), meta_payload bytea,
  PRIMARY KEY (persistence_id, sequence_number))"""
_INSERT_JDBC = """
INSERT INTO event_journal (persistence_id, sequence_number, writer, write_timestamp,
  adapter_manifest, event_ser_id, event_ser_manifest, event_payload)
VALUES (%(pid)s, %(nr)s, 'w', %(ms)s, '', 17, %(type)s, %(payload)s)"""
_SERIALIZED = (("event_ser_id", "17"),)

LAYOUTS = (
    ForeignLayout(
        "pekko-jdbc",
        (
            _EVENT_JOURNAL,
            "CREATE TABLE event_tag (event_id bigint REFERENCES event_journal (ordering)"
            " ON DELETE CASCADE, tag varchar(256), PRIMARY KEY (event_id, tag))",
        ),
        (
            _INSERT_JDBC,
            "INSERT INTO event_tag SELECT ordering, unnest(%(tags)s::text[]) FROM event_journal"
            " WHERE persistence_id = %(pid)s AND sequence_number = %(nr)s",
        ),
        metadata=_SERIALIZED,
        ways=("outbox", "columns", "gaps"),
    ),
    ForeignLayout(
        "akka-jdbc",
        (
            _EVENT_JOURNAL,
            "CREATE TABLE event_tag (persistence_id varchar(255), sequence_number bigint,"
            " tag varchar(256), PRIMARY KEY (persistence_id, sequence_number, tag), FOREIGN KEY"
            " (persistence_id, sequence_number) REFERENCES event_journal ON DELETE CASCADE)",
        ),
        (
            _INSERT_JDBC,
            "INSERT INTO event_tag SELECT %(pid)s, %(nr)s, unnest(%(tags)s::text[])",
        ),
        metadata=_SERIALIZED,
        ways=("outbox", "columns", "gaps"),
    ),
    ForeignLayout(
        "akka-r2dbc",
        (
            "CREATE TABLE event_journal (slice int NOT NULL, entity_type varchar(255) NOT NULL,"
            " persistence_id varchar(255) NOT NULL, seq_nr bigint NOT NULL,"
            " db_timestamp timestamptz NOT NULL, event_ser_id integer NOT NULL,"
            " event_ser_manifest varchar(255) NOT NULL, event_payload bytea NOT NULL,"
            " deleted boolean NOT NULL DEFAULT false, writer varchar(255) NOT NULL,"
            " adapter_manifest varchar(255), tags text[], PRIMARY KEY (persistence_id, seq_nr))",
        ),
        (
            "INSERT INTO event_journal (slice, entity_type, persistence_id, seq_nr, db_timestamp,"
            " event_ser_id, event_ser_manifest, event_payload, writer, tags) VALUES (7, 'E',"
            " %(pid)s, %(nr)s, 'epoch'::timestamptz + %(ms)s * interval '1 ms', 17, %(type)s,"
            " %(payload)s, 'w', %(tags)s)",
        ),
        metadata=_SERIALIZED,
        ways=("outbox", "columns", "wal"),
    ),
    ForeignLayout(
        "marten",
        (
            "CREATE SEQUENCE mt_events_sequence",
            "CREATE TABLE mt_events (seq_id bigint PRIMARY KEY, id uuid NOT NULL, stream_id uuid,"
            " version bigint NOT NULL, data jsonb NOT NULL, type varchar(500) NOT NULL, timestamp"
            " timestamptz NOT NULL DEFAULT now(), tenant_id varchar DEFAULT '*DEFAULT*',"
            " mt_dotnet_type varchar, is_archived boolean DEFAULT false,"
            " UNIQUE (stream_id, version))",
        ),
        (
            "INSERT INTO mt_events (seq_id, id, stream_id, version, data, type, timestamp)"
            " VALUES (nextval('mt_events_sequence'), md5('7')::uuid, %(pid)s::uuid, %(nr)s,"
            " %(text)s, %(type)s, 'epoch'::timestamptz + %(ms)s * interval '1 ms')",
        ),
        tags=("events",),
        uuids=True,
        metadata=(("id", "8f14e45f-ceea-167a-5a36-dedd4bea2543"), ("tenant_id", "*DEFAULT*")),
        ways=("outbox", "columns", "wal"),
    ),
    ForeignLayout(
        "message-db",
        (
            "CREATE SCHEMA message_store",
            "CREATE TABLE message_store.messages (global_position bigserial PRIMARY KEY,"
            " position bigint NOT NULL, time timestamp NOT NULL, stream_name text NOT NULL,"
            " type text NOT NULL, data jsonb, metadata jsonb, id uuid NOT NULL)",
            "CREATE UNIQUE INDEX ON message_store.messages (stream_name, position)",
        ),
        (
            "INSERT INTO message_store.messages (position, time, stream_name, type, data, metadata,"
            " id) VALUES (%(nr)s, 'epoch'::timestamp + %(ms)s * interval '1 ms', %(pid)s, %(type)s,"
            """ %(text)s, '{"user": "ü", "n": [1, {"a": null}], "no": null}', md5('7')::uuid)""",
        ),
        tags=("order",),
        metadata=(
            ("id", "8f14e45f-ceea-167a-5a36-dedd4bea2543"),
            ("n", '[1, {"a": null}]'),
            ("user", "ü"),
        ),
        schema="message_store",
    ),
    ForeignLayout(
        "eventsourcing",
        (
            "CREATE TABLE stored_events (originator_id uuid NOT NULL, originator_version bigint"
            " NOT NULL, topic text, state bytea, notification_id bigserial UNIQUE,"
            " PRIMARY KEY (originator_id, originator_version))",
        ),
        (
            "INSERT INTO stored_events (originator_id, originator_version, topic, state)"
            " VALUES (%(pid)s::uuid, %(nr)s, %(type)s, %(payload)s)",
        ),
        tags=("events",),
        uuids=True,
        timed=False,
    ),
    ForeignLayout(
        "debezium-outbox",
        (
            "CREATE TABLE outbox (id uuid NOT NULL, aggregatetype varchar(255) NOT NULL,"
            " aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb)",
        ),
        ("INSERT INTO outbox VALUES (md5('7')::uuid, 'order', %(pid)s, %(type)s, %(text)s)",),
        tags=("order",),
        timed=False,
        numbered=False,
        metadata=(("id", "8f14e45f-ceea-167a-5a36-dedd4bea2543"),),
        ways=("outbox",),
    ),
    ForeignLayout(
        "custom",
        (
            'CREATE TABLE events ("Tenant %" text NOT NULL, "order" text NOT NULL, v integer'
            " NOT NULL, body text, at double precision, labels json, n bigint GENERATED ALWAYS AS"
            ' IDENTITY UNIQUE, gone boolean, kind text, PRIMARY KEY ("Tenant %", "order", v))',
        ),
        (
            "INSERT INTO events VALUES ('a/b~', %(pid)s, %(nr)s, %(text)s, %(ms)s / 1000.0,"
            " json_build_object('its', json_build_object('tags', to_json(%(tags)s::text[]))),"
            " DEFAULT, NULL, %(type)s)",
        ),
        columns=Columns(
            persistence_id=("Tenant %", "order"),
            sequence_nr="v",
            payload="body",
            timestamp="at",
            timestamp_format="s",
            tags_column="labels",
            tags_path="$.its.tags",
            event_type="kind",
            deleted="gone",
            id="n",
        ),
    ),
)
