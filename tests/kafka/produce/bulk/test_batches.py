"""The bulk publisher's record batches, read by aiokafka's decoder."""

import time
from collections import defaultdict

import pytest
from aiokafka.record.default_records import DefaultRecordBatch
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import EncodedBlock
from bridge.kafka.produce.bulk.batches import PendingRecords, compression_of
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.record_block import RecordsByRow
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.records.transactions import TransactionRecords, with_transaction_header

_MAX = 2**63 - 1
_BEGINS = ("bridge_transaction", "7.1")
_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
_TOPICS = {
    f"shop.{tag}": TopicFacts(f"shop.{tag}", "id", partitions, 1_000_000, -1, _MAX, _MAX, False)
    for tag, partitions in {"a": 2, "b": 3}.items()
}
_TEXT = st.one_of(st.text(max_size=4), st.sampled_from(["x" * 63, "x" * 64, "ä" * 5_000]))
_TIMES = st.one_of(st.integers(1, 3_000), st.integers(1, _MAX))
_RECORDS = st.builds(
    OutboundRecord,
    st.sampled_from("ab"),
    st.integers(0, 1),
    st.binary(max_size=70),
    st.one_of(st.none(), st.binary(max_size=70), st.just(b"x" * 9_000)),
    _TIMES,
    st.lists(st.tuples(_TEXT, st.one_of(_TEXT, st.none(), st.binary(max_size=3))), max_size=3),
)
_ROWS = st.builds(
    JournalRow,
    _TEXT,
    st.one_of(st.integers(0, 11), st.integers(0, _MAX)),
    st.one_of(st.binary(min_size=1, max_size=70), st.just(b"x" * 9_000)),
    st.sampled_from([(), ("a",), ("b",), ("b", "a")]),
    _TIMES,
    st.one_of(st.none(), _TEXT),
    st.sampled_from([None, "text/x"]),
    st.lists(st.tuples(st.sampled_from(["id", "ü"]), _TEXT), max_size=2).map(tuple),
    st.just(()),
)


def _read(pending, max_bytes=1_000_000, codec="none"):
    found = defaultdict(list)
    for tp, batches in pending.batches(
        max_bytes, compression_of({"compression.type": codec})
    ).items():
        for batch in batches:
            data = batch.encode(11, 2, 33)
            read = DefaultRecordBatch(data)
            assert read.validate_crc()
            assert read.is_transactional
            assert (read.producer_id, read.producer_epoch, read.base_sequence) == (11, 2, 33)
            records = list(read)
            assert [record.offset for record in records] == list(range(batch.size))
            assert read.max_timestamp == max(record.timestamp for record in records)
            assert len(data) <= max_bytes or batch.size == 1
            found[tp] += [(r.key, r.value, r.timestamp, list(r.headers)) for r in records]
    return found


def _expected(records):
    found = defaultdict(list)
    for topic, partition, key, value, timestamp_ms, headers in records:
        encoded = [(name, v.encode() if isinstance(v, str) else v) for name, v in headers]
        found[topic, partition].append((key, value, timestamp_ms, encoded))
    return found


@given(
    st.lists(_RECORDS, max_size=8),
    st.sampled_from([200, 1_000_000]),
    st.sampled_from(["none", "gzip", "snappy", "lz4", "zstd"]),
)
def test_any_records_are_read_back(records, max_bytes, codec):
    pending = PendingRecords()
    pending.add(records)
    assert _read(pending, max_bytes, codec) == _expected(records)


@given(st.lists(_ROWS, max_size=8), st.integers(1, 4))
def test_blocks_of_rows_become_the_same_records_as_single_rows(rows, block_rows):
    encoder = RowEncoder(_NAMES, "/shop/örders", block_rows=block_rows)
    single, marked = encoder.encode(rows, _TOPICS, 1), set()
    wanted = [with_transaction_header(r, _BEGINS, marked) for row in single for r in row.records]
    pending, begun, iterated = PendingRecords(), set(), []
    for encoded in encoder.encode_page(rows, _TOPICS, 1):
        pending.add(records := TransactionRecords([encoded], _BEGINS, begun))
        iterated += records
    assert _read(pending) == _expected(wanted)
    assert (iterated, begun) == (wanted, marked)


def test_rows_with_own_times_trace_headers_and_any_number_of_tags_are_encoded_by_column():
    rows = [
        JournalRow("a", n, b"{}", tags, n, "Placed", None, (("traceparent", f"00-{n}"),), ())
        for n, tags in enumerate([("a",), ("a", "b"), ()], start=1)
    ]
    [block] = RowEncoder(_NAMES, "/shop").encode_page(rows, _TOPICS, 1)
    assert (type(block), type(block.records)) == (EncodedBlock, RecordsByRow)


def test_a_record_without_a_timestamp_gets_the_current_time():
    pending, before_ms = PendingRecords(), time.time_ns() // 1_000_000
    pending.add([OutboundRecord("a", 0, b"", b"", ms, []) for ms in (5, 0)])
    [(_, _, first_ms, _), (_, _, second_ms, _)] = _read(pending)["a", 0]
    assert first_ms == 5
    assert before_ms <= second_ms <= time.time_ns() // 1_000_000


@pytest.mark.parametrize("name", ["compression.type", "compression.codec"])
@pytest.mark.parametrize(("value", "attributes"), [(b"x" * 1_000, 0x14), (b"x", 0x10)])
def test_a_batch_is_compressed_only_if_that_makes_it_smaller(name, value, attributes):
    pending = PendingRecords()
    pending.add([OutboundRecord("a", 0, b"", value, 1, [])])
    [batch] = pending.batches(10_000, compression_of({name: "zstd"}))["a", 0]
    assert batch.attributes == attributes
