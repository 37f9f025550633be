"""Typed Avro: what fits is read back exactly, and the rest is parked with the field's path."""

import io
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import fastavro
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.errors import ConfigError
from bridge.records.formats.avro.folder import load_schemas
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.decoder import PayloadDecoder
from tests.records.formats.encoding import event_of
from tests.records.formats.typed import encode, enum, handled, logical, record

_MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}
_FIXED_MONEY = _MONEY | {"type": "fixed", "name": "Money", "size": 5}
_MILLIS = {"type": "long", "logicalType": "timestamp-millis"}
_MICROS = {"type": "long", "logicalType": "timestamp-micros"}
_LOCAL = {"type": "long", "logicalType": "local-timestamp-millis"}
_DATE = {"type": "int", "logicalType": "date"}
_TIME = {"type": "int", "logicalType": "time-millis"}
_UUID = {"type": "string", "logicalType": "uuid"}
_COLOUR = {"type": "enum", "name": "Colour", "symbols": ["RED"]}
_ID = "123e4567-e89b-12d3-a456-426614174000"


def _read(schema, payload):
    found = encode(schema, payload)
    assert found.problem is None
    return fastavro.schemaless_reader(io.BytesIO(found.records[0].value[5:]), schema)


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [
        *((_MONEY, text, Decimal(text)) for text in ("0", "-0", "0.00", "-0.01", "1E+3", "1.500")),
        (_MONEY, "0e999999", 0),
        (_MONEY, '"-99999999.99"', Decimal("-99999999.99")),
        (_FIXED_MONEY, "-1.28", Decimal("-1.28")),
        ("int", "-2147483648", -(2**31)),
        ("long", "9007199254740993", 2**53 + 1),
        ("long", "1.0e3", 1000),
        ("double", "0.1", 0.1),
        ("double", "0.10000000000000001", 0.1),
        ("double", "3", 3.0),
        ("float", "0.1", pytest.approx(0.1, rel=1e-7)),
        ("bytes", '"/w=="', b"\xff"),
        ("boolean", "false", False),
        (_COLOUR, '"RED"', "RED"),
        (_UUID, f'"{_ID}"', UUID(_ID)),
        (_DATE, '"1969-12-31"', date(1969, 12, 31)),
        (_TIME, '"23:59:59.999"', time(23, 59, 59, 999000)),
        (_MILLIS, '"2024-01-01T01:00:00.123+01:00"', datetime(2024, 1, 1, 0, 0, 0, 123000, UTC)),
        (_MILLIS, "1000", datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)),
        (_MICROS, '"2024-01-01T00:00:00.000001000Z"', datetime(2024, 1, 1, 0, 0, 0, 1, UTC)),
        (["null", _MONEY], "null", None),
        (["null", _MONEY], "1.5", Decimal("1.50")),
        (["null", _FIXED_MONEY], "1.5", Decimal("1.50")),
        (["int", "long", "string"], "4294967296", 2**32),
        (["null", {"type": "map", "values": "int"}], '{"a":1}', {"a": 1}),
        ([record("A", a="int"), record("B", b="int")], '{"b":1}', {"b": 1}),
        (["null", "Paid"], '{"x":{"x":null}}', {"x": {"x": None}}),
    ],
)
def test_a_value_that_fits_is_read_back(kind, text, expected):
    assert _read(record(x=kind), f'{{"x":{text}}}') == {"x": expected}


