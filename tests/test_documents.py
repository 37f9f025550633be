"""Configuration, schema and connector files beyond a limit are refused, by the limit's name."""

import io
import json
from pathlib import Path

import pytest

from bridge.adopt.debezium_import.connector import read_connector
from bridge.config import load_config
from bridge.documents import BYTES_MAX, DEPTH_MAX, VALUES_MAX, LimitError, parse_json
from bridge.errors import ConfigError
from bridge.records.formats.avro.folder import load_schemas
from tests.config.build import SOUND, load_text

BYTES, LEVELS, VALUES = "limit of 1,048,576 bytes", "limit of 100 levels", "limit of 20,000 keys"


def anchors(first, later, count):
    lines = (f"x-{n}: &a{n} {later.replace('*', f'*a{n - 1}')}\n" for n in range(1, count))
    return f"x-0: &a0 {first}\n{''.join(lines)}"


def nested(depth):
    return "[" * depth + "]" * depth


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        ("#" * BYTES_MAX, BYTES),
        (f"x-a: {nested(50_000)}", LEVELS),
        (anchors("[x]", "[*, *, *]", 40), f"{VALUES} and values with its aliases expanded"),
        (anchors("{a: 1}", "{<<: [*, *]}", 30), VALUES),
        (anchors("[x]", "[*]", 200), LEVELS),
        (anchors("x" * 10_000, "[*, *]", 9), f"{BYTES} with its aliases expanded"),
    ],
    ids=["size", "nesting", "aliases", "merges", "nesting by aliases", "size by aliases"],
)
def test_a_configuration(tmp_path, text, limit):
    with pytest.raises(ConfigError, match=rf"\(bridge.yaml\): the file .*{limit}"):
        load_text(tmp_path, SOUND + text)


def test_a_configuration_at_the_limits_is_read(tmp_path):
    text = f"{SOUND}x-a: {nested(DEPTH_MAX - 1)}\n#"
    assert load_text(tmp_path, text.ljust(BYTES_MAX)).app == "shop"


def test_an_endless_file_is_not_read_to_its_end():
    with pytest.raises(ConfigError, match=BYTES):
        load_config(Path("/dev/zero"), {})


def test_only_the_first_of_many_problems_are_explained(tmp_path):
    with pytest.raises(ConfigError, match="and 400 more"):
        load_text(tmp_path, SOUND + "".join(f"k{n}: v\n" for n in range(500)))


def test_a_variable(tmp_path):
    with pytest.raises(ConfigError, match=f"BRIDGE_TOPICS__INCLUDE.*{LEVELS}"):
        load_text(tmp_path, SOUND, {"BRIDGE_TOPICS__INCLUDE": nested(5_000)})


def test_a_number_of_thousands_of_digits(tmp_path):
    with pytest.raises(ConfigError, match=r"relay\.shards"):
        load_text(tmp_path, f"{SOUND}relay: {{shards: {'1' * 5_000}}}")


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        (" " * BYTES_MAX + "{}", BYTES),
        (nested(DEPTH_MAX + 1), LEVELS),
        (nested(50_000), LEVELS),
        (json.dumps([0] * VALUES_MAX), VALUES),
    ],
    ids=["size", "nesting", "nesting beyond the parser's", "values"],
)
def test_a_schema_and_a_connector(tmp_path, text, limit):
    (tmp_path / "Paid.avsc").write_text(text)
    with pytest.raises(ConfigError, match=f"Paid.avsc: .*{limit}"):
        load_schemas(tmp_path)
    with pytest.raises(ConfigError, match=f"connector: the file .*{limit}"):
        read_connector(io.BytesIO(text.encode()))


def test_json_at_the_limits_is_read():
    assert parse_json(nested(DEPTH_MAX))
    assert len(parse_json(json.dumps([0] * (VALUES_MAX - 1)))) == VALUES_MAX - 1
    with pytest.raises(LimitError):
        parse_json(json.dumps({"a": [0] * (VALUES_MAX - 2)}))


def test_a_schema_whose_defaults_multiply(tmp_path):
    def record(name, fields):
        return {"type": "record", "name": name, "fields": fields}

    def doubling(n):
        twice = [{"name": name, "type": f"R{n - 1}", "default": {}} for name in "ab"]
        return {"name": f"f{n}", "type": record(f"R{n}", twice if n else [])}

    (tmp_path / "Paid.avsc").write_text(json.dumps(record("Paid", [*map(doubling, range(40))])))
    with pytest.raises(ConfigError, match=f"{VALUES} and values with its defaults expanded"):
        load_schemas(tmp_path)
