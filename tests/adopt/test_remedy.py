"""The settings that `bridge cut-over` proposes for a connector's record."""

import pytest

from bridge.admin.context import JournalContext
from bridge.adopt.remedy import Sample, find_remedy
from bridge.config import load_config
from bridge.core.model.rows import JournalRow
from bridge.ops.cut_over.connector.report import RecordDifference
from bridge.reconcile.content import ComparedRecord, ContentRules, Part, RelayRecords
from bridge.records.topic_facts import TopicFacts
from tests.hostile.relays import write_config

_TOPIC = "shop.order"
_TOPICS = {_TOPIC: TopicFacts(_TOPIC, "", 1, 10**6, -1, 0, 0, append_time=True)}
_PAYLOAD = b'{"a": 1, "b": null}'
_ID = ("id", b"e1")
_AT = "1970-01-01T00:00:02"


@pytest.fixture
def remedy(tmp_path):
    def find(settings, *, key=b"7", value=_PAYLOAD, headers=(), payload=_PAYLOAD):
        journal = {
            "url": "postgresql://db/shop",
            "layout": "debezium-outbox",
            "columns": {"headers": ["id", "at"]},
            "records": {"format": "debezium", "debezium": settings},
        }
        file = tmp_path / "bridge.yaml"
        write_config(file, app="shop", bootstrap_servers="k:1", journal=journal, partitions=1)
        row = JournalRow("7", 1, payload, ("order",), 1, "t", None, (("at", _AT), ("id", "e1")), ())
        theirs = ComparedRecord(0, key, value, sorted(dict([_ID, *headers]).items()))

        def encode(config):
            comparison = ContentRules.of_connector(config, "orders")
            relay = RelayRecords(JournalContext(config, "orders"), comparison, _TOPICS, None)
            return [relay.record(row, _TOPIC, theirs.form)]

        return find_remedy(
            load_config(file, {}), "orders", [Sample(row, _TOPIC, 0, theirs)], encode
        )

    return find


@pytest.mark.parametrize(
    ("given", "record", "needed"),
    [
        ({}, {"key": b'"7"'}, {"key_converter": "json"}),
        (
            {"key_converter": "json-schemas"},
            {"key": b'{"schema":{"type":"int64","optional":false},"payload":7}'},
            {"key_type": "bigint not null"},
        ),
        ({}, {"value": b"Struct{a=1}"}, {"expand_json": True}),
        (
            {},
            {"value": b'{"a":1,"b":null}'},
            {"value_converter": "json", "expand_json": True, "keep_nulls": True},
        ),
        ({}, {"payload": b" ", "value": None}, {"tombstones": True}),
        ({}, {"payload": b"\xff", "value": b"\xff", "key": b'"7"'}, {"key_converter": "json"}),
        (
            {"value_converter": "json"},
            {"payload": b"\xff", "value": b'"/w=="'},
            {"payload_type": "bytea"},
        ),
        ({}, {"headers": [("id", b'"e1"')]}, {"header_converter": "json"}),
        ({"headers": ["at"]}, {}, {"headers": ()}),
        (
            {},
            {"headers": [("time", b"2000")]},
            {"headers": ("at:time",), "column_types": {"at": "timestamp(3)"}},
        ),
        (
            {"envelope": ["at"], "value_converter": "json"},
            {"payload": b"x", "value": b'{"payload":"x","at":2000000}'},
            {"column_types": {"at": "timestamp"}},
        ),
    ],
)
def test_the_fewest_settings_that_give_equal_bytes_are_found(remedy, given, record, needed):
    found = remedy(given, **record)
    assert found.settings == {f"records.debezium.{key}": value for key, value in needed.items()}
    assert found.notes == []


@pytest.mark.parametrize(
    ("record", "said"),
    [
        ({"value": b"\0\0\0\0\1\2"}, "records.debezium.value_converter: avro"),
        ({"key": b"\0\0\0\0\1\2"}, "records.debezium.key_converter: avro"),
        ({"value": b'{ "b":null, "a":1 }'}, "equal as JSON"),
        ({"value": b'{"schema":{},"payload":1}'}, "json-schemas"),
        ({"value": b'{"payload":"x","type":"t"}'}, "records.debezium.envelope"),
        ({"headers": [("eventType", b"t")]}, "type:eventType to `records.debezium.headers`"),
        ({"headers": [("tenant", b"x")]}, "add COLUMN to `columns.headers`"),
    ],
)
def test_without_a_setting_the_bytes_are_described(remedy, record, said):
    found = remedy({}, **record)
    assert (found.settings, said in str(found)) == ({}, True)


def test_long_and_binary_values_are_shown_where_they_differ():
    theirs, ours = (
        ComparedRecord(0, b"", b"x" * 500 + end + b"y" * 500, []) for end in (b"\x1b\xff", b"")
    )
    [(_, left, right)] = RecordDifference("t", "a", 1, 0, Part.VALUE, theirs, ours).sides()
    assert left == f"…{'x' * 30}\\x1b\\xff{'y' * 68}…"
    assert right == f"…{'x' * 30}{'y' * 70}…"