@pytest.mark.parametrize(
    ("kind", "text", "why"),
    [
        (_MONEY, "1.005", "$.x has more than 2 decimal places"),
        (_MONEY, "12345678901.00", "$.x has too many digits for decimal(10, 2)"),
        (_MONEY, "1e999999999", "$.x has too many digits"),
        (_MONEY, '"NaN"', "$.x is a string, not a decimal number"),
        (_MONEY, "NaN", "not valid JSON: NaN"),
        (_MONEY, "-Infinity", "not valid JSON: -Infinity"),
        (_MONEY, "1e" + "9" * 30, "exponent is out of range"),
        ("int", "2147483648", "$.x does not fit in 32 bits"),
        ("long", "1e999999999", "$.x does not fit in 64 bits"),
        ("long", "1.5", "$.x has a fraction"),
        ("long", "true", "$.x is a boolean, not an integer"),
        ("long", '"1"', "$.x is a string, not an integer"),
        ("double", "9007199254740993", "$.x would be rounded"),
        ("double", "1e999", "$.x would be rounded"),
        ("double", "1e-999", "$.x would be rounded"),
        ("float", "16777217", "$.x would be rounded"),
        ("float", "1e39", "$.x "),
        ("string", "null", "$.x is null, not a string"),
        ("string", '"\\ud800"', "$.x holds a lone surrogate"),
        ("bytes", '"a"', "$.x is not Base64"),
        ({"type": "fixed", "name": "F", "size": 2}, '"/w=="', "$.x has 1 bytes, not 2"),
        (_COLOUR, '"red"', "$.x is not a symbol"),
        (_UUID, '"1"', "$.x is not a UUID"),
        (_MILLIS, '"2024-01-01T00:00:00"', "$.x has no time zone"),
        (_MILLIS, '"2024-01-01T00:00:00.0001Z"', "$.x is more precise"),
        (_MICROS, '"2024-01-01T00:00:00.0000001Z"', "$.x is more precise"),
        (_MILLIS, "9223372036854775807", "$.x is outside the range"),
        (_LOCAL, '"2024-01-01T00:00:00Z"', "$.x has a time zone"),
        (_DATE, '"2024-01-01T12:00"', "$.x is not in ISO 8601"),
        (_TIME, "86400000", "$.x is outside the range"),
        (["int", "string"], "null", "$.x is null"),
        (
            {"type": "array", "items": ["null", record("Line", price=_MONEY)]},
            '[null,{"price":1},{"price":0.001}]',
            "$.x[2].price has more than 2 decimal places (shop.Paid)",
        ),
        ({"type": "map", "values": "int"}, '{"a":[]}', "$.x.a is an array, not an integer"),
        ("int", '1,"x":2', "'x' occurs twice"),
        (["null", "Paid"], '{"x":' * 5000 + "null" + "}" * 5000, "nested too deeply"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_value_that_does_not_fit_is_parked_with_its_path(kind, text, why):
    problem = encode(record(x=kind), f'{{"x":{text}}}').problem
    assert problem.startswith("event 'order-1'/1")
    assert why in problem


@given(st.decimals(allow_nan=False, allow_infinity=False) | st.decimals(-(10**9), 10**9, places=2))
def test_a_decimal_is_exact_or_refused(number):
    schema, payload = record(x=_MONEY), f'{{"x":{number}}}'
    if abs(number) < 10**8 and number == number.quantize(Decimal("0.01")):
        assert _read(schema, payload) == {"x": number}
    else:
        assert "$.x has" in encode(schema, payload).problem


@given(st.floats(allow_nan=False, allow_infinity=False))
def test_every_double_fits_a_double(number):
    assert _read(record(x="double"), json.dumps({"x": number})) == {"x": number}


def test_only_a_default_replaces_a_missing_field():
    schema = record(customer_id=["null", "string"], count=("int", 1))
    assert _read(schema, '{"customer_id":"c"}') == {"customer_id": "c", "count": 1}
    assert "$.customerId is not in the schema" in encode(schema, '{"customerId":"c"}').problem
    assert "$.customer_id is missing, and has no default" in encode(schema, "{}").problem


def test_defaults_are_read_as_avro_writes_them():
    inner = record("Inner", a=("int", 1), b="bytes")
    schema = record(
        m=(_MONEY, "\u0001"), u=(["null", "int"], None), r=(inner, {"b": "\u00ff"}), t=(_DATE, 0)
    )
    assert _read(schema, "{}") == {
        "m": Decimal("0.01"),
        "u": None,
        "r": {"a": 1, "b": b"\xff"},
        "t": date(1970, 1, 1),
    }


@pytest.mark.parametrize(
    ("event_type", "why"), [("paid", "no schema for its type 'paid'"), (None, "it has no type")]
)
def test_the_schema_is_never_guessed(event_type, why):
    assert why in encode(record(), "{}", event_type).problem


def test_a_projection_gets_json_with_exact_numbers():
    schema = record(m=_MONEY, at=_MILLIS, b="bytes", id=_UUID, more=("long", 2**62))
    payload = f'{{"m":0.10,"at":"2024-01-01T00:00:00+00:00","b":"/w==","id":"{_ID}"'
    (published,) = encode(schema, payload + "}").records
    event = event_of(published, lambda *_: AvroSchema(json.dumps(schema)))
    assert event.payload.decode() == f'{payload},"more":{2**62}}}'
    assert event.content_type == "application/json"


def test_a_projection_gets_big_decimals_and_fixed_uuids_in_base64_as_in_the_releases():
    fixed = _UUID | {"type": "fixed", "name": "Id", "size": 16}
    schema = record(n={"type": "bytes", "logicalType": "big-decimal"}, id=fixed)
    in_base64 = '{"n":"AgUA","id":"Ej5FZ+ibEtOkVkJmFBdAAA=="}'
    for payload in (in_base64, f'{{"n":5,"id":"{_ID}"}}'):
        (published,) = encode(schema, payload).records
        event = event_of(published, lambda *_: AvroSchema(json.dumps(schema)))
        assert event.payload.decode() == in_base64


def test_the_fingerprint_ignores_spelling_but_not_meaning():
    def fingerprint(kind, **more):
        return AvroSchema(json.dumps(record(x=kind) | more)).fingerprint

    assert fingerprint("long") == fingerprint({"type": "long"}, doc="text")
    kinds = ("long", _MILLIS, _MICROS, _MONEY, _MONEY | {"scale": 3})
    assert len(set(map(fingerprint, kinds))) == len(kinds)


def test_a_file_is_for_the_type_in_its_name_unless_it_names_another(tmp_path):
    (tmp_path / "order.Paid.avsc").write_text(json.dumps(record()))
    (tmp_path / "other.avsc").write_text(json.dumps(record() | {"eventType": "a/b"}))
    (tmp_path / "README.md").write_text("not a schema")
    assert sorted(load_schemas(tmp_path)) == ["a/b", "order.Paid"]


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("{", "JSONDecodeError"),
        (json.dumps(record(x="strnig")), "strnig"),
        (json.dumps(record(x=[["int"]])), "another union"),
        (json.dumps(record(x={"type": "array"})), 'no valid "items"'),
        (json.dumps(record() | {"eventType": "A"}), "another file is for event type 'A'"),
    ],
)
def test_an_invalid_file_is_named(tmp_path, text, why):
    (tmp_path / "A.avsc").write_text(json.dumps(record()))
    (tmp_path / "B.avsc").write_text(text)
    with pytest.raises(ConfigError, match=f"B.avsc: .*{why}"):
        load_schemas(tmp_path)


def test_a_wrong_folder_is_named(tmp_path):
    with pytest.raises(ConfigError, match=r"has no \.avsc files"):
        load_schemas(tmp_path)
    with pytest.raises(ConfigError, match="absent is not a folder"):
        load_schemas(tmp_path / "absent")


def test_a_field_is_found_by_its_alias():
    schema = record(order_id="int", old=("int", 0))
    schema["fields"][0]["aliases"] = ["order-id", "old"]
    assert handled(schema, '{"order-id":1,"old":2}') == {"order_id": 1, "old": 2}
    assert "$.order_id is given twice" in encode(schema, '{"order-id":1,"order_id":2}').problem


@pytest.mark.parametrize(
    ("kind", "default"),
    [(_UUID, ""), (_MONEY, ""), (_FIXED_MONEY, "a"), (_COLOUR, "BLUE"), (_TIME, -1)],
)
def test_a_default_that_java_accepts_but_cannot_read_is_not_published(kind, default):
    assert "$.x is missing, and its default" in encode(record(x=(kind, default)), "{}").problem


@pytest.mark.parametrize(
    ("kind", "default", "expected"),
    [
        (["string", "null"], None, None),
        (["double", "string"], "1", "1"),
        (_MILLIS, 2**63 - 1, 2**63 - 1),
        (_DATE, -(2**31), -(2**31)),
        (logical("decimal", "bytes", precision=1), "ab", 0x6162),
        (enum("Size", "GROß"), "GROß", "GROß"),
    ],
)
def test_a_projection_reads_unusual_defaults(kind, default, expected):
    assert handled(record(x=(kind, default)), "{}") == {"x": expected}


def test_a_number_is_not_taken_as_base64_where_avro_ignores_the_decimal():
    beside = record(x="bytes")
    beside["fields"][0] |= _MONEY
    for schema in (beside, record(x=_MONEY | {"precision": "10"})):
        assert "Avro ignores its decimal" in encode(schema, '{"x":"1250"}').problem
        assert handled(schema, '{"x":"/w=="}') == {"x": "/w=="}


def test_a_projection_reads_the_deepest_payload_that_is_published():
    schema = record(x=["null", "Paid"])
    assert handled(schema, '{"x":' * 250 + "null" + "}" * 250)
    assert "limit is 250" in encode(schema, '{"x":' * 251 + "null" + "}" * 251).problem


def test_records_of_the_last_release_are_read_although_java_refuses_their_schema():
    source = record("order-paid", **{"order-id": "int", "at": ["null", _MILLIS, "long"]})
    with pytest.raises(ValueError, match="'order-paid' must be letters"):
        AvroSchema(json.dumps(source))
    schema = AvroSchema(json.dumps(source), lenient=True)
    assert schema.fingerprint == "141fea90ce930d7e"
    assert schema.read(b"\2\2\0") == {"order-id": 1, "at": "1970-01-01T00:00:00+00:00"}
    assert encode(schema, '{"order-id":1,"at":0}').records[0].value[5:] == b"\2\2\0"


def test_schemas_with_one_fingerprint_are_read_by_their_ids():
    beside = record(x="long")
    beside["fields"][0] |= _MILLIS
    schemas = [AvroSchema(json.dumps(one)) for one in (beside, record(x=_MILLIS))]
    (fingerprint,) = {schema.fingerprint for schema in schemas}
    decoder = PayloadDecoder(lambda schema_id, _: schemas[schema_id])
    decoder.load([(0, fingerprint), (1, fingerprint)])
    headers = {"bridge_format": "avro-typed", "bridge_schema": fingerprint}
    found = [decoder.payload(n.to_bytes(5) + b"\0", headers)[0] for n in (0, 1)]
    assert found == [b'{"x":0}', b'{"x":"1970-01-01T00:00:00+00:00"}']
