"""A block of rows gets the records that each row would get alone, in every format."""

import json
from functools import partial
from itertools import chain

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.config import Config
from bridge.core.relay.batching import EncodedBlock, single_rows
from bridge.kafka.record_formats import debezium_format
from bridge.records.encoder import RowEncoder
from bridge.records.formats.actor_ts import unwrap
from bridge.records.formats.avro.envelope import AvroEnvelopeFormat
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.avro.typed import TypedAvroFormat
from bridge.records.formats.base import RawFormat, UnencodableError
from bridge.records.formats.cloudevents import CloudEventsFormat
from bridge.records.formats.formatter import Formatter
from bridge.records.formats.transforms import type_from_payload
from bridge.records.outbound import exact_size
from bridge.records.record_block import RecordsByRow
from bridge.records.record_bytes import record_fields
from bridge.records.topic_names import TopicNames
from tests.records.formats.encoding import SOURCE
from tests.records.formats.typed import record
from tests.records.rows import facts, row

_TOPICS = {"a": facts("a"), "b": facts("b", partitions=4), "c": facts("c", max_message_bytes=900)}


class _Registry:
    """Topic c has ids of its own."""

    def id_of(self, topic, *_):
        return 2 if topic == "c" else 1


def _debezium(**settings):
    journal = {"url": "postgresql://db.invalid/shop", "layout": "debezium-outbox"}
    config = {
        "app": "shop",
        "kafka": {"bootstrap_servers": "kafka.invalid:9092"},
        "schema_registry": {"url": "http://registry.invalid"},
        "journals": {"outbox": journal | {"columns": {"headers": ["id", "type"]}}},
        "records": {"format": "debezium", "debezium": settings},
    }
    return debezium_format(Config.model_validate(config), "outbox", _Registry())


_SCHEMA = AvroSchema(json.dumps(record(kind="string")))
_TRANSFORMS = (unwrap, partial(type_from_payload, ("kind",)))
_FORMATS = {
    "raw, unwrapped": (RawFormat(), _TRANSFORMS),
    "json": (CloudEventsFormat(SOURCE), ()),
    "json, unwrapped": (CloudEventsFormat(SOURCE), _TRANSFORMS),
    "avro": (AvroEnvelopeFormat(SOURCE, _Registry().id_of), ()),
    "typed": (TypedAvroFormat({"Paid": _SCHEMA}, _Registry().id_of), ()),
    "debezium": (_debezium(), ()),
    "debezium, expanded": (_debezium(value_converter="json", expand_json=True), ()),
    "debezium, avro": (_debezium(value_converter="avro", tombstones=True), ()),
    "debezium, other key": (_debezium(key_converter="json"), ()),
    "debezium, ce_id taken": (_debezium(headers="id:ce_id"), ()),
}

_TEXTS = st.sampled_from(["e1", "e1", 'é"', "x" * 200, "", "a\0", "\udc80"])
_ROWS = st.builds(
    row,
    st.sampled_from(["order-1", "é" * 40]),
    st.sampled_from([1, 2**62]),
    payload=st.sampled_from(
        [
            *[b'{"kind": "Paid"}'] * 6,
            *(b'{"kind": "a\\u0000"}', b'{"kind": "\\udc80"}', b'{"kind": "%b"}' % (b"x" * 280)),
            *(b'{"_v": 2, "_t": "Paid", "_e": {"kind": "k"}}', b'{"_v', b"\xff", b" ", None),
        ]
    ),
    tags=st.sampled_from([("a",), ("a",), ("a", "b"), ("c",), ("a", "c"), ()]),
    timestamp_ms=st.sampled_from([1_700_000_000_123, 2**60]),
    event_type=st.sampled_from(["Paid", "Paid", None]),
    content_type=st.sampled_from([None, "application/json", "text/plain"]),
    metadata=st.dictionaries(st.sampled_from(["id", "traceparent"]), _TEXTS).map(
        lambda metadata: tuple(sorted(metadata.items()))
    ),
)


def _encoder(record_format, transforms=(), **options):
    names = TopicNames(app="shop", journal="orders", template="{tag}")
    formatter = Formatter(SOURCE, record_format, transforms)
    return RowEncoder(names, SOURCE, formatter=formatter, **options)


def _each_alone(encoder, rows):
    return [alone for one in rows for alone in encoder.encode([one], _TOPICS, 1)]


@pytest.mark.parametrize("name", _FORMATS)
@given(rows=st.lists(_ROWS, min_size=1, max_size=6))
def test_blocks_hold_what_single_rows_would(name, rows):
    encoder = _encoder(*_FORMATS[name], block_rows=2)
    page = encoder.encode_page(rows, _TOPICS, 1)
    for found, alone in zip(single_rows(page), _each_alone(encoder, rows), strict=True):
        assert found == alone
        assert found.size >= sum(map(exact_size, found.records))
    for records in (one.records for one in page if isinstance(one.records, RecordsByRow)):
        encoded = [record_fields(one.key, one.value, one.headers) for one in chain(*records)]
        assert encoded == records.block.fields()


def _varied(number):
    metadata = (("id", f"e{number}"), ("traceparent", f"00-{number}")) if number % 3 else ()
    tags = ("a", "b")[: 1 + number % 2] if number != 5 else ()
    payload = b'{"kind": "k%d"}' % number
    return row(f"o-{number}", payload=payload, tags=tags, event_type="Paid", metadata=metadata)


@pytest.mark.parametrize("name", _FORMATS)
def test_varied_rows_are_formatted_as_a_block_that_can_be_cut(name):
    rows, encoder = list(map(_varied, range(7))), _encoder(*_FORMATS[name])
    [block] = encoder.encode_page(rows, _TOPICS, 1)
    assert isinstance(block, EncodedBlock)
    assert block.rows == rows
    assert (
        block[:2].records.block.fields() + block[2:].records.block.fields()
        == block.records.block.fields()
    )
    assert list(block.records) == [one.records for one in _each_alone(encoder, rows)]


def test_each_event_that_waits_for_a_schema_is_counted_once():
    waiting = []

    def schema_id(topic, _):
        if topic == "b":
            waiting.append(topic)
            raise UnencodableError("it waits for the schema registry", "registry-unavailable")
        return 1

    encoder = _encoder(AvroEnvelopeFormat(SOURCE, schema_id))
    page = encoder.encode(list(map(_varied, range(5))), _TOPICS, 1)
    assert [one.problem_code for one in page] == [*[None, "registry-unavailable"] * 2, None]
    assert len(waiting) == 2
