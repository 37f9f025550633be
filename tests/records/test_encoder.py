"""Row → records: copies, partitions, times, sizes, and what cannot be sent."""

from dataclasses import replace

import pytest
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.columns import MetadataColumns, Rows
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.partitioners import KEY_HASHES, partition_by
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import EncodedBlock, EncodedRow, single_rows
from bridge.records.encoder import RowEncoder
from bridge.records.headers import APPENDED_HEADER_BYTES
from bridge.records.outbound import SEND_TIME, OutboundRecord, exact_size, mark_late
from bridge.records.partitioning import partitions_of
from bridge.records.record_bytes import record_fields
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from tests.records.rows import FOREVER, facts, row

_NOW_MS = 1_800_000_000_000
_DAY_MS = 86_400_000
_TEXT = st.text(alphabet=st.characters(codec="utf-8"), min_size=1, max_size=70)


def _encode(
    event: JournalRow, *topics: TopicFacts, unusable: dict[str, str] | None = None, **more: bool
) -> EncodedRow[OutboundRecord]:
    names = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
    encoder = RowEncoder(names, "/shop/orders", **more)
    known = {name: facts(name) for name in names.of_tags(event.tags)}
    given_facts = {topic.name: topic for topic in topics}
    [encoded] = encoder.encode([event], {**known, **given_facts, **(unusable or {})}, _NOW_MS)
    return encoded


def _varint(number: int) -> bytes:
    """Zigzag, seven bits a byte, low ones first."""
    number, out = number << 1, bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*out, number])


def _batch_size(record: OutboundRecord) -> int:
    """Length of the record's batch, from its bytes laid out as the protocol says."""
    body = bytearray(1) + _varint(0) + _varint(0)  # attributes, time and offset deltas
    for field in (record.key, record.value or b""):
        body += _varint(len(field)) + field
    body += _varint(len(record.headers))
    for name, value in record.headers:
        for text in (name.encode(), _bytes(value)):
            body += _varint(len(text)) + text
    header = 8 + 4 + 4 + 1 + 4 + 2 + 4 + 8 + 8 + 8 + 2 + 4 + 4
    return header + len(_varint(len(body))) + len(body)


def _bytes(value: str | bytes) -> bytes:
    return value if isinstance(value, bytes) else value.encode()


# Never the name of one of our own headers, nor one that the client would truncate.
_NAME = _TEXT.map(lambda text: f"x-{text}".replace("\0", ""))
_EVENTS = st.builds(
    row,
    _TEXT,
    st.integers(1, 2**63 - 1),
    payload=st.one_of(
        st.binary(max_size=300), st.sampled_from([63, 64, 8191, 8192, 40_000]).map(bytes)
    ),
    tags=st.lists(_TEXT, min_size=1, max_size=3, unique=True).map(tuple),
    timestamp_ms=st.integers(-(2**63), 2**63 - 1),
    event_type=st.none() | _TEXT,
    content_type=st.none() | _TEXT,
    metadata=st.lists(st.tuples(_NAME, _TEXT), max_size=70).map(tuple),
)


@given(event=_EVENTS)
def test_the_estimated_size_is_an_upper_bound_and_exact_at_the_limit(event: JournalRow) -> None:
    encoded = _encode(event)
    needed = [_batch_size(record) for record in encoded.records]
    assert len(needed) == len(event.tags)
    assert encoded.size >= sum(needed)
    name, size = encoded.records[0].topic, needed[0]
    assert _encode(event, facts(name, max_message_bytes=size)).problem is None
    refused = _encode(event, facts(name, max_message_bytes=size - 1))
    assert refused.records == ()
    assert refused.problem is not None
    assert f"({size} bytes)" in refused.problem
    assert f"topic {name} takes max.message.bytes={size - 1}" in refused.problem


@given(event=_EVENTS)
def test_the_size_matches_another_client(event: JournalRow) -> None:
    record = _encode(event).records[0]
    builder = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=True,
        producer_id=1,
        producer_epoch=0,
        base_sequence=0,
        batch_size=10**6,
    )
    headers = [(name, _bytes(value)) for name, value in record.headers]
    builder.append(0, record.timestamp_ms, record.key, record.value, headers)
    size = len(builder.build())
    assert size == _batch_size(record)
    assert _encode(event, facts(record.topic, max_message_bytes=size)).problem is None
    assert _encode(event, facts(record.topic, max_message_bytes=size - 1)).problem is not None


