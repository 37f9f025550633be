"""Any raw row becomes a record or a parked event, and an oversized one is never fetched whole."""

import json
from dataclasses import replace
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, EventLimits, stand_in_id
from bridge.core.model.paging import PageLimits
from bridge.core.model.parking import ParkedEntity, ParkingChange
from bridge.core.model.rows import UnreadableRow
from bridge.journals.shared.rows.mapper import RowMapper
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.layouts import BRIDGE, THIRD_PARTY_LAYOUTS, TagColumn
from bridge.records.dead_letters import ParkingRecords
from bridge.records.encoder import RowEncoder
from bridge.records.topic_names import TopicNames
from bridge.relay.shard.topic_catalog import TopicCatalog
from tests.doubles.kafka.adapters import MemoryTopics
from tests.doubles.kafka.broker import MemoryBroker

_LAYOUT = replace(THIRD_PARTY_LAYOUTS["message-db"], tags=TagColumn("tags", "json"))
_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}", exclude=("private",))
_LIMITS = PageLimits(10, 10_000, EventLimits(payload_bytes=2_000, metadata_bytes=1_000))
_COLUMNS = {
    "pid": "p",
    "number": 1,
    "payload": b"{}",
    "size": 2,
    "tags": '["t"]',
    "time": 1_000,
    "event_type": None,
    "content_type": None,
    "metadata": None,
    "place": 7,
}


def _raw(**columns):
    return tuple((_COLUMNS | columns).values())


def _row(layout=_LAYOUT, **columns):
    raw = _raw(**columns)
    return RowMapper(layout)(raw, raw[2])


def _encoded(*rows, max_topics=50):
    """Return the rows as the relay encodes them, and the topics created for them."""
    topics = MemoryTopics(MemoryBroker(), 1)
    encoder = RowEncoder(_NAMES, "/shop/orders", stored_in="table copies")
    catalog = TopicCatalog(topics, _NAMES, "shop--", max_topics)
    usable = catalog.usable_together(encoder.topic_lists(rows))
    return encoder.encode(rows, usable, 2_000), topics.existing()


@pytest.mark.parametrize(
    ("columns", "reason"),
    [
        ({"pid": None}, "persistence id NULL"),
        ({"pid": "x" * 1_000_000}, f"at most {MAX_ID_BYTES} bytes"),
        ({"pid": "é" * MAX_ID_BYTES}, f"at most {MAX_ID_BYTES} bytes"),
        ({"pid": "\udcff"}, "not a valid string"),
        ({"pid": STAND_IN_PREFIX + "7"}, "is NULL, invalid or longer"),
        ({"number": None}, "is not an integer"),
        ({"number": 2**64}, "is not an integer"),
        ({"number": 1.5}, "is not an integer"),
        ({"time": None}, "its time is infinite"),
        ({"time": float("nan")}, "its time nan"),
        ({"time": "yesterday"}, "its time 'yesterday'"),
        ({"tags": "[1]"}, "neither a string nor a list"),
        ({"tags": "[" * 100_000}, "nested too deeply"),
        ({"tags": '["\\ud800"]'}, "not Unicode"),
        ({"tags": json.dumps([f"t{n}" for n in range(101)])}, "101 tags exceed relay.max_tags=100"),
        ({"metadata": "[1]"}, "no JSON object"),
        ({"metadata": "{" + "x" * 500_000}, "its metadata '{xx"),
    ],
    ids=lambda value: value if isinstance(value, str) else next(iter(value)),
)
def test_a_bad_value_parks_its_event_with_a_short_reason_and_creates_no_topic(columns, reason):
    (row,), topics = _encoded(_row(**columns))
    assert reason in row.problem
    assert row.problem.endswith("it is read from table copies")
    assert len(row.problem) < 1_000
    assert len(row.persistence_id) < 100
    assert (row.records, topics) == ((), [])


def test_a_long_id_keeps_one_stand_in_and_rows_without_an_id_get_one_each():
    long = "x" * 3_000
    assert _row(pid=long, number=2).persistence_id == stand_in_id(long.encode())
    assert _row(pid=None, place=1).persistence_id != _row(pid=None, place=2).persistence_id


def test_an_unreadable_event_of_an_excluded_tag_parks_nothing():
    (row,), _ = _encoded(_row(tags='["private"]', metadata="[]"))
    assert (row.problem, row.records) == (None, ())


@pytest.mark.parametrize("layout", [BRIDGE, _LAYOUT])
def test_json_null_is_no_metadata_and_decimals_are_numbers(layout):
    row = _row(layout, metadata="null", time=Decimal("1500.0"), number=Decimal(3))
    assert not isinstance(row, UnreadableRow)
    assert (row.metadata, row.timestamp_ms, row.sequence_nr) == ((), 1_500, 3)
    assert type(row.timestamp_ms) is type(row.sequence_nr) is int


def test_unparsed_copies_give_the_same_row_as_those_that_the_database_parsed():
    layout = replace(_LAYOUT, tags=TagColumn("meta", path="$.a.tags"))
    parsed = _row(layout, tags='["x"]', metadata='{"id": "1", "k": "v"}')
    raw = _row(
        layout, tags='raw:{"a": {"tags": ["x"]}}', metadata='raw:{"id": "1"}{"id": 0, "k": "v"}'
    )
    assert raw == parsed


