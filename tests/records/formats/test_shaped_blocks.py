"""A block of shaped records, which is written by column, equals those written row by row."""

from hypothesis import example, given, settings
from hypothesis import strategies as st

from bridge.admin.context import JournalContext
from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import EncodedBlock
from bridge.records.record_bytes import record_fields
from tests.records.formats.test_shaped import _TOPIC, _config

_PARTS = [
    "note",
    'body."n"',
    {"constant": "é"},
    {"from": "$id", "as": "uuid"},
    {"from": "id", "as": "number"},
    {"from": "note", "omit_null": True},
    {"from": "at", "as": "iso"},
    {"from": "at", "as": "iso", "digits": "java", "zone": "Asia/Tokyo"},
    {"from": "at", "as": "sql", "digits": "shortest"},
    {"from": "at", "as": "epoch_ms"},
    {"from": "$time", "as": "iso"},
]
_PAYLOADS = [{}, {"data": "body"}, {'b."data"': "body"}, {"*": "body"}]
_COLUMNS = {
    "column:at": [
        *("2024-05-01 12:00:00.12+00", "2024-05-01 12:00:00.5+02", "2024-05-01 12:00:00"),
        *("1714564800120", None, "2024-13-01 12:00:00"),
    ],
    "column:id": ["7", "1.10", None, "seven"],
    "column:note": ["a", 'é "😀"', "x" * 70, "", None],
    "trace": ["t", "u", None],
}
_BODIES = [b'{"n": 1.10}', '{"n": "é"}'.encode(), b" {} ", b'{"n": "\\u0000"}', b"{}{}", b"?"]


def _parts(*names):
    return st.dictionaries(st.sampled_from(names), st.sampled_from(_PARTS))


@st.composite
def _contents(draw):
    """Draw few choices for each column: one row that does not fit sends a block the slow way."""
    choices = {
        name: st.sampled_from(texts[: draw(st.integers(1, len(texts)))])
        for name, texts in (_COLUMNS | {"body": _BODIES}).items()
    }
    return draw(st.lists(st.fixed_dictionaries(choices), min_size=1, max_size=4))


def _row(number, content):
    metadata = tuple((name, content[name]) for name in _COLUMNS if content.get(name) is not None)
    fields = ("orders",), 1_714_564_800_120, "Paid", "application/json", metadata, (number,)
    return JournalRow("o-1", number, content["body"], *fields)


def _described(encoded):
    return encoded.problem, [
        record._replace(headers=[*record.headers]) for record in encoded.records
    ]


@settings(max_examples=300)
@example({}, {"data": "body"}, {"x": 'body."n"'}, [{"body": b'{"n": "\\u0000"}'}])
@example({}, {"data": "body"}, {}, [{"body": b"{}"}, {"body": b"?"}])
@given(_parts("a", 'b."c"', "é"), st.sampled_from(_PAYLOADS), _parts("x", "trace"), _contents())
def test_a_block_has_the_records_of_its_rows(members, payload, headers, contents):
    config = _config({"value": payload | members, "headers": headers or {"x": "note"}})
    encoder = JournalContext(config, "outbox").encoder(None)
    rows = [_row(number, content) for number, content in enumerate(contents, start=1)]
    expected = [alone for row in rows for alone in encoder.encode([row], {_TOPIC.name: _TOPIC}, 0)]
    page = encoder.encode_page(rows, {_TOPIC.name: _TOPIC}, 0)
    found = [row for part in page for row in (part if isinstance(part, EncodedBlock) else [part])]
    assert list(map(_described, found)) == list(map(_described, expected))
    blocks = [part.records.block for part in page if isinstance(part, EncodedBlock)]
    each = (record for row in expected for record in row.records)
    fields = [record_fields(one.key, one.value, one.headers) for one in each]
    assert [found for block in blocks for found in block.fields()] == fields