def test_a_row_goes_to_each_topic_with_all_its_tags_in_its_own_partition() -> None:
    event = row("order-1", 7, tags=("a", "b"), payload=b"\x00\xff")
    encoded = _encode(event, facts("shop.a", partitions=6), facts("shop.b", partitions=5))
    key = b"order-1"
    assert encoded.partitions == (
        ("shop.a", partition_of(key, 6)),
        ("shop.b", partition_of(key, 5)),
    )
    for record, (topic, partition) in zip(encoded.records, encoded.partitions, strict=True):
        assert (record.topic, record.partition) == (topic, partition)
        assert (record.key, record.value) == (key, b"\x00\xff")
        assert ("ce_tags", '["a", "b"]') in record.headers
    assert (encoded.persistence_id, encoded.sequence_nr, encoded.place) == ("order-1", 7, (7,))
    assert encoded.problem is None


@pytest.mark.parametrize(
    "persistence_id", ["a/b", "Order|1|2", "|x", "x|", " id ", "ключ", "i" * 256, "a\nb"]
)
def test_the_key_is_the_exact_bytes_of_the_id(persistence_id: str) -> None:
    [record] = _encode(row(persistence_id)).records
    assert record.key == persistence_id.encode()
    assert record.partition == partition_of(record.key, 6)


def test_a_row_without_topics_still_moves_the_cursor() -> None:
    event = row(tags=(), payload=None)
    assert _encode(event) == EncodedRow("order-1", 1, (1,), (), 0, (), None, event)


@pytest.mark.parametrize(
    ("timestamp_ms", "sent_ms"),
    [(0, 1), (-1, 1), (-(2**63), 1), (1, 1), (2**63 - 1, 2**63 - 1), (_NOW_MS, _NOW_MS)],
)
def test_the_record_time_is_the_events_within_what_kafka_takes(
    timestamp_ms: int, sent_ms: int
) -> None:
    [record] = _encode(row(timestamp_ms=timestamp_ms)).records
    assert record.timestamp_ms == sent_ms


def test_room_is_reserved_for_the_late_header() -> None:
    event = row(payload=b"x" * 1000)
    [record] = _encode(event, facts("shop.a")).records
    size = exact_size(record)
    assert _encode(event, facts("shop.a", max_message_bytes=size)).problem is None
    assert _encode(event, facts("shop.a", max_message_bytes=size), late=True).problem is not None
    late = mark_late(
        _encode(event, facts("shop.a", max_message_bytes=size + APPENDED_HEADER_BYTES), late=True)
    )
    assert exact_size(late.records[0]) <= size + APPENDED_HEADER_BYTES


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        (row(payload=None), "payload is NULL"),
        (row("bad\ud800"), "not Unicode"),
        (row(tags=("a\ud800",)), "not Unicode"),
        (row(event_type="\udfff"), "not Unicode"),
        (row(metadata=(("k", "\ud800"),)), "not Unicode"),
        (row(metadata=(("a\0", "x"),)), "holds U+0000"),
    ],
)
def test_a_row_that_cannot_be_a_record_says_why(event: JournalRow, reason: str) -> None:
    encoded = _encode(event)
    assert encoded.records == ()
    assert encoded.problem is not None
    assert reason in encoded.problem
    assert f"event {event.persistence_id!r}/{event.sequence_nr} (" in encoded.problem


def test_one_unusable_topic_keeps_the_row_from_all_its_topics() -> None:
    encoded = _encode(row(tags=("a", "b")), unusable={"shop.b": "the limit of topics is reached"})
    assert (encoded.records, encoded.partitions) == ((), ())
    assert encoded.problem is not None
    assert encoded.problem.endswith("the limit of topics is reached")


@pytest.mark.parametrize(
    ("age_ms", "topic", "reason"),
    [
        (_DAY_MS, {"retention_ms": _DAY_MS}, None),
        (_DAY_MS + 1, {"retention_ms": _DAY_MS}, "retention.ms=86400000"),
        (1, {"retention_ms": 0}, "retention.ms=0"),
        (_NOW_MS, {"retention_ms": -1}, None),
        (_DAY_MS, {"before_ms": _DAY_MS}, None),
        (_DAY_MS + 1, {"before_ms": _DAY_MS}, "message.timestamp.before.max.ms=86400000"),
        (-_DAY_MS, {"after_ms": _DAY_MS}, None),
        (-_DAY_MS - 1, {"after_ms": _DAY_MS}, "message.timestamp.after.max.ms=86400000"),
        (-_DAY_MS, {"retention_ms": 1, "before_ms": 1}, None),
        (_NOW_MS - FOREVER, {}, None),
        (_DAY_MS, {"retention_ms": 1, "before_ms": 1, "append_time": True}, None),
        (-_DAY_MS, {"after_ms": 1, "append_time": True}, None),
    ],
)
def test_a_time_that_the_topic_refuses_or_deletes_is_refused_before(
    age_ms: int, topic: dict[str, int], reason: str | None
) -> None:
    refusal = facts("t", **topic).refusal(_NOW_MS - age_ms, _NOW_MS)  # type: ignore[arg-type]
    assert (refusal is None) if reason is None else (refusal is not None and reason in refusal)