def test_an_event_that_exceeds_the_topic_limit_uses_none_of_it():
    many, one = _row(tags='["a", "b", "c"]'), _row(pid="q", tags='["d"]')
    (first, second), topics = _encoded(many, one, max_topics=2)
    assert "max_topics=2" in first.problem
    assert (second.problem, topics) == (None, ["shop.d"])


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (Content(200_000_000, 5, None, '["t"]', None, None, None), "max_payload_bytes=2000"),
        (Content(2, 200_000_000, b"{}", None, None, None, None), "max_metadata_bytes=1000"),
    ],
)
def test_an_event_over_a_limit_is_parked_by_its_size(content, reason):
    withheld = _raw(payload=None, size=200_000_005, tags=None)
    rows, used = take_page(
        [withheld, _raw(number=2)], RowMapper(_LAYOUT), lambda _: content, _LIMITS
    )
    (row,), topics = _encoded(*rows)
    assert reason in row.problem
    assert (used, topics) == (1, [])


def test_a_page_ends_at_its_byte_budget_and_skips_a_row_that_was_deleted_meanwhile():
    found = [
        _raw(number=1, payload=None, size=4_000),
        *(_raw(number=n, size=4_000) for n in (2, 3)),
    ]
    rows, used = take_page(found, RowMapper(_LAYOUT), lambda _: None, _LIMITS)
    assert ([row.sequence_nr for row in rows], used) == ([2], 2)


_TEXT = st.text(st.characters(codec="utf-8") | st.sampled_from("\0\udc80\udcff"), max_size=8)
_JSON = st.recursive(
    st.none() | st.booleans() | st.floats() | st.integers() | _TEXT,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(_TEXT, inner, max_size=3),
    max_leaves=5,
).map(json.dumps)
_ANY = st.none() | _TEXT | st.binary(max_size=4) | st.integers() | st.floats() | st.decimals()


@given(
    layout=st.sampled_from([BRIDGE, _LAYOUT, THIRD_PARTY_LAYOUTS["actor-ts"]]),
    columns=st.fixed_dictionaries(
        {},
        optional={
            "pid": _ANY,
            "number": _ANY,
            "payload": st.none()
            | st.binary(max_size=9)
            | _JSON.map(lambda t: b'{"_t":%b}' % t.encode()),
            "tags": _ANY | _JSON,
            "time": _ANY,
            "event_type": st.none() | _TEXT,
            "content_type": st.none() | _TEXT,
            "metadata": _ANY | _JSON,
        },
    ),
)
def test_any_raw_row_is_published_or_fits_the_dead_letter_topic(layout, columns):
    (row,), _ = _encoded(_row(layout, **columns))
    if row.problem is not None:
        facts = MemoryTopics(MemoryBroker(), 1).ensure(["dlq", "parked"])
        entity = ParkedEntity(row.persistence_id, ((row.sequence_nr,) * 2,), 0, row.problem, 0)
        parking = ParkingRecords("/shop/orders", facts["dlq"], facts["parked"], 0)
        row = parking.park(row, ParkingChange(row.persistence_id, entity))
        assert [record.topic for record in row.records] == ["dlq", "parked"]
    assert row.problem is None
    for name, value in (header for record in row.records for header in record.headers):
        assert "\0" not in name
        assert isinstance(value, bytes) or b"\0" not in value.encode()


@given(
    name=st.text('a"\\\n\0ä ', max_size=3),
    value=st.text('a"\\\n\0ä :,}', max_size=6),
    escaped=st.booleans(),
    layout=st.sampled_from([BRIDGE, _LAYOUT, THIRD_PARTY_LAYOUTS["debezium-outbox"]]),
)
def test_metadata_of_one_member_is_read_as_any_other_json(name, value, escaped, layout):
    text = f'{{"{name}": "{value}"}}'
    if escaped:
        text = json.dumps({name: value}, ensure_ascii=False)
    # The space takes it past the shortcut for one plain member.
    one, other = (RowMapper(layout)(_raw(metadata=m), b"{}") for m in (text, f" {text}"))
    assert (type(one), one) == (type(other), other)


_ODD_VALUES = [
    *(("pid", value) for value in (None, 7, "ä", "ä" * 1_025, "\udc80", f"{STAND_IN_PREFIX}x")),
    *(("number", value) for value in (None, -1, 2**63, True, Decimal(1))),
    *(("payload", value) for value in (None, b"", b'{"_t": "Placed"}')),
    *(("size", value) for value in (None, 900, 1_001, 9_999)),
    *(("tags", value) for value in (None, "{", "a,b")),
    *(("time", value) for value in (None, 1.5)),
    *(("content_type", value) for value in ("", "text/x")),
    *(("metadata", value) for value in ('{"id": "1"}', '{"a": 1, "b": null}', "[1]")),
]


@given(
    st.sampled_from([_LAYOUT, BRIDGE, THIRD_PARTY_LAYOUTS["actor-ts"]]),
    st.dictionaries(st.integers(0, 11), st.sampled_from(_ODD_VALUES), max_size=3),
    st.sampled_from([_LIMITS, replace(_LIMITS, max_bytes=1_000)]),
)
def test_conversion_by_column_gives_the_page_of_conversion_by_row(layout, odd, limits):
    def described(found):
        rows, used = take_page(found, RowMapper(layout), None, limits)
        return [(row, getattr(row, "reason", None)) for row in rows], used

    raws = [tuple((_COLUMNS | dict([odd.get(at, ("place", at))])).values()) for at in range(12)]
    assert described(raws) == described(iter(raws))
