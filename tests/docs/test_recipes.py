"""The examples for serialised payloads and for rows that are due later run as printed."""

from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from ruamel.yaml import YAML

from tests.docs.pages import code_blocks, sections
from tests.ops.cut_over.outbox import Outbox

_DOCS = Path(__file__).parents[2] / "docs"
_SERIALISED = sections((_DOCS / "formats.md").read_text(), 2)["Serialised by the application"]
_DUE = sections((_DOCS / "sources" / "outbox-tables.md").read_text(), 2)["Rows that are due later"]
_PROTOBUF = bytes.fromhex("00 000000ff 00 08d00f")
"""The magic byte, schema 255, its first message, and 2000 in field 1. It is not UTF-8."""


@pytest.fixture
def outbox(tmp_path, database_url, kafka, app):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=True)
    _execute(outbox, "ALTER TABLE outbox DROP n")
    return outbox


def _execute(outbox, statement, *values):
    with outbox.engine.begin() as db:
        db.exec_driver_sql(statement, values)


def _install(outbox, **journal):
    outbox.configure({"columns": None} | journal)
    outbox.bridge.call("init")


def _published(outbox):
    ended = outbox.drain()
    assert ended.code == 0, ended.err
    return [record.value() for record in outbox.consumed()]


def test_appended_avro_is_read_by_the_registrys_deserialiser(outbox):
    _install(outbox, layout="bridge")
    outbox.topic = f"{outbox.app}.orders"
    registry = SchemaRegistryClient.new_client({"url": "mock://"})
    names = {"registry": registry, "engine": outbox.engine}
    exec(code_blocks(_SERIALISED, "python")[0], names)
    [value] = _published(outbox)
    assert value == names["value"]
    context = SerializationContext("shop.orders", MessageField.VALUE)
    assert AvroDeserializer(registry)(value, context) == {"total": 2000}


def test_protobuf_in_an_outbox_table_passes_unchanged(outbox):
    _execute(outbox, "ALTER TABLE outbox ALTER payload TYPE bytea USING NULL")
    _install(outbox, **YAML(typ="safe").load(code_blocks(_SERIALISED, "yaml")[0]))
    insert = "INSERT INTO outbox VALUES (gen_random_uuid(), 'order', 'a', 'Placed', %s)"
    _execute(outbox, insert, _PROTOBUF)
    assert _published(outbox) == [_PROTOBUF]
    assert ("content-type", b"application/x-protobuf") in outbox.consumed()[0].headers()


def test_rows_are_published_once_when_they_are_due(outbox):
    create, move = code_blocks(_DUE, "sql")
    _install(outbox)
    _execute(outbox, create)
    _execute(
        outbox,
        "INSERT INTO scheduled SELECT gen_random_uuid(), 'order', 'a', 'Reminded', to_jsonb(days), "
        "now() + days * interval '1 day' FROM unnest(ARRAY[1, -1, -2]) AS days",
    )
    _execute(outbox, move)
    assert _published(outbox) == [b"-2", b"-1"]
    _execute(outbox, "UPDATE scheduled SET due_at = due_at - interval '2 days'")
    _execute(outbox, move)
    assert _published(outbox) == [b"-2", b"-1", b"1"]
