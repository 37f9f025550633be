"""Avro's Java library judges schemas as bridge does, and reads what bridge publishes."""

import json
import random

import pytest

from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.exact_json import write_json
from tests.records.formats.encoding import event_of
from tests.records.formats.generated import Payloads, damaged_schema, valid_schema
from tests.records.formats.typed import encode, enum, logical, record
from tests.services.java_avro import read_with_java
from tests.tiers import slow

pytestmark = pytest.mark.servers

_KIND = enum("Kind", "A")
_FIXED = {"type": "fixed", "name": "F", "size": 2}
_TYPES = [
    *("Missing", "Paid", {"type": "Paid"}, {"type": {"type": "int"}}, [], [["int"]], 5, None),
    *(["int", "int"], [logical("date"), "int"], ["Paid", "shop.Paid"], [_KIND, _KIND]),
    [{"type": "array", "items": "int"}, {"type": "array", "items": "long"}],
    *(enum("E"), enum("E", "a-b"), enum("E", "É"), enum("E", "A", "A"), enum("E", "\U0001d400")),
    *(_KIND | {"default": "B"}, _KIND | {"default": 1}, _KIND | {"aliases": ["x-y.Old"]}),
    *(enum("int", "A"), enum("int", "A") | {"namespace": ""}, enum("my-shop.E", "A")),
    *(_FIXED | {"size": size} for size in (0, -1, 2.0, "2")),
    *(logical("decimal", "bytes"), logical("decimal", "bytes", precision=1, scale=2)),
    *(logical("decimal", precision=9) | _FIXED, logical("date", "string"), logical([], "int")),
    *(record("E") | {"type": "error"}, {"type": "record", "name": "R"}),
]
_DEFAULTS = [
    *((["string", "null"], None), (["null", "string"], "a"), (["null", "string"], 1)),
    *(("int", 2**31), ("long", 1.0), ("int", True), ("string", None), ("bytes", "\u20ac")),
    *(("double", text) for text in ("NaN", "nan", "1.5f", "", " 1 ")),
    *((["null", "double"], "1.5"), (_KIND, "B"), (_FIXED, "abc"), ("double", float("nan"))),
    *((record("R", a=["null", "int"]), {}), (record("R", a=("int", 1)), {"b": 1})),
    *(({"type": "array", "items": "int"}, {}), ({"type": "map", "values": "int"}, {"a": "1"})),
]
_TABLE = [
    *(json.dumps(record(x=kind)) for kind in _TYPES + _DEFAULTS),
    *map(
        json.dumps,
        [
            record(a="Kind", b=_KIND),
            record(a=_KIND, b=_KIND | {"doc": "again"}),
            record(a=_KIND, b=enum("Kind", "B")),
            record(a=_KIND | {"namespace": ""}, b="Kind"),
            record(a=_KIND | {"namespace": "other"}, b="Kind"),
            [record(a="Kind"), _KIND | {"namespace": "shop"}],
            record() | {"fields": [{"name": "a", "type": "int"}] * 2},
        ],
    ),
    *(
        '/* a */ {"type": "int", "doc": "http://b /*" // c\n}',
        '"int" // c',
        '"int" 1',
        '{"type": "int",}',
        "/*",
    ),
]


def _ours(text):
    try:
        return AvroSchema(text)
    except ValueError:
        return None


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [1_000, *slow(50_000)])
def test_bridge_refuses_the_schemas_that_java_refuses(count):
    rng = random.Random(count)
    texts = _TABLE + [json.dumps(damaged_schema(rng)) for _ in range(count)]
    schemas = [_ours(text) for text in texts]
    accepted = [schema for schema in schemas if schema]
    verdicts = read_with_java((text, []) for text in texts + [one.text for one in accepted])
    different = [
        (text, java.get("error"))
        for text, ours, java in zip(texts, schemas, verdicts, strict=False)
        if (ours is None) != ("error" in java)
    ]
    assert sorted(different, key=lambda one: len(one[0])) == []
    assert [java["error"] for java in verdicts[len(texts) :] if "error" in java] == []
    assert count / 4 < len(accepted) < count * 3 / 4


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [200, *slow(5_000)])
def test_java_and_projections_read_the_values_of_the_payloads(count):
    rng = random.Random(count)
    cases, expected = [], []
    for _ in range(count):
        source = valid_schema(rng)
        schema, datums = AvroSchema(json.dumps(source)), []
        for style in ("jackson", "pydantic", "dotnet"):
            payload, value = Payloads(source, rng, style).make()
            found = encode(schema, write_json(payload).decode(), truncate=True)
            if found.problem is None:
                assert json.loads(event_of(found.records[0], lambda *_, s=schema: s).payload)
                datums.append(found.records[0].value[5:])
                expected.append(value)
            else:  # a map can hold the name of a branch as well
                assert "fits the branch" in found.problem
                assert "map" in found.problem
        cases.append((schema, datums))
    results = read_with_java((schema.text, datums) for schema, datums in cases)
    assert [java["error"] for java in results if "error" in java] == []
    assert [value for java in results for value in java["values"]] == expected
    assert len(expected) > count * 2.9
    # Confluent's registry returns a schema as Java writes it.
    for (schema, _), java in zip(cases, results, strict=True):
        assert AvroSchema(java["text"]).fingerprint == schema.fingerprint
