"""The Avro converters without servers. `test_parity` compares with Apicurio's real one."""

import json

import pytest

from bridge.core.model.rows import JournalRow
from bridge.records.formats.debezium import DebeziumFormat, PlacedColumn
from bridge.records.formats.debezium_columns import ColumnType
from bridge.records.formats.debezium_expansion import JsonExpander
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.formats.formatter import Formatter
from bridge.records.inbound import InboundRecord, decode
from tests.records.rows import formatted

_EXPAND = {"expander": JsonExpander("payload", keep_nulls=False, keep_empty_arrays=False)}
_ENVELOPE = {"envelope": [PlacedColumn("n", "count", ColumnType("smallint not null"))]}
_BYTES = {"payload_type": ColumnType("bytea not null")}


class Publisher:
    """Formats one event, with the ids 1 and 2 for the schemas of its key and value."""

    def __init__(self, converter, payload, **settings):
        self.schemas = {}
        usual = {
            "key_converter": converter,
            "key_type": ColumnType("bigint not null"),
            "value_converter": converter,
            "payload_type": ColumnType("json"),
            "expander": None,
            "tombstones": False,
            "headers": [],
            "envelope": [],
            "schema_name": "shop",
        }
        record_format = DebeziumFormat(**usual | settings, schema_id=self._id_of)
        row = JournalRow("7", 1, payload, ("Order",), 1, "Paid", "text/x", (("n", "3"),), (1,))
        self.record = formatted(row, Formatter("/s", record_format))

    def _id_of(self, topic, schema, part):
        self.schemas[f"{topic}-{part}"] = schema
        return 1 if part == "key" else 2

    def event(self):
        headers = [(name, value.encode()) for name, value in self.record.headers]
        decoder = PayloadDecoder(lambda _id, _fingerprint: self.schemas["t-value"])
        decoder.load(decoder.unknown_schemas([(self.record.value, headers)]))
        return decode(InboundRecord("t", 0, 0, b"7", self.record.value, headers), "j", decoder)


def test_a_key_and_a_json_column_have_the_converters_schemas():
    published = Publisher("avro", b"{}")
    assert {subject: schema.text for subject, schema in published.schemas.items()} == {
        "t-key": '"long"',
        "t-value": '["null",{"type":"string","connect.version":1,'
        '"connect.name":"io.debezium.data.Json"}]',
    }
    assert published.record.key == b"\0\0\0\0\1\x0e"
    assert published.record.value == b"\0\0\0\0\2\2\4{}"
    assert dict(published.record.headers)["content-type"] == "application/avro"


def test_only_confluents_converter_makes_an_expanded_payload_a_union():
    confluent, apicurio = (
        Publisher(converter, b'{"total": 7}', **_EXPAND) for converter in ("avro", "apicurio-avro")
    )
    record = {
        "type": "record",
        "name": "payload",
        "fields": [{"name": "total", "type": ["null", "int"], "default": None}],
        "connect.name": "payload",
    }
    assert json.loads(confluent.schemas["t-value"].text) == ["null", record]
    assert json.loads(apicurio.schemas["t-value"].text) == record
    assert (confluent.record.value[5:], apicurio.record.value[5:]) == (b"\2\2\x0e", b"\2\x0e")


def test_only_confluents_converter_writes_required_bytes_without_their_length():
    assert Publisher("avro", b"ab", **_BYTES).record.value[5:] == b"ab"
    assert Publisher("apicurio-avro", b"ab", **_BYTES).record.value[5:] == b"\4ab"


@pytest.mark.parametrize("converter", ["avro", "apicurio-avro"])
@pytest.mark.parametrize("envelope", [{}, _ENVELOPE])
@pytest.mark.parametrize(
    ("payload", "settings"),
    [
        ('{"é":  1.50}'.encode(), {}),
        (None, {}),
        (b"\xff\0", _BYTES),
        (b'{"a":[[{"b":{"c":1.5}}]],"d":[[{"e":true}]],"f":[[{"e":false}]]}', _EXPAND),
    ],
)
def test_projections_get_the_payload(converter, envelope, payload, settings):
    event = Publisher(converter, payload, **envelope, **settings).event()
    assert (event.payload, event.content_type) == (payload or b"", "text/x")
