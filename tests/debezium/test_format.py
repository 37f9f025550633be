"""Format `debezium` without servers. `test_parity` compares its bytes with Debezium's."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.config import load_config
from bridge.core.model.rows import JournalRow
from bridge.errors import ConfigError
from bridge.kafka.record_formats import debezium_format, formatter_of
from bridge.records.cut_over import is_connector_record
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.debezium import decode_debezium
from bridge.records.formats.debezium_columns import ColumnType
from bridge.records.formats.debezium_converters import java_string
from bridge.records.inbound import InboundRecord, decode
from bridge.records.outbound import OutboundRecord
from tests.records.rows import formatted

_ENVELOPE = {"envelope": "type:eventType", "schema_name": "shop.public.outbox"}


@pytest.fixture
def configure(tmp_path):
    def load(shards=1, **settings):
        journal = {"url": "postgresql://db.invalid/shop", "layout": "debezium-outbox"}
        config = {
            "app": "shop",
            "kafka": {"bootstrap_servers": "kafka.invalid:9092"},
            "journals": {"outbox": journal | {"columns": {"headers": ["id", "type", "n"]}}},
            "relay": {"shards": shards},
            "records": {"format": "debezium", "debezium": settings},
        }
        (tmp_path / "bridge.yaml").write_text(json.dumps(config))
        return load_config(tmp_path / "bridge.yaml", {})

    return load


@pytest.fixture
def publish(configure):
    def rewrite(payload, key="7", columns=(("id", "e1"), ("type", "Paid")), **settings):
        row = JournalRow(key, 1, payload, ("Order",), 1, "Paid", "application/json", columns, (1,))
        raw = OutboundRecord("t", 0, key.encode(), payload, 1, [("ce_id", "7/1"), *columns])
        return debezium_format(configure(**settings), "outbox").rewrite(row, raw)

    return rewrite


def _decoded(record):
    return decode_debezium(record.value, dict(record.headers)).data


@pytest.mark.parametrize("converter", ["json", "json-schemas"])
@pytest.mark.parametrize("more", [{}, _ENVELOPE, {"payload_type": "bytea"}])
@pytest.mark.parametrize("payload", [b'{"payload":  1.50}', "😀 text".encode(), b"", None])
def test_consumers_decode_the_stored_payload(publish, converter, more, payload):
    assert _decoded(publish(payload, value_converter=converter, **more)) == (payload or b"")


@pytest.mark.parametrize("more", [{}, _ENVELOPE])
def test_consumers_decode_an_expanded_payload_as_it_was_published(publish, more):
    stored = '{"payload": {"é": 1.50}, "dropped": null}'.encode()
    record = publish(stored, value_converter="json-schemas", expand_json=True, **more)
    assert _decoded(record) == '{"payload":{"é":1.5}}'.encode()


def test_a_tombstone_decodes_as_an_empty_payload(publish):
    record = publish(b" ", value_converter="json", tombstones=True)
    assert (record.value, _decoded(record)) == (None, b"")


@pytest.mark.parametrize("value", [b"{", b"[]", b'{"schema": null}'])
def test_a_malformed_value_is_not_decoded(value):
    with pytest.raises(ValueError, match=r"Expecting|no field payload"):
        decode_debezium(value, {"bridge_wrapping": "json,schema"})


def test_the_objects_of_an_array_keep_all_nested_members(publish):
    stored = b'{"l": [{"o": {"x": 1}, "e": []}, {"o": {"y": 2}, "e": [3], "z": true}]}'
    record = publish(stored, value_converter="json", expand_json=True, keep_empty_arrays=True)
    assert json.loads(record.value)["l"] == [
        {"o": {"x": 1, "y": None}, "e": [], "z": None},
        {"o": {"x": None, "y": 2}, "e": [3], "z": True},
    ]


def test_an_alias_may_take_the_name_of_another_column(publish):
    columns = (("id", "e1"), ("n", "a\0b"), ("type", "Paid"))
    record = publish(b"{}", columns=columns, headers=["n:type"])
    assert record.headers == [("ce_id", "7/1"), ("id", "e1"), ("type", b"a\0b")]


@given(st.floats(allow_nan=False))
def test_a_double_keeps_its_value(number):
    assert float(java_string(number)) == number


@pytest.mark.parametrize(
    ("payload", "arguments", "reason"),
    [
        (b"\xff", {"value_converter": "json"}, "payload_type: bytea"),
        (b"{}", {"key": "x", "key_converter": "json", "key_type": "bigint"}, "key is not of type"),
        (b"{}", {"headers": "type", "column_types": {"type": "timestamp"}}, "type is not of type"),
    ],
)
def test_an_event_that_contradicts_the_types_is_parked(publish, payload, arguments, reason):
    with pytest.raises(UnencodableError, match=reason):
        publish(payload, **arguments)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"shards": 2, "key_converter": "json"}, "key_converter .*needs relay.shards: 1"),
        ({"headers": "tenant:t"}, "headers .*column tenant is not read: add it to columns.headers"),
        ({"id_column": "uuid"}, "id_column .*column uuid is not read"),
        ({"id_column": "n"}, "id_column .*must equal columns.event_id"),
        ({"headers": "type:header:eventType"}, "expected COLUMN or COLUMN:NAME"),
        ({"headers": "type:ce_tags"}, "ce_tags is reserved"),
        ({"headers": "type:bridge_late"}, "bridge_late is reserved"),
        ({"value_converter": "avro"}, "schema_registry.url: is required"),
        ({"envelope": "type:payload"}, "repeats a field's name"),
        ({"envelope": "type", "value_converter": "json-schemas"}, "schema_name .*is required"),
        ({"envelope": "type", "payload_type": "bytea"}, "needs value_converter json"),
        ({"key_type": "varchar(255)"}, "expected one of text, uuid"),
        ({"column_types": {"n": "bigint"}}, "column_types.n .*is not in headers or envelope"),
        ({"keep_nulls": True}, "needs expand_json"),
        ({"value_converter": "bytes"}, "needs payload_type: bytea"),
    ],
)
def test_contradictory_settings_are_refused(configure, settings, problem):
    with pytest.raises(ConfigError, match=problem):
        configure(**settings)


def test_the_description_changes_with_keys_and_values_only(configure):
    def description(**settings):
        return configure(**settings).records_of("outbox").description

    schemas = {"value_converter": "json-schemas", **_ENVELOPE}
    variants = [
        {},
        {"key_converter": "json"},
        {"key_converter": "json", "key_type": "bigint"},
        {"value_converter": "json"},
        {"value_converter": "json", "payload_type": "bytea"},
        {"expand_json": True},
        {"expand_json": True, "keep_nulls": True},
        {"expand_json": True, "keep_empty_arrays": True},
        {"tombstones": True},
        schemas,
        schemas | {"envelope": "type"},
        schemas | {"schema_name": "other"},
        schemas | {"column_types": {"type": "uuid"}},
    ]
    assert len({description(**variant) for variant in variants}) == len(variants)
    unchanged = description(shards=2, headers="type:eventType", key_type="uuid")
    assert unchanged == description() == "debezium (key string, value string)"


def test_a_column_takes_a_cloudevents_header_and_projections_get_the_relays(configure):
    placed = ["id:ce_id", "type:ce_subject", "n:content-type", "n:ce_time", "n:ce_dataschema"]
    columns = (("id", "e1"), ("type", "Paid"), ("n", "x"))
    row = JournalRow("7", 3, b"{}", ("Order",), 5, "Paid", None, columns, (1,))
    record = formatted(row, formatter_of(configure(headers=placed), "outbox", "/s"))

    names = [name for name, _ in record.headers]
    assert len(names) == len(set(names))
    taken = [dict(record.headers)[item.partition(":")[2]] for item in placed]
    assert taken == ["e1", "Paid", "x", "x", "x"]
    assert not is_connector_record(names)
    assert is_connector_record(["id", "ce_id", "ce_type", "ce_source", "content-type"])
    headers = [(name, value.encode()) for name, value in record.headers]
    event = decode(InboundRecord("t", 0, 0, record.key, record.value, headers), "outbox")
    assert (event.persistence_id, event.sequence_nr, event.timestamp_ms) == ("7", 3, 5)
    assert (event.content_type, event.metadata) == (None, {"id": "e1"})


def test_mysqls_json_is_printed_as_debezium_does():
    printed = r'{"a": [1, 19.99, -2e7], "b, c": "\\u001f \u001f \" 1e9 "}'
    expected = r'{"a":[1,19.99,-20000000],"b, c":"\\u001f \u001F \" 1e9 "}'
    assert ColumnType("mysql-json").value(printed) == expected
