"""A typed record has the bytes that fastavro writes for its value."""

import io
import json
import random
import struct
from decimal import Decimal

import pytest
from fastavro import schemaless_writer

from bridge.records.formats.avro.framing import datum_of
from bridge.records.formats.avro.schema import AvroSchema
from tests.records.formats.typed import encode, enum, record

_LINE = record("Line", sku="string", count="int", gift="boolean", state=enum("State", "A", "B"))
_ORDER = record(
    id="long",
    note=["string", "null"],
    lines={"type": "array", "items": _LINE},
    totals={"type": "map", "values": "double"},
    weight=("float", 0.5),
)


def _datum(schema, payload):
    return datum_of(encode(schema, payload).records[0].value)


@pytest.mark.parametrize("seed", range(20))
def test_members_in_any_order_give_the_bytes_of_fastavro(seed):
    rng = random.Random(seed)
    lines = [
        {
            "state": rng.choice("AB"),
            "gift": rng.random() < 0.5,
            "count": rng.randrange(-(2**31), 2**31) >> rng.randrange(32),
            "sku": "é" * rng.choice([0, 32, 5_000]),
        }
        for _ in range(rng.choice([0, 1, 64]))
    ]
    members = {
        "id": rng.randrange(-(2**63), 2**63),
        "note": rng.choice([None, "", "😀"]),
        "lines": lines,
        "totals": {f"k{n}": rng.random() for n in range(rng.randrange(3))},
    }
    order = dict(rng.sample(list(members.items()), len(members)))
    expected = io.BytesIO()
    schemaless_writer(expected, _ORDER, order)
    assert _datum(_ORDER, json.dumps(order)) == expected.getvalue()


@pytest.mark.parametrize(("kind", "code"), [("float", "<f"), ("double", "<d")])
def test_a_number_is_accepted_exactly_if_its_digits_are_read_back(kind, code):
    rng, schema = random.Random(0), AvroSchema(f'"{kind}"')
    for digits in [*range(1, 20)] * 15:
        whole = rng.randrange(10 ** (digits - 1), 10**digits) // 10 * 10 + rng.randint(1, 9)
        number = Decimal(whole).scaleb(-rng.randrange(digits + 3))
        data = struct.pack(code, float(number))
        (nearest,) = struct.unpack(code, data)
        if number in (Decimal(f"{nearest:.{digits - 1}e}"), Decimal(repr(nearest))):
            assert _datum(schema, f"{number:f}") == data
        else:
            assert "would be rounded" in str(encode(schema, f"{number:f}").problem)


def test_a_field_that_a_registered_schema_repeats_needs_one_type():
    def repeating(*kinds):
        fields = [{"name": "a", "type": kind} for kind in kinds]
        return AvroSchema(json.dumps(record() | {"fields": fields}), lenient=True)

    assert _datum(repeating("int", "int"), '{"a":1}') == b"\2\2"
    assert "with two types" in str(encode(repeating("string", "int"), '{"a":1}').problem)
