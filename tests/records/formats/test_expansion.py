"""An expanded payload has the bytes that Debezium writes, whichever payloads came before it."""

import json
import random

import pytest

from bridge.records.formats.debezium_converters import convert
from bridge.records.formats.debezium_expansion import JsonExpander

_EXPANDER = JsonExpander("payload", keep_nulls=False, keep_empty_arrays=False)


def _written(text):
    expanded = _EXPANDER.expand(text)
    return expanded and convert("json", *expanded).decode()


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("[1.10, 1e2, -0.0, 0.001, 9999999.5]", "[1.1,100.0,-0.0,0.001,9999999.5]"),
        ("[1e7, 0.00099, 1.5e300, 1e-400]", "[1.0E7,9.9E-4,1.5E300,0.0]"),
        ("[1e400, -1e400]", '["Infinity","-Infinity"]'),
        (r'"\u001f\n\/é😀"', r'"\u001F\n/é\uD83D\uDE00"'),
        (r'"\\u00ab\\\u001b"', r'"\\u00ab\\\u001B"'),
        (r'{"\udc00": ["\ud800é😀"], "b": 1e7}', r'{"\uDC00":["\uD800é\uD83D\uDE00"],"b":1.0E7}'),
        ('{"b": 1, "c": 2, "b": 3}', '{"b":3,"c":2}'),
        ('{"b": null, "c": [], "d": {"e": null}}', '{"d":{}}'),
        ('[{"b": 1}, {"c": 2, "b": 3}]', '[{"b":1,"c":null},{"b":3,"c":2}]'),
        ('[{"b": 1}, null]', '[{"b":1},null]'),
        ('[[{"b": 1}], [{"c": 99999999999999999999}]]', '[[{"b":1}],[{"b":null}]]'),
    ],
)
def test_a_value_is_written_as_in_java(value, expected):
    assert _written(f'{{"a": {value}}}') == f'{{"a":{expected}}}'
    assert _written(f'{{"a": {value}}} and more') == f'{{"a":{expected}}}'


@pytest.mark.parametrize(
    "value",
    [
        "[1, 2147483648]",
        "[1, 1.0]",
        "[1, true]",
        "9223372036854775808",
        "NaN",
        '{"": 1}',
        '[{"b": 1}, {"b": "1"}]',
        '[{"b": 1}, {"c": 1}, null]',
        '[{"c": 1}, {"b": [[1], ["1"]]}]',
    ],
)
def test_a_payload_without_a_schema_stays_a_string(value):
    assert _written(f'{{"a": {value}}}') is None


def test_the_size_of_an_integer_decides_its_type_in_each_payload():
    numbers = [1, 2**31, -(2**31), -(2**31) - 1, 2**31 - 1, 2**63 - 1]
    schemas = [_EXPANDER.expand(f'{{"a": {number}}}')[0] for number in numbers]
    assert [dict(schema.fields)["a"].type for schema in schemas] == ["int32", "int64"] * 3


@pytest.mark.parametrize("seed", range(30))
def test_the_objects_of_an_array_get_all_fields_in_order_of_appearance(seed):
    rng = random.Random(seed)
    values = {"text": "x" * rng.choice([1, 20_000]), "count": 7, "price": 1.5, "tags": ["a"]}
    lines = [
        {name: rng.choice([values[name], None]) for name in rng.sample(sorted(values), 3)}
        for _ in range(rng.randint(1, 4))
    ]
    fields = dict.fromkeys(name for line in lines for name in line if line[name] is not None)
    expected = {"lines": [{name: line.get(name) for name in fields} for line in lines]}
    assert _written(json.dumps({"lines": lines})) == json.dumps(expected, separators=(",", ":"))