def test_a_refused_time_is_a_problem_of_its_row() -> None:
    old = row(timestamp_ms=_NOW_MS - 2 * _DAY_MS)
    encoded = _encode(old, facts("shop.a", retention_ms=_DAY_MS))
    assert encoded.records == ()
    assert encoded.problem is not None
    assert "topic shop.a: its time is older than retention.ms" in encoded.problem


def test_only_a_late_row_is_marked_and_the_mark_is_all_that_changes() -> None:
    encoded = _encode(row(tags=("a", "b")))
    late = mark_late(encoded)
    for before, after in zip(encoded.records, late.records, strict=True):
        assert after == before._replace(headers=[*before.headers, ("bridge_late", "true")])
        assert "bridge_late" not in dict(before.headers)
    assert late._replace(records=encoded.records) == encoded


def test_topics_of_rows_are_those_of_all_their_tags() -> None:
    names = TopicNames(app="shop", journal="orders", template="{app}.{tag}", exclude=("c",))
    rows = [row(tags=("a", "b")), row(tags=("b", "c")), row(tags=())]
    assert RowEncoder(names, "s").topics_of(rows) == {"shop.a", "shop.b"}


_AROUND_A_DAY = st.sampled_from([FOREVER, _DAY_MS - 1, _DAY_MS, _DAY_MS + 1])
_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}")
_TOPICS = {"shop.a": facts("shop.a"), "shop.b": facts("shop.b", partitions=5)}


def _each_alone(encoder, rows, topics):
    return [alone for one in rows for alone in encoder.encode([one], topics, _NOW_MS)]


@given(
    events=st.lists(
        st.tuples(
            _EVENTS, st.sampled_from("ab"), st.sampled_from([0, 0, _DAY_MS, -_DAY_MS, _NOW_MS])
        ),
        min_size=1,
        max_size=4,
    ),
    topic=st.builds(
        facts,
        st.just("shop.a"),
        max_message_bytes=st.sampled_from([1_000, 9_000, 1_000_000]),
        retention_ms=st.just(-1) | _AROUND_A_DAY,
        before_ms=_AROUND_A_DAY,
        after_ms=_AROUND_A_DAY,
        append_time=st.booleans(),
    ),
    event_times=st.sampled_from([True, False, "auto"]),
)
def test_blocks_hold_what_single_rows_would(events, topic, event_times):
    rows = [one._replace(tags=(tag,), timestamp_ms=_NOW_MS - age) for one, tag, age in events]
    encoder = RowEncoder(_NAMES, "/shop/orders", event_times=event_times, block_rows=2)
    topics = {**_TOPICS, "shop.a": topic}
    expected = _each_alone(encoder, rows, topics)
    assert single_rows(encoder.encode_page(rows, topics, _NOW_MS)) == expected


@pytest.mark.parametrize("age_ms", [10 * _DAY_MS, 0, -10 * _DAY_MS])
@pytest.mark.parametrize("limit", ["retention_ms", "before_ms", "after_ms"])
def test_by_default_a_topic_that_limits_time_gets_the_time_of_publishing(limit, age_ms):
    time_ms = _NOW_MS - age_ms
    rows = [row(tags=tags)._replace(timestamp_ms=time_ms) for tags in (("a",), ("b",), ("a", "b"))]
    encoder = RowEncoder(_NAMES, "/shop/orders", event_times="auto", block_rows=2)
    topics = {**_TOPICS, "shop.a": facts("shop.a", **{limit: _DAY_MS})}
    encoded = single_rows(encoder.encode_page(rows, topics, _NOW_MS))
    times = [[record.timestamp_ms for record in one.records] for one in encoded]
    assert times == [[SEND_TIME], [time_ms], [SEND_TIME, time_ms]]


def _ordinary(number):
    metadata = (("id", "é" * number),) if number % 2 else ()
    return JournalRow(
        f"é-{number}", number, b"{}", ("ab"[number % 2],), _NOW_MS - number // 2,
        f"Type{number % 3}", None, metadata, (number,),
    )  # fmt: skip


def test_ordinary_rows_of_several_topics_share_a_block_that_can_be_cut():
    rows, encoder = list(map(_ordinary, range(9))), RowEncoder(_NAMES, "/shop/orders")
    expected = _each_alone(encoder, rows, _TOPICS)
    [block] = encoder.encode_page(rows, _TOPICS, _NOW_MS)
    assert [*block[:4], *block[4:]] == expected
    assert block.records[-1] == expected[-1].records
    assert list(reversed(block.records)) == [one.records for one in reversed(expected)]
    assert (block.size, block.place) == (sum(one.size for one in expected), (8,))


@pytest.mark.parametrize("name", ["id", "ce_id", "a\0"])
@pytest.mark.parametrize("tags", [("a",), ("a", "b")])
def test_metadata_by_column_gives_the_same_records(name, tags):
    metadata = MetadataColumns([name, "trace"], [[b"1", "é".encode(), b"3\0"], [b"x" * 200] * 3])
    by_row = Rows.of([row(sequence_nr=number, tags=tags) for number in range(3)])
    rows = replace(by_row, metadata=metadata, built=None)
    encoder = RowEncoder(_NAMES, "/shop/orders")
    page = encoder.encode_page(rows, _TOPICS, _NOW_MS)
    expected = _each_alone(encoder, rows, _TOPICS)
    assert single_rows(page) == expected
    blocks = [part.records.block for part in page if isinstance(part, EncodedBlock)]
    records = [record for one in expected for record in one.records]
    fields = [record_fields(record.key, record.value, record.headers) for record in records]
    assert [found for block in blocks for found in block.fields()] == fields


@given(key=st.binary(max_size=40), count=st.integers(1, 1_000))
@pytest.mark.parametrize("key_hash", KEY_HASHES.values(), ids=KEY_HASHES)
def test_the_partitions_of_many_keys_are_those_of_each(key_hash, key, count):
    assert list(partitions_of(key_hash, [key], [count])) == [partition_by(key_hash, key, count)]


@pytest.mark.parametrize(
    "odd",
    [
        UnreadableRow.of(_ordinary(2), "it is broken"),
        _ordinary(2)._replace(payload=None),
        _ordinary(2)._replace(payload=b"x" * 2_000_000),
        _ordinary(2)._replace(tags=()),
        _ordinary(2)._replace(tags=("a", "b")),
        _ordinary(2)._replace(timestamp_ms=0),
        _ordinary(2)._replace(persistence_id="a\0"),
        _ordinary(2)._replace(persistence_id="\udc80"),
        _ordinary(2)._replace(event_type="a\0"),
        _ordinary(2)._replace(event_type="\udc80"),
        _ordinary(2)._replace(metadata=(("id", "a\0"),)),
        _ordinary(2)._replace(metadata=(("id", "\udc80"),)),
        _ordinary(2)._replace(metadata=(("ce_id", "1"),)),
    ],
    ids=lambda _: "",
)
def test_only_an_unsendable_row_stays_outside_blocks(odd):
    rows = [_ordinary(0), _ordinary(1), odd, _ordinary(3), _ordinary(4)]
    encoder = RowEncoder(_NAMES, "/shop/orders")
    page = encoder.encode_page(rows, _TOPICS, _NOW_MS)
    [alone] = encoder.encode([odd], _TOPICS, _NOW_MS)
    singles = [part for part in page if not isinstance(part, EncodedBlock)]
    assert singles == ([alone] if alone.problem else [])
    assert single_rows(page) == _each_alone(encoder, rows, _TOPICS)


@pytest.mark.parametrize(
    ("needs_topic", "routing", "tags", "is_parked"),
    [
        (True, {}, (), True),
        (True, {"exclude": ("a",)}, (), True),
        (True, {"exclude": ("a",)}, ("a",), False),
        (True, {"exclude": ("",)}, (), False),
        (True, {"include": ("a",)}, (), False),
        (False, {}, (), False),
    ],
)
def test_an_outbox_row_without_a_topic_is_parked_unless_the_routing_leaves_it_out(
    needs_topic: bool, routing: dict[str, tuple[str, ...]], tags: tuple[str, ...], is_parked: bool
) -> None:
    names = TopicNames(app="shop", journal="orders", template="{tag}", **routing)
    encoder = RowEncoder(names, "/shop", needs_topic=needs_topic)
    [encoded] = single_rows(encoder.encode_page([row(tags=tags)], {}, 0))
    assert (encoded.records, "no topic" in (encoded.problem or "")) == ((), is_parked)
